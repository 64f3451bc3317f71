"""Sets up provider networks on this node: creates each bridge, attaches its interface, and moves the host's addresses.

Changes in Kubernetes, Open vSwitch and the kernel trigger a full pass, so the next pass completes an interrupted one.
Each step updates the network's `ProviderBridge` in the World, and the engine writes the OVS rows.

A bridge's row records its network and the host addresses that it holds, because a userspace datapath loses the bridge's
link on every restart.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import re
import time
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from pyroute2.netlink.rtnl import RTM_NEWADDR

from ovnbridge.model.address import derived_mac
from ovnbridge.model.kube import Node
from ovnbridge.model.names import label_value
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.compile.external_gateway import requested_uplink
from ovnbridge.node.compile.provider_network import ProviderBridge, Uplink, read_bridge, read_bridges, uplinks
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import link_move, netlink, packets, snapshot
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import Netlink, NetlinkError
from ovnbridge.node.linux.veth import read_addresses, read_link
from ovnbridge.node.ovs import Changes, LocalSwitch, SwitchError, changed_names
from ovnbridge.node.plan import HostLink, internal_ips
from ovnbridge.node.provider import uplink as uplink_link
from ovnbridge.node.provider._dhcp import Lease, Renewals
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

SUFFIX: Final = ".provider-network.kubernetes.io/"
_LINK_SECONDS: Final = 5.0
_FAILED_MOVE_SECONDS: Final = 600.0
_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
_TABLE: Final = ProviderBridge.__name__
_PLURALS: Final = frozenset({"provider-networks", "vlans", NODES})


class UnderlayError(Exception):
    """An interface cannot be attached to a provider bridge. The message is shown to users."""


class _State(msgspec.Struct, frozen=True):
    """The state of a provider network that is reported on the Node."""

    uplink: Uplink
    mtu: int = 0
    problem: str = ""


class _Failure(msgspec.Struct, frozen=True):
    """A move that the kernel rejected: the interface's snapshot, the error, and when to retry."""

    things: link_move.Things
    problem: str
    until: float


class Underlay:
    """Reconciles the provider bridges of this node."""

    def __init__(
        self, *, machine: Machine, cluster: ClusterView, switch: LocalSwitch, kernel: Kernel, reporter: Reporter
    ) -> None:
        self._machine = machine
        self._cluster = cluster
        self._switch = switch
        self._kernel = kernel
        self._reporter = reporter
        self._dirty = asyncio.Event()
        self._links: set[int] = set()
        self._names: set[str] = set()
        self._problems: dict[str, str] = {}
        self._failed: dict[str, _Failure] = {}
        self._ports: dict[str, str] = {}
        self._leases: dict[str, list[Lease]] = {}
        self._renewals = Renewals(partial(self._warn, "LeaseNotRenewed"))
        self._announced: dict[str, int] = {}
        """For each network, the ifindex on which this process has announced the addresses. A restart announces again.
        """
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self._switch.synced()
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.listed.wait())
        with snapshot.watching(self._concerned, self._dirty.set):
            try:
                await self._reconcile_loop()
            finally:
                self._renewals.keep(())

    async def _reconcile_loop(self) -> None:
        backoff = Backoff(first=1.0, longest=30.0, jitter=False)
        while True:
            self._dirty.clear()
            if await self.reconcile():
                backoff.reset()
                await self._dirty.wait()
            else:
                await backoff.wait(self._dirty)

    def _on_object(self, plural: str, _key: str) -> None:
        if plural in _PLURALS:
            self._dirty.set()

    def _on_rows(self, changes: Changes) -> None:
        if self._names & (changed_names(changes, "Interface") | changed_names(changes, "Bridge")):
            self._dirty.set()

    def _concerned(self, data: bytes) -> bool:
        return bool(self._links) and snapshot.concerns_host(data, self._links)

    async def _carriers(self) -> dict[str, bool]:
        """Return, for each provider network that this node should have, whether its interface has a link."""
        return {
            network: await self._kernel.run(uplink_link._has_carrier, port) for network, port in self._ports.items()
        }

    # ---- one pass

    async def reconcile(self) -> bool:
        """Run one pass, and return whether everything is as desired."""
        node = self._cluster.node
        if node is None:
            return True  # a missing Node is no reason to remove bridges
        world = self._cluster.world
        networks, vlans = ([world.get(kind, key) for key in world.keys(kind)] for kind in ("ProviderNetwork", "Vlan"))
        wanted = uplinks(filter(None, networks), filter(None, vlans), node.metadata.name, node.metadata.all_labels())
        rejected = await self._add_external_gateway(node, wanted)
        self._ports = {network: uplink.port for network, uplink in wanted.items() if uplink.interface}
        self._links = set()
        self._names = {name for uplink in wanted.values() for name in (uplink.bridge, uplink.port) if name}
        self._failed = {network: failure for network, failure in self._failed.items() if network in wanted}
        ok = True
        for network, bridge in self._bridges().items():
            uplink = wanted.get(network)
            if uplink is None or (uplink.bridge, uplink.port) != (bridge.name, bridge.port):
                ok &= not await self._attempt(network, self._release(network, bridge))
        in_use = {name for uplink in wanted.values() if uplink.interface for name in (uplink.network, uplink.port)}
        done, complete = await self._kernel.run(uplink_link.restore, in_use)
        for action in done:
            log.info("host interface restored", what=action)
        ok &= complete
        states = []
        for network, uplink in sorted(wanted.items()):
            problem = await self._attempt(network, self._set_up(uplink)) if uplink.interface else ""
            link = await self._link(uplink.port) if uplink.interface else None
            states.append(_State(uplink, link.mtu if link else 0, problem))
        self._renewals.keep([lease for leases in self._leases.values() for lease in leases])
        if rejected is not None:
            states = [*(state for state in states if state.uplink.network != rejected.uplink.network), rejected]
        return await self._report(states) and ok and not any(state.problem for state in states)

    async def _add_external_gateway(self, node: Node, wanted: dict[str, Uplink]) -> _State | None:
        """Add the bridge of the default VPC's external gateway to `wanted`, or return why its interface is rejected.

        An existing bridge keeps its interface while the requested one is rejected.
        """
        uplink = requested_uplink(node)
        if uplink is None or uplink.network in wanted:
            return None
        existing = self._bridges().get(uplink.network)
        problem = ""
        if existing is None or existing.port != uplink.port:
            own = {*internal_ips(node).values(), self._switch.external_ids().get("ovn-encap-ip", "")}
            holder = next((name for name, ports in _ports(self._switch).items() if uplink.port in ports), "")
            if holder not in ("", uplink.bridge):
                problem = f"interface {uplink.interface} is a port of the OVS bridge {holder}"
            else:
                problem = await self._kernel.run(uplink_link.spare_error, uplink.interface, own)
        if not problem:
            wanted[uplink.network] = uplink
            return None
        if existing is not None:
            wanted[uplink.network] = msgspec.structs.replace(uplink, interface=existing.port)
        return _State(uplink, problem=f"{problem}: set external-gw-nic to a spare interface")

    def _bridges(self) -> dict[str, ProviderBridge]:
        """Return the managed bridges by network. Bridges from before a restart are adopted from their rows."""
        world = self._machine.world
        known = {network: bridge for network in world.keys(_TABLE) if (bridge := world.get(_TABLE, network))}
        kept = read_bridges(self._switch.rows) | known
        world.replace(_TABLE, kept)
        return kept

    async def _put(self, network: str, bridge: ProviderBridge | None) -> None:
        """Set the desired bridge and wait until the database matches it. Raises SwitchError."""
        if self._machine.world.put(_TABLE, network, bridge):
            self._machine.wake()
        await self._switch.expect(lambda: read_bridges(self._switch.rows).get(network) == bridge, f"network {network}")

    async def _change(self, uplink: Uplink, **fields: Any) -> None:
        """Change fields of a network's bridge, creating it or adopting Kube-OVN's if necessary."""
        network = uplink.network
        before = self._bridges().get(network) or read_bridge(self._switch.rows, network, uplink.bridge, uplink.port)
        await self._put(network, msgspec.structs.replace(before, **fields))

    async def _attempt(self, network: str, work: Any) -> str:
        """Await `work` and return its error message, or "". Log the message when it changes."""
        try:
            await work
        except (UnderlayError, SwitchError, OSError, LookupError) as error:
            problem = str(error)
        else:
            problem = ""
        if problem != self._problems.get(network, ""):
            (log.warning if problem else log.info)("provider network", network=network, problem=problem or "none")
            self._problems[network] = problem
        return problem

    async def _link(self, name: str) -> HostLink | None:
        return await self._kernel.run(_read, name)

    async def _set_up(self, uplink: Uplink) -> None:
        """Set up one network. The bridge is up before the interface is attached, so that no packet is lost."""
        interface = await self._interface(uplink)
        switch = self._switch
        self._links.add(interface.index)
        holder = next((name for name, ports in _ports(switch).items() if uplink.port in ports), "")
        if holder not in ("", uplink.bridge):
            raise UnderlayError(f"interface {uplink.interface} is a port of the OVS bridge {holder}")
        if not holder:
            tags_for_pods = set(uplink.tags) - await self._movable_tags(uplink, interface)
            if reason := await self._kernel.run(uplink_link.attach_error, interface, tags_for_pods):
                raise UnderlayError(reason)
        await self._check_earlier_failure(uplink, interface)
        # With a userspace datapath, the kernel also receives the interface's frames, and would reply twice if the
        # bridge had the same MAC. Open vSwitch would derive a MAC from the row's UUID, which is the same on every node.
        mac = derived_mac(self._cluster.node_name, interface.mac) if switch.userspace else interface.mac
        await self._change(uplink, mac=mac)
        bridge = await self._wait_for_link(uplink.bridge, mac)
        self._links.add(bridge.index)
        for link in (bridge, interface):
            if not link.up:
                await self._kernel.run(_up, link.index)
        await self._trunk(uplink, interface, bridge)
        joined = self._has_joined(uplink)
        await self._restore(uplink, bridge, interface, joined)
        await self._record(uplink, bridge, interface, joined)  # first, because the bridge's link can vanish
        dynamic = await self._kernel.run(link_move.leased, interface.index)
        if moved := await self._move(uplink, interface, bridge, joined):
            log.info("moved to the bridge", interface=uplink.interface, bridge=uplink.bridge, things=moved)
        floating = await self._kernel.run(link_move.leased, interface.index)
        await self._take_leases(uplink, interface, [address for address in dynamic if address not in floating], joined)
        if moved or self._announced.get(uplink.network) != bridge.index:
            self._announced[uplink.network] = bridge.index
            self._kernel.later(_announce, bridge)
        await self._record(uplink, bridge, interface, joined=True)
        await self._change(uplink, served=True)

    def _moves_vlans(self, uplink: Uplink) -> bool:
        """Return whether VLAN interfaces may move. They would vanish with the link of a userspace bridge."""
        return bool(uplink.preserves_all or uplink.preserved) and not self._switch.userspace

    async def _movable_tags(self, uplink: Uplink, interface: HostLink) -> set[int]:
        if not self._moves_vlans(uplink):
            return set()
        from ovnbridge.node.provider import _host_vlans  # few nodes need it

        return await self._kernel.run(_host_vlans.movable_tags, interface.index, uplink._is_preserved)

    async def _trunk(self, uplink: Uplink, interface: HostLink, bridge: HostLink) -> None:
        """Attach the interface with its tags. A VLAN interface of the host is on the bridge only while its tag is."""
        tags = tuple(sorted({*uplink.tags, *_kube_ovn_tags(self._switch, uplink.bridge)}))
        if set(self._bridges()[uplink.network].tags) - set(tags):
            for name in await self._kernel.run(_return_vlans, bridge, interface, tags):
                log.info("VLAN interface moved", interface=name, parent=interface.name)
        await self._change(uplink, tags=tags)
        if not self._moves_vlans(uplink):
            return
        from ovnbridge.node.provider import _host_vlans  # few nodes need it

        move = partial(_host_vlans.move_to_bridge, interface.index, bridge.index, uplink.tags, uplink._is_preserved)
        for name in await self._kernel.run(move):
            log.info("VLAN interface moved", interface=name, parent=bridge.name)

    async def _take_leases(self, uplink: Uplink, interface: HostLink, moved: list[str], joined: bool) -> None:
        """Record which addresses on the bridge need DHCP renewals. `moved` are the dynamic ones of this pass."""
        earlier = self._bridges()[uplink.network].leased if joined else ()
        leased = sorted({*earlier, *(address for address in moved if ":" not in address)})
        await self._change(uplink, leased=tuple(leased))
        self._leases[uplink.network] = [Lease(uplink.bridge, address, interface.mac) for address in leased]
        if moved:
            message = (
                f"{', '.join(moved)} of {uplink.interface} came from DHCP or SLAAC and is now permanent on "
                f"{uplink.bridge}. The agent renews the leases of IPv4 addresses, and nothing renews IPv6 ones. Make "
                f"NetworkManager or systemd-networkd leave {uplink.interface} unmanaged, or use a static address"
            )
            self._warn("DynamicAddressMoved", message)

    def _warn(self, reason: str, message: str) -> None:
        log.warning(message)
        self._reporter.node_event(reason=reason, message=message)

    def _has_joined(self, uplink: Uplink) -> bool:
        """Return whether the interface's addresses have moved to the bridge since the host's boot."""
        kept = self._bridges()[uplink.network]
        return kept.served and _decode_record(kept.carried)[0] == _boot()

    def _own_addresses(self) -> list[str]:
        node = self._cluster.node
        return list(internal_ips(node).values()) if node is not None else []

    async def _move(self, uplink: Uplink, interface: HostLink, bridge: HostLink, joined: bool) -> int:
        """Move the host's addresses. If the kernel rejects the first move, detach the interface from the bridge."""
        move = partial(link_move.move_to_bridge, joined=joined, own=self._own_addresses())
        try:
            return await self._kernel.run(move, interface.index, bridge.index)
        except NetlinkError as error:
            kept, now = self._bridges()[uplink.network], await self._link(bridge.name)
            if kept.served or now is None or now.index != bridge.index:
                raise
            problem = (
                f"the kernel rejects an address or route of {uplink.interface} on {uplink.bridge}: {error}. "
                "The interface is unchanged. Correct or remove that address or route"
            )
        await self._release(uplink.network, kept)
        things = await self._kernel.run(link_move.snapshot, interface.index)
        self._failed[uplink.network] = _Failure(things, problem, time.monotonic() + _FAILED_MOVE_SECONDS)
        raise UnderlayError(problem)

    async def _check_earlier_failure(self, uplink: Uplink, interface: HostLink) -> None:
        """Raise UnderlayError if the same move failed recently. Each attempt interrupts the host's traffic."""
        failure = self._failed.get(uplink.network)
        if failure is None:
            return
        things = await self._kernel.run(link_move.snapshot, interface.index)
        if things == failure.things and time.monotonic() < failure.until:
            raise UnderlayError(failure.problem)
        del self._failed[uplink.network]

    async def _interface(self, uplink: Uplink) -> HostLink:
        """Return the physical interface, after renaming or creating it if necessary."""
        if uplink.exchanged and (action := await self._kernel.run(uplink_link.exchange, uplink.interface, uplink.port)):
            log.info("host interface renamed", what=action)
        link = await self._link(uplink.port)
        if link is None and uplink.made:
            if action := await self._kernel.run(uplink_link.make_vlan, uplink.port, uplink.network):
                log.info("VLAN interface created", what=action)
            link = await self._link(uplink.port)
        if link is None:
            raise UnderlayError(f"interface {uplink.interface} does not exist on this node")
        return link

    async def _wait_for_link(self, name: str, mac: str) -> HostLink:
        """Wait for the bridge's kernel link. An older link that ovs-vswitchd is about to replace does not count."""

        def made() -> int:
            return int((self._switch.interface(name) or {}).get("ifindex") or 0)

        def ready() -> bool:
            return made() > 0 and (self._switch.interface(name) or {}).get("mac_in_use") == mac

        await self._switch.until(ready, timeout=_LINK_SECONDS)
        link = await self._link(name)
        if link is None or link.index != made():
            raise UnderlayError(f"ovs-vswitchd has not created the link {name}; see its log")
        return link

    async def _restore(self, uplink: Uplink, bridge: HostLink, interface: HostLink, joined: bool) -> None:
        """Restore the recorded addresses and routes if the bridge's link was recreated during this boot."""
        boot, index, things = _decode_record(self._bridges()[uplink.network].carried)
        if things and boot == _boot() and index != bridge.index:
            # A recorded route may lead through the subnet of a floating address, so that comes first.
            await self._kernel.run(
                link_move.restore, bridge.index, [thing for thing in things if thing[0] == RTM_NEWADDR]
            )
            await self._move(uplink, interface, bridge, joined)
            await self._kernel.run(link_move.restore, bridge.index, things)
            log.info("restored on the bridge", bridge=uplink.bridge, things=len(things))

    async def _record(self, uplink: Uplink, bridge: HostLink, interface: HostLink, joined: bool) -> None:
        """Record in the bridge's row which addresses, routes and neighbours the bridge should have."""
        carried = partial(link_move.carried, joined=joined, own=self._own_addresses())
        things = await self._kernel.run(carried, bridge.index, interface.index)
        for link in (bridge, interface):
            now = await self._link(link.name)
            if now is None or now.index != link.index or not now.up:
                # A disappearing link has already lost its routes and addresses, so do not record this snapshot.
                raise UnderlayError(f"link {link.name} disappeared while its addresses were being read")
        text = msgspec.json.encode([_boot(), bridge.index, [[k, base64.b64encode(p).decode()] for k, p in things]])
        await self._change(uplink, carried=text.decode())

    async def _release(self, network: str, bridge: ProviderBridge) -> None:
        """Move the addresses back to the interface, and then remove the bridge."""
        self._leases.pop(network, None)
        await self._put(network, msgspec.structs.replace(bridge, served=False))
        if action := await self._kernel.run(give_back, bridge):
            log.info("provider network removed", network=network, what=action)
        # Announce twice. After a crash, only the bridge's row shows that an announcement is due, but the bridge answers
        # ARP until it is removed.
        await self._announce_port(bridge)
        await self._put(network, None)
        await self._announce_port(bridge)

    async def _announce_port(self, bridge: ProviderBridge) -> None:
        if (link := await self._link(bridge.port)) is not None:
            with contextlib.suppress(OSError):  # release the interface even if it cannot send
                await self._kernel.run(_announce, link)  # now, because the link may be renamed next

    async def _report(self, states: list[_State]) -> bool:
        """Report the states in the Node's labels and error annotations. Return False if the patch failed."""
        node = self._cluster.node
        if node is None:
            return True
        known = {f"{state.uplink.network}{SUFFIX}vlan_interfaces" for state in states}  # keep Kube-OVN's labels
        labels: dict[str, str | None]
        labels = {key: None for key in node.metadata.all_labels() if SUFFIX in key and key not in known}
        errors: dict[str, str | None] = {
            key: None for key in node.metadata.all_annotations() if key.endswith(f"{SUFFIX}err_mesg")
        }
        for state in states:
            prefix = f"{state.uplink.network}{SUFFIX}"
            if not state.uplink.interface:
                labels[f"{prefix}exclude"] = "true"
            elif state.problem:
                errors[f"{prefix}err_mesg"] = state.problem
            else:
                labels[f"{prefix}ready"] = "true"
                labels[f"{prefix}interface"] = label_value(state.uplink.interface)
                labels[f"{prefix}mtu"] = str(state.mtu)
        labels = {key: value for key, value in labels.items() if node.metadata.label(key) != (value or "")}
        errors = {key: value for key, value in errors.items() if node.metadata.annotation(key) != (value or "")}
        return not (labels or errors) or await self._reporter.mark_node(labels=labels, annotations=errors)


def give_back(bridge: ProviderBridge) -> str:
    """Move the host's addresses from a bridge back to its interface, and describe the result. Blocking.

    If the bridge's link is gone or was recreated, the recorded addresses are used.
    """
    source = _read(bridge.name)
    target = _read(bridge.port)
    if target is None:
        return ""
    boot, index, things = _decode_record(bridge.carried)
    if boot == _boot() and (source is None or source.index != index):  # userspace links vanish with ovs-vswitchd
        link_move.restore(target.index, things)
    if source is not None:
        link_move.move(source.index, target.index)
        _return_vlans(source, target, ())
    return f"{bridge.name}: addresses and routes moved back to {target.name}"


def _return_vlans(bridge: HostLink, interface: HostLink, staying_tags: tuple[int, ...]) -> list[str]:
    """Move the host's VLAN interfaces from a bridge back to its interface, and return their names. Blocking."""
    if bridge.kind != "openvswitch" or not uplink_link._has_moved_vlans():
        return []
    from ovnbridge.node.provider import _host_vlans  # few nodes need it

    return _host_vlans.move_back(bridge.index, interface.index, staying_tags)


def _kube_ovn_tags(switch: LocalSwitch, bridge: str) -> set[int]:
    """Return the tags of the internal ports into which Kube-OVN has turned the host's VLAN interfaces."""
    pattern = re.compile(rf"{re.escape(bridge)}-vlan(\d+)|kv(\d+)-[a-z2-7]+")
    matches = map(pattern.fullmatch, _ports(switch).get(bridge, ()))
    return {int(match[1] or match[2]) for match in matches if match}


def _ports(switch: LocalSwitch) -> dict[str, set[str]]:
    """Return the port names of each bridge."""
    ports = switch.rows.get("Port", {})
    bridges = switch.rows.get("Bridge", {}).values()
    return {row["name"]: {ports[uuid]["name"] for uuid in row["ports"] if uuid in ports} for row in bridges}


def _boot() -> str:
    """Return the host's boot ID."""
    return _BOOT.read_text().strip()


def _decode_record(text: str) -> tuple[str, int, link_move.Things]:
    if not text:
        return "", 0, []
    boot, index, things = msgspec.json.decode(text, type=tuple[str, int, list[tuple[int, str]]])
    return boot, index, [(kind, base64.b64decode(payload)) for kind, payload in things]


def _read(name: str) -> HostLink | None:
    with Netlink() as sock:
        return read_link(sock, name) if name else None


def _up(index: int) -> None:
    with Netlink() as sock:
        sock.apply([netlink.change_link(index, up=True)])


def _announce(link: HostLink) -> None:
    """Announce the link's MAC address for all its IP addresses."""
    with Netlink() as sock:
        addresses = [address.partition("/")[0] for address in read_addresses(sock, link.index)]
    packets.announce("", link.name, link.mac, addresses)

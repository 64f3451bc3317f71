"""Sets up provider networks on this node: creates each bridge, attaches its interface, and moves the host's addresses.

The problem: once an interface is a port of an OVS bridge, the host receives through the bridge's own link. Addresses
and routes that stay on the interface stop working. It is often the node's only interface, so a mistake cuts the agent
off from the API server, and nobody can repair it from outside. The agent or ovs-vswitchd can also stop at any step.

The invariant: each address and route is at all times on the interface, on the bridge, or in the record in the bridge's
OVS row (`record.py`). Every step can be repeated. Changes in Kubernetes, Open vSwitch and the kernel each trigger a
full pass, so the next pass completes an interrupted one.

Example: eth1 has 192.0.2.10/24 and the default route, and the ProviderNetwork net1 names it. `_set_up` then does this:

1. Create br-net1 and set it up, so that it can receive as soon as eth1 is attached. With the kernel datapath it gets
   the MAC address of eth1, which keeps the neighbours' ARP entries valid.
2. Attach eth1, with the network's VLAN tags. The host's traffic on eth1 is interrupted from here until step 4.
3. Record the address and the route. The link of a userspace bridge vanishes with ovs-vswitchd, and they with it.
4. Copy them to br-net1, and then remove them from eth1 (`linux/link_move.py`). If the kernel rejects one, undo all.
5. Take over the DHCP lease, whose client still watches eth1 (`dhcp.py`), and announce the address to the neighbours.
6. Record the result, and add the bridge to `ovn-bridge-mappings`. Only now does OVN connect pods to it.

`_release` removes the mapping, moves the addresses back, and deletes the bridge last, because its row has the record.

No step writes to Open vSwitch itself. It puts a `ProviderBridge` into the World, and waits for the engine to write the
rows. `host_vlans.py` moves the host's VLAN interfaces, and `status.py` reports the result on the Node.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from functools import partial
from typing import Any, Final

import msgspec
from pyroute2.netlink.rtnl import RTM_NEWADDR

from ovnbridge.activity import Wakeup
from ovnbridge.model.address import derived_mac
from ovnbridge.model.kube import Node
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.compile.external_gateway import requested_uplink
from ovnbridge.node.compile.provider_network import (
    ProviderBridge,
    Uplink,
    name_problem,
    read_bridge,
    read_bridges,
    uplinks,
)
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import link_move, netlink, packets, snapshot
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink_socket import Netlink, NetlinkError
from ovnbridge.node.linux.veth import read_addresses, read_link
from ovnbridge.node.names import valid_link_name
from ovnbridge.node.ovs import Changes, LocalSwitch, SwitchError, changed_names
from ovnbridge.node.plan import HostLink, internal_ips
from ovnbridge.node.provider import host_vlans, status
from ovnbridge.node.provider.dhcp import MovedLeases
from ovnbridge.node.provider.record import decode, encode
from ovnbridge.node.provider.uplink import attach_error, exchange, has_carrier, make_vlan, restore, spare_error
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

SUFFIX: Final = status.SUFFIX
_LINK_SECONDS: Final = 5.0
"""How long a pass waits for ovs-vswitchd to create a bridge's link. A later pass tries again."""
_FAILED_MOVE_SECONDS: Final = 600.0
"""The pause after a rejected move, unless the interface's addresses or routes change. An attempt interrupts traffic."""
_TABLE: Final = ProviderBridge.__name__
_PLURALS: Final = frozenset({"provider-networks", "vlans", NODES})


class UnderlayError(Exception):
    """An interface cannot be attached to a provider bridge. The message is shown to users."""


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
        self._dirty = Wakeup("underlay")
        self.has_passed = asyncio.Event()
        """Set after the first pass, whatever its result."""
        self._links: set[int] = set()
        self._names: set[str] = set()
        self._problems: dict[str, str] = {}
        self._failed: dict[str, _Failure] = {}
        self._ports: dict[str, str] = {}
        self._leases = MovedLeases(self._warn)
        self._vlans = host_vlans.VlanMoves(switch, kernel)
        self._announced: dict[str, int] = {}
        """For each network, the ifindex on which this process has announced the addresses. A restart announces again.
        """
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self._switch.synced()
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.listed.wait())
        with snapshot.watching(self._is_relevant, self._dirty.set):
            try:
                await self._reconcile_loop()
            finally:
                self._leases.stop_renewing()

    async def _reconcile_loop(self) -> None:
        backoff = Backoff(first=1.0, longest=30.0, jitter=False)
        while True:
            self._dirty.clear()
            try:
                is_done = await self.reconcile()
            finally:
                self.has_passed.set()
            if is_done:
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

    def _is_relevant(self, data: bytes) -> bool:
        return bool(self._links) and snapshot.concerns_host(data, self._links)

    async def carriers(self) -> dict[str, bool]:
        """Return, for each provider network that this node should have, whether its interface has a link."""
        return {network: await self._kernel.run(has_carrier, port) for network, port in self._ports.items()}

    # ---- one pass

    async def reconcile(self) -> bool:
        """Run one pass, and return whether everything is as desired."""
        node = self._cluster.node
        if node is None:
            return True  # a missing Node is no reason to remove bridges
        world = self._cluster.world
        networks = filter(None, [world.get("ProviderNetwork", key) for key in world.keys("ProviderNetwork")])
        vlans = filter(None, [world.get("Vlan", key) for key in world.keys("Vlan")])
        wanted = uplinks(networks, vlans, node.metadata.name, node.metadata.all_labels())
        rejected = await self._add_external_gateway(node, wanted)
        self._ports = {network: uplink.port for network, uplink in wanted.items() if uplink.interface}
        self._links = set()
        self._names = {name for uplink in wanted.values() for name in (uplink.bridge, uplink.port) if name}
        self._failed = {network: failure for network, failure in self._failed.items() if network in wanted}
        released = await self._release_unwanted(wanted)
        restored = await self._restore_unused_interfaces(wanted)
        states = [await self._reconcile_network(uplink) for _, uplink in sorted(wanted.items())]
        self._leases.renew()
        if rejected is not None:
            states = [state for state in states if state.uplink.network != rejected.uplink.network]
            states.append(rejected)
        reported = await self._report(states)
        return reported and released and restored and not any(state.problem for state in states)

    async def _release_unwanted(self, wanted: dict[str, Uplink]) -> bool:
        """Remove the bridges whose network is gone or has other names now. Return whether all are removed."""
        complete = True
        for network, bridge in self._bridges().items():
            uplink = wanted.get(network)
            is_wanted = uplink is not None and (uplink.bridge, uplink.port) == (bridge.name, bridge.port)
            if is_wanted and valid_link_name(bridge.name):  # 0.5.0 wrote the row of a bridge with a longer name
                continue
            if await self._attempt(network, self._release(network, bridge)):
                complete = False
        return complete

    async def _restore_unused_interfaces(self, wanted: dict[str, Uplink]) -> bool:
        """Undo the changes to interfaces that no network uses any more. Return whether all are undone."""
        in_use = {name for uplink in wanted.values() if uplink.interface for name in (uplink.network, uplink.port)}
        done, complete = await self._kernel.run(restore, in_use)
        for action in done:
            log.info("host interface restored", what=action)
        return complete

    async def _reconcile_network(self, uplink: Uplink) -> status.State:
        if not uplink.interface:
            return status.State(uplink)
        problem = await self._attempt(uplink.network, self._set_up(uplink))
        link = await self._link(uplink.port)
        return status.State(uplink, link.mtu if link else 0, problem)

    async def _add_external_gateway(self, node: Node, wanted: dict[str, Uplink]) -> status.State | None:
        """Add the bridge of the default VPC's external gateway to `wanted`, or return why its interface is rejected.

        An existing bridge keeps its interface while the requested one is rejected.
        """
        uplink = requested_uplink(node)
        if uplink is None or uplink.network in wanted:
            return None
        existing = self._bridges().get(uplink.network)
        problem = ""
        if existing is None or existing.port != uplink.port:
            tunnel_address = self._switch.external_ids().get("ovn-encap-ip", "")
            node_addresses = {*internal_ips(node).values(), tunnel_address}
            holder = _bridge_of(self._switch, uplink.port)
            if holder not in (None, uplink.bridge):
                problem = f"interface {uplink.interface} is a port of the OVS bridge {holder}"
            else:
                problem = await self._kernel.run(spare_error, uplink.interface, node_addresses)
        if not problem:
            wanted[uplink.network] = uplink
            return None
        if existing is not None:
            wanted[uplink.network] = msgspec.structs.replace(uplink, interface=existing.port)
        return status.State(uplink, problem=f"{problem}: set external-gw-nic to a spare interface")

    def _bridges(self) -> dict[str, ProviderBridge]:
        """Return the managed bridges by network. Bridges from before a restart are adopted from their rows."""
        world = self._machine.world
        kept = dict(read_bridges(self._switch.rows))
        for network in world.keys(_TABLE):
            if bridge := world.get(_TABLE, network):
                kept[network] = bridge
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

    async def _attempt(self, network: str, work: Any) -> str | None:
        """Await `work` and return its error message, or None. Log the message when it changes."""
        try:
            await work
        except (UnderlayError, SwitchError, OSError, LookupError) as error:
            problem = str(error)
        else:
            problem = ""
        if problem != self._problems.get(network, ""):
            report = log.warning if problem else log.info
            report("provider network", network=network, problem=problem or "none")
            self._problems[network] = problem
        return problem or None

    async def _link(self, name: str) -> HostLink | None:
        return await self._kernel.run(_read_link, name)

    async def _set_up(self, uplink: Uplink) -> None:
        """Set up one network. The bridge is up before the interface is attached, so that no packet is lost."""
        if problem := name_problem(uplink, self._bridges()):
            raise UnderlayError(problem)
        interface = await self._interface(uplink)
        switch = self._switch
        self._links.add(interface.index)
        holder = _bridge_of(switch, uplink.port)
        if holder not in (None, uplink.bridge):
            raise UnderlayError(f"interface {uplink.interface} is a port of the OVS bridge {holder}")
        if holder is None:
            tags_for_pods = set(uplink.tags) - await self._vlans.movable_tags(uplink, interface)
            if reason := await self._kernel.run(attach_error, interface, tags_for_pods):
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
                await self._kernel.run(_set_link_up, link.index)
        await self._trunk(uplink, interface, bridge)
        joined = self._has_joined(uplink)
        await self._restore(uplink, bridge, interface, joined)
        await self._write_record(uplink, bridge, interface, joined)  # first, because the bridge's link can vanish
        # A leased address that is still on the interface after the move is a floating one, which needs no renewal.
        dynamic = await self._kernel.run(link_move.leased, interface.index)
        if moved := await self._move(uplink, interface, bridge, joined):
            log.info("moved to the bridge", interface=uplink.interface, bridge=uplink.bridge, things=moved)
        floating = await self._kernel.run(link_move.leased, interface.index)
        leased = [address for address in dynamic if address not in floating]
        await self._take_leases(uplink, interface, leased, joined)
        if moved or self._announced.get(uplink.network) != bridge.index:
            self._announced[uplink.network] = bridge.index
            self._kernel.later(_announce, bridge)
        await self._write_record(uplink, bridge, interface, joined=True)
        await self._change(uplink, served=True)

    async def _trunk(self, uplink: Uplink, interface: HostLink, bridge: HostLink) -> None:
        """Attach the interface with its tags. A VLAN interface of the host is on the bridge only while its tag is."""
        ports = _ports(self._switch).get(uplink.bridge, ())
        tags = tuple(sorted({*uplink.tags, *host_vlans.kube_ovn_tags(uplink.bridge, ports)}))
        if set(self._bridges()[uplink.network].tags) - set(tags):
            for name in await self._kernel.run(host_vlans.move_back, bridge, interface, tags):
                log.info("VLAN interface moved", interface=name, parent=interface.name)
        await self._change(uplink, tags=tags)
        for name in await self._vlans.move_to_bridge(uplink, interface, bridge):
            log.info("VLAN interface moved", interface=name, parent=bridge.name)

    async def _take_leases(self, uplink: Uplink, interface: HostLink, moved: list[str], joined: bool) -> None:
        """Record which addresses on the bridge need DHCP renewals. `moved` are the dynamic ones of this pass."""
        earlier = self._bridges()[uplink.network].leased if joined else ()
        leased = sorted({*earlier, *(address for address in moved if ":" not in address)})
        await self._change(uplink, leased=tuple(leased))
        self._leases.take(uplink, interface.mac, leased, moved)

    def _warn(self, reason: str, message: str) -> None:
        log.warning(message)
        self._reporter.node_event(reason=reason, message=message)

    def _has_joined(self, uplink: Uplink) -> bool:
        """Return whether the interface's addresses have moved to the bridge since the host's boot."""
        kept = self._bridges()[uplink.network]
        return kept.served and decode(kept.carried).is_of_this_boot()

    def _own_addresses(self) -> list[str]:
        node = self._cluster.node
        return list(internal_ips(node).values()) if node is not None else []

    async def _move(self, uplink: Uplink, interface: HostLink, bridge: HostLink, joined: bool) -> int:
        """Move the host's addresses. If the kernel rejects the first move, detach the interface from the bridge."""
        move = partial(link_move.move_to_bridge, joined=joined, own=self._own_addresses())
        try:
            return await self._kernel.run(move, interface.index, bridge.index)
        except NetlinkError as error:
            kept = self._bridges()[uplink.network]
            now = await self._link(bridge.name)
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
        if uplink.exchanged:
            action = await self._kernel.run(exchange, uplink.interface, uplink.port)
            if action:
                log.info("host interface renamed", what=action)
        link = await self._link(uplink.port)
        if link is None and uplink.made:
            if action := await self._kernel.run(make_vlan, uplink.port, uplink.network):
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
        record = decode(self._bridges()[uplink.network].carried)
        if record.things and record.is_of_this_boot() and record.ifindex != bridge.index:
            # A recorded route may lead through the subnet of a floating address, so that comes first.
            addresses = [thing for thing in record.things if thing[0] == RTM_NEWADDR]
            await self._kernel.run(link_move.restore, bridge.index, addresses)
            await self._move(uplink, interface, bridge, joined)
            await self._kernel.run(link_move.restore, bridge.index, record.things)
            log.info("restored on the bridge", bridge=uplink.bridge, things=len(record.things))

    async def _write_record(self, uplink: Uplink, bridge: HostLink, interface: HostLink, joined: bool) -> None:
        """Record in the bridge's row which addresses, routes and neighbours the bridge should have."""
        carried = partial(link_move.carried, joined=joined, own=self._own_addresses())
        things = await self._kernel.run(carried, bridge.index, interface.index)
        for link in (bridge, interface):
            now = await self._link(link.name)
            if now is None or now.index != link.index or not now.up:
                # A disappearing link has already lost its routes and addresses, so do not record this snapshot.
                raise UnderlayError(f"link {link.name} disappeared while its addresses were being read")
        await self._change(uplink, carried=encode(bridge.index, things))

    async def _release(self, network: str, bridge: ProviderBridge) -> None:
        """Move the addresses back to the interface, and then remove the bridge."""
        self._leases.forget(network)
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

    async def _report(self, states: list[status.State]) -> bool:
        """Report the states in the Node's labels and error annotations. Return False if the patch failed."""
        node = self._cluster.node
        if node is None:
            return True
        return await status.report(self._reporter, node, states)


def give_back(bridge: ProviderBridge) -> str:
    """Move the host's addresses from a bridge back to its interface, and describe the result. Blocking.

    If the bridge's link is gone or was recreated, the recorded addresses are used.
    """
    source = _read_link(bridge.name)
    target = _read_link(bridge.port)
    if target is None:
        return ""
    record = decode(bridge.carried)
    # Userspace links vanish with ovs-vswitchd.
    if record.is_of_this_boot() and (source is None or source.index != record.ifindex):
        link_move.restore(target.index, record.things)
    if source is not None:
        link_move.move(source.index, target.index)
        host_vlans.move_back(source, target, ())
    return f"{bridge.name}: addresses and routes moved back to {target.name}"


def _bridge_of(switch: LocalSwitch, port: str) -> str | None:
    """Return the OVS bridge that has a port."""
    return next((name for name, ports in _ports(switch).items() if port in ports), None)


def _ports(switch: LocalSwitch) -> dict[str, set[str]]:
    """Return the port names of each bridge."""
    ports = switch.rows.get("Port", {})
    bridges = switch.rows.get("Bridge", {}).values()
    return {row["name"]: {ports[uuid]["name"] for uuid in row["ports"] if uuid in ports} for row in bridges}


def _read_link(name: str) -> HostLink | None:
    with Netlink() as sock:
        return read_link(sock, name) if valid_link_name(name) else None


def _set_link_up(index: int) -> None:
    with Netlink() as sock:
        sock.apply([netlink.change_link(index, up=True)])


def _announce(link: HostLink) -> None:
    """Announce the link's MAC address for all its IP addresses."""
    with Netlink() as sock:
        addresses = [address.partition("/")[0] for address in read_addresses(sock, link.index)]
    packets.announce("", link.name, link.mac, addresses)

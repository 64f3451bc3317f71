"""Provider networks on this node: an OVS bridge for each, the interface as its port, and the host's addresses on it.

Woken by Kubernetes (`cluster`), the local Open vSwitch (`ovs`) and the kernel; each time everything is compared, so
that a run that was killed anywhere is finished by the next one. Each step on the way changes the network's
`ProviderBridge` in the World, and the node's engine keeps the rows. What a bridge is for stands in its own row, and so
does what it carries for the host: a userspace datapath loses the bridge's link with each restart.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import time
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.model.address import derived_mac
from ovnbridge.model.names import label_value
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.compile.provider_network import ProviderBridge, Uplink, read_bridge, read_bridges, uplinks
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import link_move, netlink, packets
from ovnbridge.node.linux import snapshot as host_kernel
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import Netlink, NetlinkError
from ovnbridge.node.linux.veth import read_addresses, read_link
from ovnbridge.node.ovs import Changes, LocalSwitch, SwitchError, changed_names
from ovnbridge.node.plan import HostLink
from ovnbridge.node.provider import uplink as uplink_link
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

SUFFIX: Final = ".provider-network.kubernetes.io/"
_RETRY_SECONDS: Final = (1.0, 30.0)
_LINK_SECONDS: Final = 5.0
_FAILED_MOVE_SECONDS: Final = 600.0
_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
_TABLE: Final = ProviderBridge.__name__
_PLURALS: Final = frozenset({"provider-networks", "vlans", NODES})


class UnderlayError(Exception):
    """An interface cannot be lent to OVN; the text says why and is for users."""


class _State(msgspec.Struct, frozen=True):
    """What Kubernetes is told about a network."""

    uplink: Uplink
    mtu: int = 0
    problem: str = ""


class _Failure(msgspec.Struct, frozen=True):
    """A move that the kernel rejected: what the interface had, and until when the agent does not repeat it."""

    things: link_move.Things
    problem: str
    until: float


class Underlay:
    """See the module's docstring."""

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
        self._announced: dict[str, int] = {}
        """Network → index of the link whose addresses this process has announced; an earlier one may not have."""
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    async def run(self) -> None:
        """Keep the networks until cancelled."""
        await self._switch.synced()
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.listed.wait())
        with host_kernel.watching(self._concerned, self._dirty.set):
            await self._keep()

    async def _keep(self) -> None:
        delay = _RETRY_SECONDS[0]
        while True:
            self._dirty.clear()
            if await self.reconcile():
                delay = _RETRY_SECONDS[0]
                await self._dirty.wait()
                continue
            try:
                async with asyncio.timeout(delay):
                    await self._dirty.wait()
            except TimeoutError:
                delay = min(delay * 2, _RETRY_SECONDS[1])

    def _on_object(self, plural: str, _key: str) -> None:
        if plural in _PLURALS:
            self._dirty.set()

    def _on_rows(self, changes: Changes) -> None:
        if self._names & (changed_names(changes, "Interface") | changed_names(changes, "Bridge")):
            self._dirty.set()

    def _concerned(self, data: bytes) -> bool:
        return bool(self._links) and host_kernel.concerns_host(data, self._links)

    # ---- one round

    async def reconcile(self) -> bool:
        """Compare and correct once; whether all is as wanted."""
        node = self._cluster.node
        if node is None:
            return True  # nobody has said that the node is to give anything back
        world = self._cluster.world
        networks, vlans = ([world.get(kind, key) for key in world.keys(kind)] for kind in ("ProviderNetwork", "Vlan"))
        wanted = uplinks(filter(None, networks), filter(None, vlans), node.metadata.name, node.metadata.all_labels())
        self._links = set()
        self._names = {name for uplink in wanted.values() for name in (uplink.bridge, uplink.port) if name}
        self._failed = {network: failure for network, failure in self._failed.items() if network in wanted}
        well = True
        for network, bridge in self._bridges().items():
            uplink = wanted.get(network)
            if uplink is None or (uplink.bridge, uplink.port) != (bridge.name, bridge.port):
                well &= not await self._attempt(network, self._release(network, bridge))
        in_use = {name for uplink in wanted.values() if uplink.interface for name in (uplink.network, uplink.port)}
        done, complete = await self._kernel.run(uplink_link.restore, in_use)
        for told in done:
            log.info("host interface restored", what=told)
        well &= complete
        states = []
        for network, uplink in sorted(wanted.items()):
            problem = await self._attempt(network, self._serve(uplink)) if uplink.interface else ""
            link = await self._link(uplink.port) if uplink.interface else None
            states.append(_State(uplink, link.mtu if link else 0, problem))
        return await self._tell(states) and well and not any(state.problem for state in states)

    def _bridges(self) -> dict[str, ProviderBridge]:
        """The bridges that we keep, by network; those of an earlier life are as their rows say."""
        world = self._machine.world
        known = {network: bridge for network in world.keys(_TABLE) if (bridge := world.get(_TABLE, network))}
        kept = read_bridges(self._switch.rows) | known
        world.replace(_TABLE, kept)
        return kept

    async def _put(self, network: str, bridge: ProviderBridge | None) -> None:
        """Say what the bridge is to be, and wait until its rows say so. Raises SwitchError."""
        if self._machine.world.put(_TABLE, network, bridge):
            self._machine.wake()
        await self._switch.expect(lambda: read_bridges(self._switch.rows).get(network) == bridge, f"network {network}")

    async def _change(self, uplink: Uplink, **fields: Any) -> None:
        """Change some fields of a network's bridge, which may be new, or Kube-OVN's."""
        network = uplink.network
        before = self._bridges().get(network) or read_bridge(self._switch.rows, network, uplink.bridge, uplink.port)
        await self._put(network, msgspec.structs.replace(before, **fields))

    async def _attempt(self, network: str, work: Any) -> str:
        """What went wrong, empty when nothing did; logged when it changes."""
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

    async def _serve(self, uplink: Uplink) -> None:
        """Bridge first, and up, then the interface: nothing that arrives finds nobody."""
        interface, switch = await self._interface(uplink), self._switch
        self._links.add(interface.index)
        holder = next((name for name, ports in _ports(switch).items() if uplink.port in ports), "")
        if holder not in ("", uplink.bridge):
            raise UnderlayError(f"interface {uplink.interface} is a port of the OVS bridge {holder}")
        if reason := await self._kernel.run(uplink_link.refusal, interface, uplink.tags) if not holder else "":
            raise UnderlayError(reason)
        await self._check_earlier_failure(uplink, interface)
        # In a userspace datapath the kernel hears what arrives too: with one MAC address it would answer twice.
        # Open vSwitch would derive one from the UUID of the row, which is the same on every node.
        mac = derived_mac(self._cluster.node_name, interface.mac) if switch.userspace else interface.mac
        await self._change(uplink, mac=mac)
        bridge = await self._appeared(uplink.bridge, mac)
        self._links.add(bridge.index)
        for link in (bridge, interface):
            if not link.up:
                await self._kernel.run(_up, link.index)
        await self._change(uplink, tags=uplink.tags)
        await self._restore(uplink, bridge)
        await self._note(uplink, bridge, interface)  # before anything moves: the new link may go at any moment
        leased = await self._kernel.run(link_move.leased, interface.index)
        if moved := await self._move(uplink, interface, bridge):
            log.info("moved to the bridge", interface=uplink.interface, bridge=uplink.bridge, things=moved)
        if leased:
            message = (
                f"{', '.join(leased)} of {uplink.interface} came from DHCP or SLAAC and is now permanent on "
                f"{uplink.bridge}, where nothing renews it. Configure the address statically or reserve it on the "
                f"DHCP server, and make NetworkManager or systemd-networkd leave {uplink.interface} unmanaged"
            )
            log.warning(message)
            self._reporter.node_event(reason="DynamicAddressMoved", message=message)
        if moved or self._announced.get(uplink.network) != bridge.index:
            self._announced[uplink.network] = bridge.index
            self._kernel.later(_announce, bridge)
        await self._note(uplink, bridge, interface)
        await self._change(uplink, served=True)

    async def _move(self, uplink: Uplink, interface: HostLink, bridge: HostLink) -> int:
        """Move the host's addresses. If the kernel rejects the first move, take the interface out of the bridge."""
        try:
            return await self._kernel.run(link_move.move_to_bridge, interface.index, bridge.index)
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
        """Raise UnderlayError if the same move failed a short time ago. Each attempt interrupts the host's traffic."""
        failure = self._failed.get(uplink.network)
        if failure is None:
            return
        things = await self._kernel.run(link_move.snapshot, interface.index)
        if things == failure.things and time.monotonic() < failure.until:
            raise UnderlayError(failure.problem)
        del self._failed[uplink.network]

    async def _interface(self, uplink: Uplink) -> HostLink:
        """The physical interface, under the name that it is to have."""
        if uplink.exchanged and (told := await self._kernel.run(uplink_link.exchange, uplink.interface, uplink.port)):
            log.info("interface of the host renamed", what=told)
        link = await self._link(uplink.port)
        if link is None and uplink.made:
            if told := await self._kernel.run(uplink_link.make_vlan, uplink.port, uplink.network):
                log.info("interface of the host made", what=told)
            link = await self._link(uplink.port)
        if link is None:
            raise UnderlayError(f"interface {uplink.interface} does not exist on this node")
        return link

    async def _appeared(self, name: str, mac: str) -> HostLink:
        """The kernel link of a bridge that vswitchd is about to make; not one of before that it is about to remove."""

        def made() -> int:
            return int((self._switch.interface(name) or {}).get("ifindex") or 0)

        def ready() -> bool:
            return made() > 0 and (self._switch.interface(name) or {}).get("mac_in_use") == mac

        await self._switch.until(ready, timeout=_LINK_SECONDS)
        link = await self._link(name)
        if link is None or link.index != made():
            raise UnderlayError(f"ovs-vswitchd has not made the link {name}; see its log")
        return link

    async def _restore(self, uplink: Uplink, bridge: HostLink) -> None:
        """A link that was made anew in the same life of the machine gets what the one before it had."""
        boot, index, things = _noted(self._bridges()[uplink.network].carried)
        if things and boot == _boot() and index != bridge.index:
            await self._kernel.run(link_move.restore, bridge.index, things)
            log.info("restored on the bridge", bridge=uplink.bridge, things=len(things))

    async def _note(self, uplink: Uplink, bridge: HostLink, interface: HostLink) -> None:
        """Record in the bridge's row which addresses, routes and neighbours the bridge is to have."""
        things = await self._kernel.run(link_move.carried, bridge.index, interface.index)
        for link in (bridge, interface):
            now = await self._link(link.name)
            if now is None or now.index != link.index or not now.up:
                # What goes has lost its routes and addresses already: that is not what is to be remembered.
                raise UnderlayError(f"link {link.name} went while its addresses were read")
        text = msgspec.json.encode([_boot(), bridge.index, [[k, base64.b64encode(p).decode()] for k, p in things]])
        await self._change(uplink, carried=text.decode())

    async def _release(self, network: str, bridge: ProviderBridge) -> None:
        """Give the interface back what it had, then take the bridge away."""
        await self._put(network, msgspec.structs.replace(bridge, served=False))
        if told := await self._kernel.run(give_back, bridge):
            log.info("provider network removed", network=network, what=told)
        # Twice: after a kill only the bridge's row says that this is due, and the bridge answers ARP until it goes.
        await self._announce_port(bridge)
        await self._put(network, None)
        await self._announce_port(bridge)

    async def _announce_port(self, bridge: ProviderBridge) -> None:
        if (link := await self._link(bridge.port)) is not None:
            with contextlib.suppress(OSError):  # a link that sends nothing is given back all the same
                await self._kernel.run(_announce, link)  # not later: it may get its own name back next

    async def _tell(self, states: list[_State]) -> bool:
        """Labels of the node, and an annotation with what is wrong; False when that failed."""
        node = self._cluster.node
        if node is None:
            return True
        known = {f"{state.uplink.network}{SUFFIX}vlan_interfaces" for state in states}  # of a node that we took over
        labels: dict[str, str | None]
        labels = {key: None for key in node.metadata.all_labels() if SUFFIX in key and key not in known}
        notes: dict[str, str | None] = {
            key: None for key in node.metadata.all_annotations() if key.endswith(f"{SUFFIX}err_mesg")
        }
        for state in states:
            prefix = f"{state.uplink.network}{SUFFIX}"
            if not state.uplink.interface:
                labels[f"{prefix}exclude"] = "true"
            elif state.problem:
                notes[f"{prefix}err_mesg"] = state.problem
            else:
                labels[f"{prefix}ready"] = "true"
                labels[f"{prefix}interface"] = label_value(state.uplink.interface)
                labels[f"{prefix}mtu"] = str(state.mtu)
        labels = {key: value for key, value in labels.items() if node.metadata.label(key) != (value or "")}
        notes = {key: value for key, value in notes.items() if node.metadata.annotation(key) != (value or "")}
        return not (labels or notes) or await self._reporter.mark_node(labels=labels, annotations=notes)


def give_back(bridge: ProviderBridge) -> str:
    """Take the host's addresses off a bridge, also when its link is gone or new; says what was done. Blocking."""
    source, target = _read(bridge.name), _read(bridge.port)
    if target is None:
        return ""
    boot, index, things = _noted(bridge.carried)
    if boot == _boot() and (source is None or source.index != index):  # a userspace switch takes its links with it
        link_move.restore(target.index, things)
    if source is not None:
        link_move.move(source.index, target.index)
    return f"{bridge.name}: addresses and routes given back to {target.name}"


def _ports(switch: LocalSwitch) -> dict[str, set[str]]:
    """Names of the ports of each bridge."""
    ports = switch.rows.get("Port", {})
    bridges = switch.rows.get("Bridge", {}).values()
    return {row["name"]: {ports[uuid]["name"] for uuid in row["ports"] if uuid in ports} for row in bridges}


def _boot() -> str:
    """Which life of the machine this is."""
    return _BOOT.read_text().strip()


def _noted(text: str) -> tuple[str, int, link_move.Things]:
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
    """Tell the neighbours which MAC address the host's addresses have now."""
    with Netlink() as sock:
        addresses = [address.partition("/")[0] for address in read_addresses(sock, link.index)]
    packets.announce("", link.name, link.mac, addresses)

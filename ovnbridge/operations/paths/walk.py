"""Traces a connection through OVN, the nodes and the physical network, for `trace` and `policy`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.model.names import node_port_name
from ovnbridge.model.service import ANNOUNCED_BY, VPC_NOTE, outer_addresses
from ovnbridge.operations.paths.gateways import Gateways, Passed
from ovnbridge.operations.paths.nat import closed_port
from ovnbridge.operations.paths.node import IntoVpc, Kernel, Origin, Result, service_at, unserved
from ovnbridge.operations.paths.path import ITSELF, Flow, Leg, Network, Path, Place
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.paths.topology import Port, Topology
from ovnbridge.operations.paths.vpns import Vpns

_MAX_PLACES: Final = 32
_OUTSIDE: Final = ("localnet", "fabric")
_WIRE: Final = Place("physical network")


class Walker:
    """Finds the paths of connections in one topology."""

    def __init__(
        self, topology: Topology, network: Network, eip_entry: Callable[[Flow], Port | None] = lambda _: None
    ) -> None:
        """`eip_entry` returns the port at which a packet for an EIP enters OVN from the physical network."""
        self._topology = topology
        self._network = network
        self._eip_entry = eip_entry
        self._gateways = Gateways(topology)
        self._vpns = Vpns(topology)

    def paths(self, source: End, target: End, flow: Flow) -> list[Path]:
        """Return all paths that the first packet may take. A path that ends at a pod other than `target` does not
        arrive.
        """
        start = Path(flow=flow)
        ports = self._topology.ports
        if source.port and flow.source == flow.target and target.port in ("", source.port):
            port = ports[source.port]
            return [replace(start, text=f"to {port}", receiver=str(port), because=(ITSELF,))]
        if source.port:
            paths = self._in_ovn(start, ports[source.port])
        elif source.node:
            paths = self._at_node(start, source.node, "process")
        elif (passed := self._vpns.from_peer(start, self._vpc_of(target, flow))) is not None:
            paths = self._after_gateway([passed])
        else:
            paths = self._from_outside(start, target)
        return [self._checked(path, source, target) for path in paths]

    def _vpc_of(self, target: End, flow: Flow) -> str:
        service = service_at(self._topology, flow)
        return service.metadata.annotation(VPC_NOTE) if service is not None else self._topology.vpc(target.switch)

    def _checked(self, path: Path, source: End, target: End) -> Path:
        """Fail a path that does not reach the named pod. Another VPC may have a pod with the same address."""
        wanted = self._topology.ports.get(target.port)
        if wanted is None or path.receiver == str(wanted):
            return path
        here = self._topology.vpc(source.switch)
        there = self._topology.vpc(wanted.switch)
        if not path.arrives or (here == there and path.service):
            return path
        text = f"{wanted} is in vpc {there}; from vpc {here}, packets for {path.flow.target} go {path.text}"
        return path.stopped("unanswered", text)

    def _in_ovn(self, before: Path, entry: Port) -> Iterator[Path]:
        """Follow a packet through OVN, and continue at the node, network or gateway where it leaves."""
        if len(before.places) > _MAX_PLACES:
            yield before.stopped("dropped", "in a routing loop")
            return
        for leg in self._network.carry(entry, before.flow):
            path = before.via(*leg.places, flow=leg.flow, because=leg.because or before.because)
            if (leg.flow.target, leg.flow.port) != (before.flow.target, before.flow.port):
                path = replace(path, service=service_name(self._topology, before.flow) or path.service)
            if leg.port is None:
                yield self._ended(path, leg, translated=leg.flow != before.flow)
            elif leg.flow.source == before.flow.source and (lost := self._lost_reply(entry, leg)) is not None:
                text = f"{leg.port} gets the packet, but its reply is dropped {lost.text}"
                because = tuple(f"the reply is dropped: {line}" for line in lost.because) or (text,)
                yield replace(path, verdict="unanswered", text=text, because=because)
            else:
                yield from self._beyond(path, entry, leg.port)

    def _beyond(self, path: Path, entry: Port, port: Port) -> Iterator[Path]:
        """Continue behind the port at which a packet leaves OVN."""
        if port.kind == "node":
            yield from self._at_node(path, port.owner, "ovn")
        elif port.kind == "link":
            yield from self._from_link(path, entry, port.owner)
        elif port.kind == "fabric":
            yield _in_fabric(path, port)
        elif port.kind == "localnet":
            yield from self._on_wire(path, "to the physical network", port.switch)
        elif (tunnelled := self._vpns.to_peer(path, port)) is not None:
            yield tunnelled
        elif (passed := self._gateways.from_vpc(path, port)) is not None:
            yield from self._after_gateway(passed)
        else:
            yield replace(path, text=f"to {port}", receiver=str(port))

    def _after_gateway(self, results: list[Passed]) -> Iterator[Path]:
        for path, to, port in results:
            if to == "vpc" and port is not None:
                yield from self._in_ovn(path, port)
            elif to == "outside":
                yield from self._on_wire(path, "to the physical network")
            else:
                yield path

    def _ended(self, path: Path, leg: Leg, *, translated: bool) -> Path:
        """Finish the path of a packet that does not leave OVN.

        A Service without backends is reported before a route.
        """
        routed = leg.verdict == "delivered" or not leg.because
        if routed and not translated:
            reason = unserved(self._topology, leg.flow)
            if reason:
                return path.stopped("unanswered", reason)
        if leg.verdict != "delivered" and not leg.because:
            return path.stopped(leg.verdict, leg.text)
        return replace(path, verdict=leg.verdict, text=leg.text)

    def _lost_reply(self, entry: Port, leg: Leg) -> Leg | None:
        """Return the leg of the reply if OVN drops it. Routers and stateless ACLs treat each direction separately."""
        if leg.port is None or leg.port == entry or leg.port.kind in _OUTSIDE or entry.kind in ("localnet", "router"):
            return None
        answers = self._network.carry(leg.port, leg.flow.answer())
        return next((answer for answer in answers if answer.verdict != "delivered"), None)

    def _from_link(self, before: Path, sender: Port, vpc: str) -> Iterator[Path]:
        """Continue at the sender's own node."""
        node = self._topology.node_of(sender)
        return self._after_node(Kernel(self._topology, node).from_vpc(before, sender, vpc), node, "ovn")

    def _at_node(self, before: Path, node: str, origin: Origin) -> Iterator[Path]:
        return self._after_node(Kernel(self._topology, node).handle(before, origin), node, origin)

    def _after_node(self, results: Iterator[Result], node: str, origin: Origin) -> Iterator[Path]:
        for result in results:
            if isinstance(result, Path):
                yield result
            elif isinstance(result, IntoVpc):
                yield from self._in_ovn(result.path, result.port)
            elif result.to == "ovn":
                yield from self._in_ovn(result.path, self._topology.ports[node_port_name(node)])
            elif origin == "process":
                yield from self._on_wire(result.path, f"to the physical network, by the routes of node {node}")
            else:
                yield from self._on_wire(result.path, f"to node {node}, which forwards it")

    def _on_wire(self, before: Path, text: str, switch: str = "") -> Iterator[Path]:
        """Continue the path of a packet on the physical network, which it entered from a node or an underlay
        `switch`.
        """
        topology = self._topology
        target = before.flow.target
        underlay = next((port for port in topology.holders(target) if port.switch in topology.localnets), None)
        overlay = topology.holder(target, topology.default_vpc)
        path = before.via(_WIRE)
        if len(path.places) > _MAX_PLACES:
            yield before.stopped("dropped", "in a routing loop")
        elif (entry := self._eip_entry(before.flow)) is not None:
            yield from self._in_ovn(path, entry)
        elif (passed := self._gateways.from_outside(path)) is not None:
            yield from self._after_gateway(passed)
        elif underlay is not None:
            path = path.limited(f"the physical network must route {path.flow.source} to subnet {underlay.switch}")
            yield from self._in_ovn(path, topology.localnets[underlay.switch])
        elif overlay is not None:
            reason = f"it leaves to the physical network, and {overlay} is in the overlay subnet {overlay.switch}"
            hint = f"; u2oInterconnection of subnet {switch} connects the two" if switch else ""
            path = path.limited(f"the physical network is assumed to have no route to subnet {overlay.switch}")
            yield path.stopped("unanswered", reason + hint)
        elif node := topology.node_at(target):
            if switch:
                path = path.limited(f"the physical network must route subnet {switch} to node {node}")
            yield from self._at_node(path, node, "wire")
        else:
            yield self._unclaimed(before, text)

    def _unclaimed(self, before: Path, text: str) -> Path:
        """Finish the path of a packet on the physical network that no gateway, underlay pod or node receives."""
        topology = self._topology
        target = before.flow.target
        holders = topology.holders(target)
        if before.service and holders:
            vpcs = " or ".join(sorted({topology.vpc(port.switch) for port in holders}))
            return before.stopped("unanswered", f"the pods of Service {before.service} are in vpc {vpcs}, out of reach")
        if reason := unserved(topology, before.flow) or closed_port(topology, before.flow):
            return before.stopped("unanswered", reason)
        path = replace(before, text=text)
        if name := service_name(topology, before.flow):
            return path.limited(f"the physical network must bring {target} of Service {name} to a node")
        return path

    def _from_outside(self, start: Path, target: End) -> Iterator[Path]:
        topology = self._topology
        flow = start.flow
        if target.port:
            gateway = topology.gateway(target.switch)
            entry = topology.localnets.get(target.switch)
            if entry is None and gateway is not None:
                entry = gateway.uplink
            if entry is not None:
                path = start.limited(f"{flow.source} needs a route to subnet {target.switch}")
                yield from self._in_ovn(path, entry)
                return
        nodes = self._receiving_nodes(flow)
        for node in nodes:
            yield from self._at_node(start, node, "wire")
        if not nodes:
            yield from self._on_wire(start, "to the physical network")

    def _receiving_nodes(self, flow: Flow) -> list[str]:
        """Return nodes through which an external client reaches a Service: one with a backend and, if usable, one
        without.
        """
        topology = self._topology
        for service in topology.services_at(flow.target):
            announcer = service.metadata.annotation(ANNOUNCED_BY)
            if announcer in topology.nodes:
                return [announcer]
            ports = service.spec.ports or ()
            serving = []
            others = []
            for node in topology.nodes:
                if any(topology.backends(service, port, flow.version, node) for port in ports):
                    serving.append(node)
                else:
                    others.append(node)
            local = service.spec.external_traffic_policy == "Local" and flow.target in outer_addresses(service)
            if local and serving:
                return serving[:1]
            return serving[:1] + others[:1]
        return []


def _in_fabric(before: Path, port: Port) -> Path:
    """Finish the path of a packet that leaves OVN through VXLAN."""
    path = before.via(Place("EVPN fabric", f"VNI {port.owner}"), text=f"to {port}")
    return path.limited(f"the fabric must announce {path.flow.target} in VNI {port.owner}")


def service_name(topology: Topology, flow: Flow) -> str:
    """Return the name of the Service that a packet is sent to, or ""."""
    service = service_at(topology, flow)
    return service.metadata.key if service is not None else ""

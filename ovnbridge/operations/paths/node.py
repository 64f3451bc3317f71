"""Follows a packet through a node's kernel: its nftables hooks, its routes, and the hooks after those.

The rules and routes are those that the agent's units yield (`node_rows.py`). This module adds only the order of the
steps, and the notes for the user.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.nodes.node import reported_addresses
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CHECKED_TTL
from ovnbridge.model.kube import Service, ServicePort
from ovnbridge.model.names import abridged, node_port_name
from ovnbridge.model.service import Backend, cluster_addresses
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile.access.marks import OF_PLATFORM, TO_ENDPOINT
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.operations.paths import node_reasons
from ovnbridge.operations.paths.nft import Packet
from ovnbridge.operations.paths.node_rows import WIRE, NodeRows
from ovnbridge.operations.paths.path import Flow, Path, Place
from ovnbridge.operations.paths.topology import Port, Topology

Origin = Literal["process", "ovn", "wire"]
_LINKS: Final = {"process": "", "ovn": NODE_INTERFACE, "wire": WIRE}
_ADMISSION_PRIORITY: Final = -150
"""The chains up to this priority decide whether a VPC's packet may enter the node."""


class Forwarded(msgspec.Struct, frozen=True):
    """A packet that leaves a node, on `ovn0` or on the physical network."""

    path: Path
    to: Literal["ovn", "wire"]


class IntoVpc(msgspec.Struct, frozen=True):
    """A packet that a node sends into a VPC's link."""

    path: Path
    port: Port


Result: TypeAlias = Path | Forwarded | IntoVpc


class _Outcome(NamedTuple):
    """A packet after all hooks of the last node that it passes."""

    kernel: Kernel
    packet: Packet


class Kernel:
    """The kernel of one node. Its methods raise `evaluate.Unreadable`."""

    def __init__(self, topology: Topology, node: str) -> None:
        self._topology = topology
        self.name = node
        if node not in topology.node_rows:
            topology.node_rows[node] = NodeRows(topology, node)
        self.rows: NodeRows = topology.node_rows[node]

    def handle(self, path: Path, origin: Origin) -> Iterator[Result]:
        """Yield a finished path or a forwarded packet for each backend that may receive the packet."""
        topology = self._topology
        sender = topology.holder(path.flow.source, topology.default_vpc) if origin == "ovn" else None
        packet = Packet(flow=path.flow, original=path.flow, from_link=_LINKS[origin])
        if origin == "process" and path.flow.target not in self.rows.addresses:
            flow = replace(path.flow, source=self.rows.route(packet).source or path.flow.source)
            packet = Packet(flow=flow, original=flow)
        is_local_pod = sender is not None and sender.node == self.name
        if is_local_pod and path.flow.target in self.rows.addresses and node_port(topology, path.flow):
            path = path.limited(
                f"egress rules cannot distinguish a node port of the pod's own node {self.name} "
                "from a process on that node"
            )
        return self._results(path, list(self.traverse(packet)), sender)

    def from_vpc(self, path: Path, sender: Port, vpc: str) -> Iterator[Result]:
        """Yield what becomes of a packet that arrives through a VPC's link."""
        packet = Packet(flow=path.flow, original=path.flow, from_link=self.rows.link_of(vpc))
        (admitted,) = self.rows.rules.through("prerouting", packet, _ADMISSION_PRIORITY)
        if not packet.from_link or (admitted.is_stopped and not admitted.zone):
            yield self._drop(path, f"only the overlay subnets of vpc {vpc} have its cluster access")
        elif admitted.is_stopped:
            yield self.stop(path, admitted, sender)
        else:
            if service_at(self._topology, path.flow) is None and not reported_addresses(self._topology.reader):
                path = path.limited("the node also drops packets for its own networks, which no object describes")
            path = path.via(Place("node", self.name, (f"cluster access of vpc {vpc}",)))
            if self.name:
                yield from self._results(path, list(self.traverse(packet)), sender)
            else:  # Manifests have no nodes and no endpoints.
                yield replace(path, text="to its node, which forwards it")

    # -- The kernel's steps

    def traverse(self, packet: Packet) -> Iterator[_Outcome]:
        """Yield each outcome of a packet. One without `to_link` is for the node itself."""
        rules = self.rows.rules
        for arrived in rules.through("prerouting" if packet.from_link else "output", packet):
            if arrived.is_stopped or arrived.flow.target in self.rows.addresses:
                yield from (_Outcome(self, received) for received in rules.through("input", arrived))
                continue
            hop = self.rows.route(arrived)
            routed = replace(arrived, to_link=hop.link, own_address=self._address_on(hop.link, arrived.flow))
            peer = self._topology.node_at(hop.gateway) if hop.link == NODE_INTERFACE else ""
            for passed in rules.through("forward", routed) if packet.from_link else (routed,):
                for left in rules.through("postrouting", passed):
                    if peer and not left.is_stopped:
                        handed_over = Packet(flow=left.flow, original=left.flow, from_link=NODE_INTERFACE)
                        yield from Kernel(self._topology, peer).traverse(handed_over)
                    else:
                        yield _Outcome(self, left)

    def _address_on(self, link: str, flow: Flow) -> str:
        joins = self._topology.reach.addresses_of(node_port_name(self.name))
        hosts = joins if link == NODE_INTERFACE else self.rows.addresses
        return next((host for host in hosts if address.host_family(host) == flow.version), "")

    # -- Paths

    def _results(self, path: Path, outcomes: list[_Outcome], sender: Port | None) -> Iterator[Result]:
        topology = self._topology
        translated = [outcome for outcome in outcomes if outcome.packet.has_dnat]
        if translated:
            kernel, first = translated[0]
            vpc = topology.vpc(kernel.rows.links.get(first.to_link, ""))
            backends = [Backend(packet.flow.target, packet.flow.port) for _, packet in translated]
            names = backend_names(topology, backends, vpc)
            if (service := service_at(topology, path.flow)) is not None:
                path = replace(path, service=service.metadata.key)
                note = f"Service {path.service}: one of {names}"
            elif first.connection_mark & OF_PLATFORM:
                note = f"the platform's grant for {names}"
            elif first.connection_mark & TO_ENDPOINT:
                note = f"{names}, an endpoint of a shared Service"
            else:
                note = f"{'hostPort' if path.flow.target in self.rows.addresses else 'a probe'} of {names}"
            path = path.via(Place("node", self.name, (note,)))
        for kernel, packet in outcomes:
            if packet.is_stopped:
                yield kernel.stop(path, packet, sender)
            elif not packet.has_dnat and (reason := unserved(topology, packet.flow)):
                yield path.via(Place("node", self.name)).stopped("unanswered", reason)
            else:
                yield kernel.send(path, packet)

    def send(self, path: Path, packet: Packet) -> Result:
        """Continue a path with a packet that has passed all hooks."""
        name = self.name
        source = packet.flow.source
        if not packet.to_link:
            return path.via(Place("node", name), flow=packet.flow, text=f"to node {name}", receiver=f"node {name}")
        is_translated = source != path.flow.source
        hides_client = is_translated and bool(packet.from_link) and packet.flow.ttl != CHECKED_TTL
        effect = "ingress rules cannot identify the client"
        if packet.to_link in self.rows.links:
            port = replace(self._topology.ports[self.rows.links[packet.to_link]], node=name)
            if hides_client:
                path = path.limited(f"node {name} forwards the connection with the source {source}: {effect}")
            note = f"cluster access of vpc {port.owner}: the source {'becomes' if is_translated else 'stays'} {source}"
            return IntoVpc(path.via(Place("node", name, (note,)), flow=packet.flow), port)
        is_to_ovn = packet.to_link == NODE_INTERFACE
        if hides_client and is_to_ovn and source == packet.own_address:
            path = path.limited(
                f"node {name} forwards the connection with its join address {source} as source: {effect}"
            )
        notes = (f"the source becomes {source}",) if is_translated else ()
        return Forwarded(path.via(Place("node", name, notes), flow=packet.flow), "ovn" if is_to_ovn else "wire")

    def stop(self, path: Path, packet: Packet, sender: Port | None) -> Path:
        """End a path with a packet that a rule has dropped or rejected."""
        topology = self._topology
        service = service_at(topology, path.flow)
        if service is not None:
            path = replace(path, service=service.metadata.key)
        reason = node_reasons.unanswered(topology, packet, service)
        if service is None:
            reason = unserved(topology, path.flow)
        if reason:
            return path.via(Place("node", self.name)).stopped("unanswered", reason)
        if packet.reason is Reason.EXTERNAL_LOCAL and sender is not None and sender.kind == "pod":
            path = path.limited("kube-proxy leads a pod in its --cluster-cidr to an endpoint on another node")
        return self._drop(path, node_reasons.reason_of(topology, packet, sender, service))

    def _drop(self, path: Path, reason: str) -> Path:
        where = f"on node {self.name}" if self.name else "on its node"
        return path.via(Place("node", self.name)).stopped("dropped", f"{where}: {reason}")


def service_at(topology: Topology, flow: Flow) -> Service | None:
    """Return the Service that has a packet's destination address and port."""
    for service in topology.services_at(flow.target):
        if any((port.protocol.lower(), port.port) == (flow.protocol, flow.port) for port in service.spec.ports or ()):
            return service
    service_and_port = node_port(topology, flow) if topology.node_at(flow.target) else None
    return service_and_port[0] if service_and_port is not None else None


def node_port(topology: Topology, flow: Flow) -> tuple[Service, ServicePort] | None:
    """Return the Service and port whose node port is the packet's destination port."""
    for service in topology.services():
        if any(address.host_family(host) == flow.version for host in cluster_addresses(service)):
            for port in service.spec.ports or ():
                if port.node_port and (port.protocol.lower(), port.node_port) == (flow.protocol, flow.port):
                    return service, port
    return None


def unserved(topology: Topology, flow: Flow) -> str:
    """Return why a packet to a Service gets no answer when no load balancer matched it, or "" if it may get one."""
    for service in topology.services_at(flow.target):
        name = f"Service {service.metadata.key}"
        ports = {f"{port.protocol.lower()} {port.port}": port for port in service.spec.ports or ()}
        requested = ports.get(f"{flow.protocol} {flow.port}")
        if requested is not None and not topology.backends(service, requested, flow.version):
            return f"{name} has no ready endpoint"
        if flow.target in cluster_addresses(service):
            if requested is None:
                return f"{name} serves {', '.join(ports)} only"
            return f"the sender's subnet has no load balancer for {name}, and no route to a node"
    return f"no Service has the address {flow.target}" if topology.in_service_range(flow.target) else ""


def backend_names(topology: Topology, backends: list[Backend], vpc: str) -> str:
    """List backends: pods by name, and others by address."""
    names = [
        str(topology.holder(backend.address, vpc) or f"{backend.address} port {backend.port}") for backend in backends
    ]
    return abridged(names, 8)

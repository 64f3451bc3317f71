"""Models a node's kernel: Service DNAT, route selection and SNAT.

The model mirrors the rules of `node/compile`. kube-proxy applies the same NAT.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import CENTRALIZED, SubnetView, active_gateways
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Service, ServicePort
from ovnbridge.model.names import abridged, node_port_name
from ovnbridge.model.service import Backend, balancer_addresses, by_asked_node, cluster_addresses
from ovnbridge.model.submariner import REMOTE_CIDRS
from ovnbridge.operations.paths.path import Flow, Path, Place
from ovnbridge.operations.paths.topology import Topology

Origin = Literal["process", "ovn", "wire"]
_DATABASES: Final = frozenset({6641, 6642, 6643, 6644, 16642})
"""TCP ports that `node/compile/databases.py` closes to pods."""


class Forwarded(msgspec.Struct, frozen=True):
    """A packet that leaves a node, on `ovn0` or on the physical network."""

    path: Path
    to: Literal["ovn", "wire"]


class Kernel:
    """The kernel of one node."""

    def __init__(self, topology: Topology, node: str) -> None:
        self._topology = topology
        self._name = node
        self._end = topology.nodes[node]
        self._port = topology.ports.get(node_port_name(node))

    def handle(self, path: Path, origin: Origin) -> Iterator[Path | Forwarded]:
        """Yield a finished path or a forwarded packet for each backend that may receive the packet."""
        flow = path.flow
        to_database = origin == "ovn" and flow.protocol == "tcp" and flow.port in _DATABASES
        if to_database and self._topology.node_at(flow.target):
            yield self._stop(path, "the ports of OVN's databases are closed to pods")
        elif (service_and_port := self._service(flow)) is not None:
            yield from self._balance(path, origin, *service_and_port)
        elif reason := unserved(self._topology, flow):
            yield path.via(Place("node", self._name)).stopped("unanswered", reason)
        else:
            yield self._route(path, origin)

    def _stop(self, path: Path, reason: str) -> Path:
        return path.via(Place("node", self._name)).stopped("dropped", f"on node {self._name}: {reason}")

    # -- Services

    def _service(self, flow: Flow) -> tuple[Service, ServicePort] | None:
        for service in self._topology.services_at(flow.target):
            for port in service.spec.ports or ():
                if (port.protocol.lower(), port.port) == (flow.protocol, flow.port):
                    return service, port
        return node_port(self._topology, flow) if flow.target in self._end.addresses else None

    def _balance(self, path: Path, origin: Origin, service: Service, port: ServicePort) -> Iterator[Path | Forwarded]:
        """Yield the path to each backend that the node's Service rules can choose, or the reason for none."""
        flow = path.flow
        spec = service.spec
        name = f"Service {service.metadata.key}"
        path = replace(path, service=service.metadata.key)
        backends = self._topology.backends(service, port, flow.version)
        if not backends:
            yield path.via(Place("node", self._name)).stopped("unanswered", f"{name} has no ready endpoint")
            return
        ranges = spec.load_balancer_source_ranges if flow.target in balancer_addresses(service) else None
        if ranges and not any(address.contains(cidr.strip(), flow.source) for cidr in ranges):
            yield self._stop(path, f"{flow.source} is not in loadBalancerSourceRanges of {name}")
            return
        sender = self._topology.holder(flow.source, self._topology.default_vpc) if origin == "ovn" else None
        from_this_node = origin == "process" or (sender is not None and sender.node == self._name)
        to_cluster_ip = flow.target in cluster_addresses(service)
        traffic_policy = spec.internal_traffic_policy if to_cluster_ip else spec.external_traffic_policy
        local = traffic_policy == "Local"
        if local and (to_cluster_ip or not from_this_node):
            backends = self._topology.backends(service, port, flow.version, self._name)
        if not backends:
            policy = "internalTrafficPolicy" if to_cluster_ip else "externalTrafficPolicy"
            if not to_cluster_ip and sender is not None and sender.kind == "pod":
                path = path.limited("kube-proxy leads a pod in its --cluster-cidr to an endpoint on another node")
            yield self._stop(path, f"{name} has {policy} Local, and no endpoint on this node")
            return
        # With policy Local there is no SNAT for external clients, nor for this node's processes at its own node ports.
        outside = origin == "wire" and not self._topology.node_at(flow.source)
        to_node_port = flow.target in self._end.addresses
        keeps_source = local and not to_cluster_ip and (outside or (origin == "process" and to_node_port))
        if from_this_node and origin == "ovn" and to_node_port:
            path = path.limited(
                f"egress rules cannot distinguish a node port of the pod's own node {self._name} "
                "from a process on that node"
            )
        note = f"{name}: one of {backend_names(self._topology, backends, self._topology.default_vpc)}"
        for backend in backends:
            masquerade = not keeps_source or self._has_gateway_elsewhere(backend.address)
            to_backend = replace(path, flow=flow.to(backend))
            yield self._route(to_backend, origin, (note,), masquerade=masquerade)

    def _has_gateway_elsewhere(self, host: str) -> bool:
        """Return whether a pod's replies to an outside client would leave through another node."""
        subnet = self._subnet(host)
        if subnet is None or subnet.gateway_type != CENTRALIZED:
            return False
        return self._topology.reader.query(active_gateways, subnet.name) != (self._name,)

    # -- routes

    def _route(
        self, path: Path, origin: Origin, notes: tuple[str, ...] = (), *, masquerade: bool = False
    ) -> Path | Forwarded:
        flow = path.flow
        name = self._name
        if flow.target in self._end.addresses:
            return path.via(Place("node", name, notes), text=f"to node {name}", receiver=f"node {name}")
        to: Literal["ovn", "wire"] = "ovn" if self._over_ovn0(flow, origin) else "wire"
        if to == "ovn":
            source = self._source_on_ovn0(flow, origin, masquerade)
        else:
            source = self._source_outside(flow, masquerade)
        if source != flow.source:
            notes = (*notes, f"the source becomes {source}")
            if to == "ovn" and origin != "process" and source != self._end.address(flow.version):
                path = path.limited(
                    f"node {name} forwards the connection with its join address {source} as source: "
                    "ingress rules cannot identify the client"
                )
        return Forwarded(path.via(Place("node", name, notes), flow=replace(flow, source=source)), to)

    def _over_ovn0(self, flow: Flow, origin: Origin) -> bool:
        topology = self._topology
        if self._port is None or not self._join_address(flow):
            return False
        if topology.on_link(self._port.switch, flow.target):
            return True
        if topology.node_at(flow.target):
            service_and_port = node_port(topology, flow)
            return origin == "process" and service_and_port is not None and by_asked_node(service_and_port[0])
        subnet = self._subnet(flow.target)
        if subnet is None or address.contains(subnet.cidr_block, self._end.address(flow.version)):
            return False
        return not subnet.vlan or subnet.logical_gateway or (subnet.u2o and not subnet.enable_lb)

    def _source_on_ovn0(self, flow: Flow, origin: Origin, masquerade: bool) -> str:
        assert self._port is not None
        target = self._topology.holder(flow.target, self._topology.default_vpc)
        here = target is not None and target.kind == "pod" and target.node == self._name
        if here and (origin == "process" or flow.source == flow.target):
            return self._end.address(flow.version)
        direct = origin == "process" and self._topology.on_link(self._port.switch, flow.target)
        return self._join_address(flow) if masquerade or direct else flow.source

    def _source_outside(self, flow: Flow, masquerade: bool) -> str:
        subnet = self._subnet(flow.source)
        if subnet is not None and _is_in_other_cluster(self._topology.reader, flow.target):
            return flow.source
        if masquerade or (subnet is not None and self._translates(subnet, flow)):
            return self._end.address(flow.version) or flow.source
        return flow.source

    def _translates(self, subnet: SubnetView, flow: Flow) -> bool:
        """Return whether `natOutgoing` applies to a packet from a subnet."""
        if not subnet.nat_outgoing or self._topology.node_at(flow.target):
            return False
        return not _is_forwarded(self._topology.reader, subnet.name, flow)

    def _join_address(self, flow: Flow) -> str:
        """Return the node's address on the join subnet in the packet's family. It is empty if the node has none."""
        addresses = self._port.addresses if self._port is not None else ()
        return next((host for host in addresses if address.host_family(host) == flow.version), "")

    def _subnet(self, host: str) -> SubnetView | None:
        """Return the subnet of the default VPC that contains an address."""
        topology = self._topology
        views = (topology.subnet(name) for name in topology.reader.keys("Subnet"))
        in_default_vpc = (
            view for view in views if view is not None and view.is_ovn and view.vpc == topology.default_vpc
        )
        return next((view for view in in_default_vpc if address.contains(view.cidr_block, host)), None)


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


def _is_in_other_cluster(reader: Reader, host: str) -> bool:
    """Return whether an address belongs to a cluster that Submariner connects."""
    join = reader.get(Subnet, options(reader).node_switch)
    return join is not None and _covers(join.metadata.annotation(REMOTE_CIDRS), host)


def _is_forwarded(reader: Reader, subnet_name: str, flow: Flow) -> bool:
    """Return whether the first of a subnet's `natOutgoingPolicyRules` that matches a packet keeps its source."""
    subnet = reader.get(Subnet, subnet_name)
    if subnet is None:
        return False
    for rule in subnet.spec.nat_outgoing_policy_rules:
        source_matches = not rule.match.src_ips or _covers(rule.match.src_ips, flow.source)
        target_matches = not rule.match.dst_ips or _covers(rule.match.dst_ips, flow.target)
        if source_matches and target_matches:
            return rule.action == "forward"
    return False


def _covers(text: str, host: str) -> bool:
    """Return whether a comma-separated list of addresses and CIDRs has an address."""
    return any(address.contains(cidr, host) for cidr in prefixes(text))

"""Models how a node forwards between the cluster and a VPC with cluster access. It mirrors `node/compile/access`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.access.records import cluster_facts
from ovnbridge.compile.access.replies import Replies, returning
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import SubnetView, subnets_of_vpc
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.model import address
from ovnbridge.model.cluster_access import (
    EXPORTED_TO,
    IMPORTS,
    LinkAddresses,
    is_exported_to,
    is_open_to_platform,
    link_switch,
)
from ovnbridge.model.kube import Pod, Service, ServicePort
from ovnbridge.model.probes import probed_ports
from ovnbridge.model.service import Backend, balancer_addresses, by_asked_node, cluster_addresses
from ovnbridge.operations.paths.node import Origin, backend_names, node_port
from ovnbridge.operations.paths.path import Flow, Path, Place
from ovnbridge.operations.paths.topology import Port, Topology

_NODE_ONLY: Final = "0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/127", "fe80::/10"


class IntoVpc(msgspec.Struct, frozen=True):
    """A packet that a node sends into a VPC's link."""

    path: Path
    port: Port


class Admitted(msgspec.Struct, frozen=True):
    """A packet from a VPC that its node treats like one of its own from here on. It has the node's address."""

    path: Path


class ClusterAccess:
    """The rules of one node."""

    def __init__(self, topology: Topology, node: str) -> None:
        self._topology = topology
        self._reader = topology.reader
        self._node = node
        self._facts = topology.reader.query(cluster_facts)

    # -- from a VPC

    def from_vpc(self, path: Path, sender: Port, vpc: str) -> Iterator[Path | IntoVpc | Admitted]:
        """Yield what becomes of a packet that arrives through a VPC's link."""
        topology = self._topology
        flow = path.flow
        subnet = topology.subnet(sender.switch)
        found = self._service_at(flow)
        if subnet is None or subnet.vpc != vpc or not cluster_access.is_served(subnet):
            yield self._stop(path, f"only the overlay subnets of vpc {vpc} have its cluster access")
        elif reason := self._refusal(flow, sender, subnet, found):
            yield self._stop(path, reason)
        elif found is not None and self._vpc_of(found[0]):
            yield from self._balance(path, "ovn", *found)
        else:
            end = topology.nodes.get(self._node)
            source = (end.address(flow.version) if end is not None else "") or flow.source
            note = f"cluster access of vpc {vpc}"
            if found is None:
                note += f": the source becomes {source}"
                path = path.limited("the node also drops packets for its own networks, which no object describes")
            place = Place("node", self._node, (note,))
            yield Admitted(path.via(place, flow=replace(flow, source=source)))

    def _refusal(self, flow: Flow, sender: Port, subnet: SubnetView, found: tuple[Service, ServicePort] | None) -> str:
        """Return why the node drops a pod's packet, or ""."""
        topology = self._topology
        service = found[0] if found is not None else None
        if topology.in_service_range(flow.target):
            holder = next(iter(topology.services_at(flow.target)), None)
            return self._sharing_refusal(holder, sender, subnet.vpc) if holder is not None else ""
        if service is not None and vpc_of_service(self._reader, service.metadata.key) == subnet.vpc:
            is_local = topology.node_at(flow.target) and by_asked_node(service)
            return "externalTrafficPolicy is Local, and that node has no endpoint" if is_local else ""
        if self._is_own_health_check(flow, subnet.vpc):
            return ""
        if not subnet.nat_outgoing:
            return f"subnet {subnet.name} has no natOutgoing"
        if service is not None and flow.target in balancer_addresses(service):
            return ""
        if self._is_closed(flow):
            return f"{flow.target} is a part of the cluster, which is closed to vpc {subnet.vpc}"
        return ""

    def _is_own_health_check(self, flow: Flow, vpc: str) -> bool:
        if flow.protocol != "tcp" or not self._topology.node_at(flow.target):
            return False
        services = (found for found in self._reader.all(Service) if found.spec.health_check_node_port == flow.port)
        return any(vpc_of_service(self._reader, found.metadata.key) == vpc for found in services)

    def _sharing_refusal(self, service: Service, sender: Port, vpc: str) -> str:
        key = service.metadata.key
        namespace = sender.owner.partition("/")[0]
        if vpc_of_service(self._reader, key) == vpc or (self._facts and key in self._facts.shared_services):
            return ""
        if not is_exported_to(service, namespace):
            return f"Service {key} does not list namespace {namespace} in its annotation {EXPORTED_TO}"
        if key not in self._reader.query(cluster_access.imports, vpc):
            return f"vpc {vpc} does not list Service {key} in its annotation {IMPORTS}"
        return ""

    def _is_closed(self, flow: Flow) -> bool:
        topology = self._topology
        cidrs = [*_NODE_ONLY, *(self._facts.link_cidrs if self._facts else ())]
        views = filter(None, map(topology.subnet, self._reader.keys("Subnet")))
        cidrs += (view.cidr_block for view in views if view.is_ovn and (view.vlan or view.vpc == topology.default_vpc))
        return bool(topology.node_at(flow.target)) or any(address.contains(cidr, flow.target) for cidr in cidrs)

    # -- into a VPC

    def into_vpc(self, path: Path, origin: Origin) -> list[Path | IntoVpc]:
        """Return what becomes of a packet that these rules take, or nothing if it is for the node's other rules."""
        if self._facts is None:
            return []
        found = self._service_at(path.flow)
        if found is None or not self._vpc_of(found[0]):
            return list(self._to_local_pod(path, origin))
        service, port = found
        if self._topology.node_at(path.flow.target) not in ("", self._node):
            return []
        if path.flow.target in cluster_addresses(service) and (reason := self._client_refusal(path, origin, service)):
            return [self._stop(path, reason)]
        return list(self._balance(path, origin, service, port))

    def _client_refusal(self, path: Path, origin: Origin, service: Service) -> str:
        """Return why a client outside the custom VPCs may not use a cluster IP in one, or ""."""
        assert self._facts is not None
        topology = self._topology
        key = service.metadata.key
        if origin == "process" or (origin == "wire" and topology.node_at(path.flow.source)):
            return ""
        pod = topology.holder(path.flow.source, topology.default_vpc) if origin == "ovn" else None
        if pod is None:
            return f"only nodes, the API server and pods with a grant reach the cluster IP of Service {key}"
        namespace = pod.owner.partition("/")[0]
        is_platform = is_open_to_platform(service, self._facts.platforms.get(namespace, ""))
        if is_platform or is_exported_to(service, namespace) or key in self._facts.shared_services:
            return ""
        return f"Service {key} does not list namespace {namespace} in its annotation {EXPORTED_TO}"

    def _balance(self, path: Path, origin: Origin, service: Service, port: ServicePort) -> Iterator[Path | IntoVpc]:
        topology = self._topology
        flow = path.flow
        spec = service.spec
        name = f"Service {service.metadata.key}"
        vpc = self._vpc_of(service)
        path = replace(path, service=service.metadata.key)
        everywhere = topology.backends(service, port, flow.version)
        near = topology.backends(service, port, flow.version, self._node)
        ranges = spec.load_balancer_source_ranges if flow.target in balancer_addresses(service) else None
        if flow.target in cluster_addresses(service):
            is_local = spec.internal_traffic_policy == "Local"
            keeps_source = False
        else:
            has_policy = spec.external_traffic_policy == "Local"
            is_local = has_policy and (origin == "wire" or (origin == "process" and bool(near)))
            keeps_source = is_local or (has_policy and origin == "process" and bool(port.node_port))
        backends = near if is_local else everywhere
        if not everywhere:
            yield path.via(Place("node", self._node)).stopped("unanswered", f"{name} has no ready endpoint")
        elif ranges and not any(address.contains(cidr.strip(), flow.source) for cidr in ranges):
            yield self._stop(path, f"{flow.source} is not in loadBalancerSourceRanges of {name}")
        elif not backends:
            yield self._stop(path, f"{name} has the traffic policy Local, and no endpoint on this node")
        else:
            note = f"{name}: one of {backend_names(topology, backends, vpc)}"
            for backend in backends:
                yield self._enter(path, origin, vpc, backend, note, keeps_source=keeps_source)

    def _to_local_pod(self, path: Path, origin: Origin) -> Iterator[IntoVpc]:
        """Yield the packet if it is a probe of one of the node's pods, or is for one's host port."""
        topology = self._topology
        flow = path.flow
        is_to_node = topology.node_at(flow.target) == self._node
        for key, end in topology.pods.items():
            vpc = topology.vpc(end.switch)
            host = end.address(flow.version)
            pod = self._reader.get(Pod, key) if end.node == self._node and host else None
            if pod is None or not self._reader.query(cluster_access.has_access, vpc):
                continue
            is_probe = (origin, flow.protocol, flow.target) == ("process", "tcp", host)
            if is_probe and flow.port in probed_ports(pod.spec, with_hooks=True):
                yield self._enter(path, origin, vpc, Backend(host, flow.port), f"a probe of pod {key}")
            elif is_to_node and (number := _container_port(pod, flow)):
                backend = Backend(host, number)
                yield self._enter(
                    path, origin, vpc, backend, f"hostPort of pod {key}", keeps_source=origin != "process"
                )

    def _enter(
        self, path: Path, origin: Origin, vpc: str, backend: Backend, note: str, *, keeps_source: bool = False
    ) -> IntoVpc:
        """Send a packet to a pod through the link of the pod's own node."""
        topology = self._topology
        pod = topology.holder(backend.address, vpc)
        node = pod.node if pod is not None and pod.node else self._node
        link = self._link(vpc, path.flow.version)
        if keeps_source and self._replies_return(vpc, path):
            source = path.flow.source
        else:
            source = link.node if origin == "process" and node == self._node else link.forwarded
        if source == link.forwarded:
            effect = "ingress rules cannot identify the client"
            path = path.limited(f"node {node} forwards the connection with the source {source}: {effect}")
        verb = "stays" if source == path.flow.source else "becomes"
        entering = f"cluster access of vpc {vpc}: the source {verb} {source}"
        if node == self._node:
            places = [Place("node", node, (note, entering))]
        else:
            places = [Place("node", self._node, (note,)), Place("node", node, (entering,))]
        flow = replace(path.flow.to(backend), source=source)
        return IntoVpc(path.via(*places, flow=flow), replace(topology.ports[link_switch(vpc)], node=node))

    def _replies_return(self, vpc: str, path: Path) -> bool:
        views = filter(None, map(self._topology.subnet, self._reader.query(subnets_of_vpc, vpc)))
        is_inside = any(address.contains(view.cidr_block, path.flow.source) for view in views)
        replies = self._reader.query(returning, vpc)
        is_tcp_service = bool(path.service) and path.flow.protocol == "tcp"
        return not is_inside and (replies is Replies.ALL or (replies is Replies.OF_TCP_SERVICES and is_tcp_service))

    # -- lookups

    def _link(self, vpc: str, version: int) -> LinkAddresses:
        links = self._reader.query(cluster_access.routed_links, vpc)
        return next((link for link in links if link.version == version), links[0])

    def _vpc_of(self, service: Service) -> str:
        """Return a Service's VPC if that has a link, otherwise ""."""
        vpc = vpc_of_service(self._reader, service.metadata.key)
        return vpc if link_switch(vpc) in self._topology.ports else ""

    def _service_at(self, flow: Flow) -> tuple[Service, ServicePort] | None:
        for service in self._topology.services_at(flow.target):
            for port in service.spec.ports or ():
                if (port.protocol.lower(), port.port) == (flow.protocol, flow.port):
                    return service, port
        return node_port(self._topology, flow) if self._topology.node_at(flow.target) else None

    def _stop(self, path: Path, reason: str) -> Path:
        where = f"on node {self._node}" if self._node else "on its node"
        return path.via(Place("node", self._node)).stopped("dropped", f"{where}: {reason}")


def _container_port(pod: Pod, flow: Flow) -> int:
    """Return the port to which one of a pod's host ports leads a packet, or 0."""
    for container in pod.spec.containers or ():
        for port in container.ports or ():
            is_bound = port.host_ip in ("", "0.0.0.0", "::", flow.target)
            if is_bound and port.host_port and (port.protocol.lower(), port.host_port) == (flow.protocol, flow.port):
                return port.container_port
    return 0

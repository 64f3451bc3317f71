"""Leads the connections to a Service of a VPC with cluster access to its endpoints.

These rules run before kube-proxy's, and take the place of `node/compile/service.py`: neither knows that an endpoint's
address belongs to a VPC. A pod of the VPC itself rarely needs them, because OVN translates its connections.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial

from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.kube import Service, ServicePort
from ovnbridge.model.service import (
    OTHER_PROXY,
    Backend,
    Destination,
    SlicePort,
    affinity_seconds,
    balancer_addresses,
    by_asked_node,
    by_port,
    chosen,
    cluster_addresses,
    outer_addresses,
    port_text,
)
from ovnbridge.node.compile import own_ports, service_chains
from ovnbridge.node.compile.access import aliases, links, marks, records
from ovnbridge.node.compile.endpoints import moving_cidrs
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.host_port_rights import has_listener
from ovnbridge.node.compile.rows import chain, disjoint, element, member
from ovnbridge.node.compile.service_chains import PROTOCOLS, PortRules
from ovnbridge.node.compile.subnets import family, keyword, ranges
from ovnbridge.node.compile.vpc_services import access_vpc
from ovnbridge.node.names import NODE_INTERFACE

_Statements = Mapping[tuple[str, Backend], str]
"""The nft statement that reaches an endpoint, by its protocol and address."""


def service(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the rules of a Service that leads into a VPC, and admit the clients of any Service's outer addresses."""
    found = granted_service(reader, key)
    if found is None or found.metadata.label(OTHER_PROXY):
        return
    yield from (member(marks.OUTER_ADDRESSES.holding(host), element(host)) for host in outer_addresses(found))
    yield from _balancer_ports(reader, found)
    vpc = access_vpc(reader, found)
    if not vpc:
        return
    found = own_ports.with_free_node_ports(reader, found)
    yield from _own_clients(reader, found, vpc)
    for host in cluster_addresses(found):
        yield member(marks.CLUSTER_IPS.holding(host), element(host))
    statements: dict[tuple[str, Backend], str] = {}
    yield from _endpoints(reader, found, vpc, statements)
    everywhere, here = (by_port(_reachable(ports, statements)) for ports in service_chains.endpoints(reader, key))
    for port in found.spec.ports or ():
        if port.protocol in PROTOCOLS:
            reachable = everywhere.get((port.name, port.protocol), [])
            for number in (4, 6):
                rules = _PortRules(found, port, number, statements)
                rules.keeps_source = reader.query(keep_source_rule, vpc, number, port.protocol == "TCP")
                rules.admits_vpcs = service_chains.admits_this_node(reader, found, number)
                rules.node_address = reader.query(service_chains.internal_ips).get(number, "")
                if port.node_port and by_asked_node(found):
                    rules.serving_ports = partial(_serving_ports, reader, key, port, number, reachable)
                yield from rules.items(reachable, here.get((port.name, port.protocol), []))


def _balancer_ports(reader: Reader, found: Service) -> Iterator[Item]:
    for host in balancer_addresses(found):
        is_admitted = service_chains.admits_this_node(reader, found, family_of(host).version)
        name = (marks.BALANCERS if is_admitted else marks.OUT_OF_RANGE).holding(host)
        for port in found.spec.ports or ():
            if port.protocol in PROTOCOLS:
                yield member(name, element(host, port.protocol.lower(), port.port))


def _own_clients(reader: Reader, found: Service, vpc: str) -> Iterator[Item]:
    """Admit the pods of a Service's own VPC. Without endpoints, they get a rejection from the node."""
    way = reader.query(links.way_into, vpc)
    if way is None:
        return
    cluster_ips = () if _is_served_elsewhere(reader, found, vpc) else tuple(cluster_addresses(found))
    for host in (*cluster_ips, *outer_addresses(found)):
        yield member(marks.OWN.holding(host), element(way.zone, host))
    if not moving_cidrs(reader, found.metadata.namespace):
        yield from (member(marks.LEFT_TO_OVN.holding(host), element(way.zone, host)) for host in cluster_ips)
    check_port = found.spec.health_check_node_port
    if check_port and not _has_other_listener(reader, port_text("TCP", check_port)):
        yield member(marks.OWN_HEALTH_PORTS, element(way.zone, "tcp", check_port))
    # OVN translates a `Local` node port of a node with an endpoint. Of the others, only the pod's own node serves it.
    node_ports = marks.OWN_LOCAL_PORTS if by_asked_node(found) else marks.OWN_NODE_PORTS
    for port in found.spec.ports or ():
        if port.node_port and port.protocol in PROTOCOLS:
            yield member(node_ports, element(way.zone, port.protocol.lower(), port.node_port))


def _has_other_listener(reader: Reader, port: str) -> bool:
    """Return whether a process of any node, other than a health check, answers at a port."""
    return port in reader.query(records.taken_ports) or has_listener(reader, port)


def _is_served_elsewhere(reader: Reader, found: Service, vpc: str) -> bool:
    """Return whether all ready pods of a moving Service are in another VPC, so that it is not this one's own."""
    ports, _ = service_chains.endpoints(reader, found.metadata.key)
    hosts = {backend.address for port in ports for backend in port.ready}
    return bool(hosts) and all(_vpc_at(reader, found.metadata.namespace, vpc, host) != vpc for host in hosts)


def _endpoints(reader: Reader, found: Service, vpc: str, statements: dict[tuple[str, Backend], str]) -> Iterator[Item]:
    """Fill `statements`. Yield the routes to the endpoints' nodes, and the aliases of this node's endpoints."""
    meta = found.metadata
    for endpoint, alias in reader.query(aliases.of_service, meta.key).items():
        if endpoint.protocol.upper() not in PROTOCOLS:
            continue
        endpoint_vpc = _vpc_at(reader, meta.namespace, vpc, endpoint.address)
        if endpoint_vpc:
            statement = yield from aliases.lead_to(reader, meta.namespace, endpoint_vpc, endpoint, alias)
        else:
            statement = yield from _lead_to_default_vpc(endpoint)
        if statement:
            statements[endpoint.protocol, Backend(endpoint.address, endpoint.port)] = statement


def _vpc_at(reader: Reader, namespace: str, service_vpc: str, host: str) -> str:
    """Return the VPC of an endpoint, or "" for the default one. It is the Service's, unless the namespace moves."""
    moving = moving_cidrs(reader, namespace)
    if moving and any(address.contains(subnet.cidr, host) for subnet in reader.query(ranges)):
        return ""
    around = [vpc for vpc, cidr in moving if address.contains(cidr, host)]
    return around[0] if around and service_vpc not in around else service_vpc


def _lead_to_default_vpc(endpoint: Destination) -> Generator[Item, None, str]:
    backend = Backend(endpoint.address, endpoint.port)
    name = f"default-vpc.{endpoint.address.replace(':', '-')}.{endpoint.protocol}.{endpoint.port}"
    masquerade = f"ct mark & {marks.KEEPS_SOURCE:#x} == 0 {service_chains.MASQUERADE}"
    yield chain(
        name, [masquerade, f"meta l4proto {endpoint.protocol} dnat {family_of(backend.address).word} to {backend}"]
    )
    return f"goto {name}"


def _reachable(ports: Iterable[SlicePort], statements: _Statements) -> list[SlicePort]:
    """Return the ports without the endpoints that are no pods of the Service's VPC on a known node."""

    def kept(port: SlicePort, backends: Iterable[Backend]) -> tuple[Backend, ...]:
        canonical = (Backend(address.shortest(host), number) for host, number in backends)
        return tuple(backend for backend in canonical if (port.protocol.lower(), backend) in statements)

    return [port._replace(ready=kept(port, port.ready), last=kept(port, port.last)) for port in ports]


def _serving_ports(reader: Reader, key: str, port: ServicePort, number: int, ports: list[SlicePort]) -> list[Backend]:
    """Return the node port on each node that has an endpoint."""
    backends = chosen(ports, number, port.name, port.protocol)
    endpoints = reader.query(aliases.of_service, key)
    nodes = {endpoint.node for endpoint in endpoints if Backend(endpoint.address, endpoint.port) in backends}
    hosts = (reader.query(records.internal_ip, node, number) for node in sorted(nodes))
    return [Backend(host, port.node_port) for host in hosts if host]


@memoised
def keep_source_rule(reader: Reader, vpc: str, number: int, is_tcp_service: bool) -> str:
    """Return the rule that lets a client keep its address if the VPC routes the replies here, or ""."""
    subnets = reader.query(records.vpc_records, vpc)
    facts = reader.query(records.facts)
    if facts is None or any(one.has_own_egress and not (is_tcp_service and one.returns_tcp) for one in subnets):
        return ""
    word = keyword(number)
    inside = [*(cidr for subnet in subnets for cidr in subnet.cidrs), *facts.link_cidrs, "127.0.0.0/8", "::1"]
    of_family = disjoint(cidr for cidr in inside if family(cidr) == str(number))
    return f"{word} saddr != {{ {', '.join(of_family)} }} ct mark set ct mark | {marks.KEEPS_SOURCE:#x}"


class _PortRules(PortRules):
    """The rules of one Service port whose endpoints are in a VPC. `filters` masquerades unless the mark says not to."""

    maps = marks.MAPS
    keeps_source = ""
    node_address = ""

    def __init__(self, found: Service, port: ServicePort, number: int, statements: _Statements) -> None:
        super().__init__(found, port, number)
        self._statements = statements
        self.serving_ports: Callable[[], Sequence[Backend]] = tuple
        """Only a node without an endpoint calls this, so the rules of the others do not depend on its inputs."""

    def to_backend(self, backend: Backend) -> str:
        """Return the statement that leads into the link, or to the backend's node."""
        return self._statements[self.protocol, backend]

    def from_outside(self, any_backend: str, near: set[Backend]) -> Iterator[str]:
        """Yield the rules for node ports and outer addresses. `Local` applies neither to pods nor to this node."""
        if self.service.spec.external_traffic_policy != "Local":
            yield f"goto {any_backend}"
            return
        yield f'iifname "{NODE_INTERFACE}" goto {any_backend}'
        yield f"{marks.CLIENT_IN_VPC} goto {any_backend}"
        if not near and self.node_address and self.keeps_source:
            yield from self._to_serving_node()
        not_from_node_address = f"{self.word} saddr != {self.node_address} " if near and self.node_address else ""
        yield f"{not_from_node_address}fib saddr type local goto {any_backend}"
        if self.keeps_source:
            yield self.keeps_source
        yield from self.spread(near)

    def _to_serving_node(self) -> Iterator[str]:
        """Send this node's own client to the node port of another node. Through an alias, it would lose its address."""
        targets = self.serving_ports()
        if affinity_seconds(self.service):
            targets = targets[:1]
        translations = [PortRules.to_backend(self, target) for target in targets]
        for statement in service_chains.one_of(translations):
            yield f"{self.word} saddr {self.node_address} {statement}"

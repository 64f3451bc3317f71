"""Yields the ACLs and address sets of the closed VPCs.

The exceptions have the action `pass`, so egress policies still apply to them. An OVN without tiers goes without them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.delays import WAITING_ROWS
from ovnbridge.compile.nodes.node import listening_ports
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.policies.matches import EGRESS, Port, port_matches
from ovnbridge.compile.policies.tiers import has_tiers
from ovnbridge.compile.rows import acl, address_set
from ovnbridge.compile.services.by_vpc import candidates, service_index
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.switches.boundary import addresses
from ovnbridge.compile.switches.dhcp import SERVER_ID
from ovnbridge.compile.vpcs import closed_vpcs
from ovnbridge.compile.vpcs.closed_vpcs import CLOSED_ACL
from ovnbridge.compile.workloads import open_endpoints
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import with_id
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.kube import Service
from ovnbridge.model.names import switch_router_port_name
from ovnbridge.model.ovn import Ref
from ovnbridge.model.service import balancer_addresses, port_text

_MARK: Final = "closes-cluster"
_PASS: Final = 32764
_DROP: Final = 32763
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_NODE_PORTS: Final = service_index(
    "node-port-services", lambda service: any(port.node_port for port in service.spec.ports or ())
)
_BALANCERS: Final = Index(
    "balancers-by-address", "Service", lambda service: set(map(address.shortest, balancer_addresses(service)))
)


def _closed_set(version: int, vpc: str = "") -> str:
    """No Kubernetes name has an underscore, so these names collide with no other."""
    own = f".h{hashlib.blake2s(vpc.encode(), digest_size=8).hexdigest()}" if vpc else ""
    return f"closed_addresses{own}.v{version}"


def _node_set(version: int) -> str:
    return f"node_addresses.v{version}"


def _shared_sets(reader: Reader, _: str) -> Iterator[Item]:
    for version in (4, 6):
        yield address_set(_closed_set(version), {_MARK: "all"}, reader.query(addresses.of_all_vpcs, version))
        yield address_set(_node_set(version), {_MARK: "all"}, addresses.of_nodes(reader, version))


def drops(reader: Reader, view: SubnetView) -> Iterator[Item]:
    """Yield the ACLs that close a switch. The switch's own unit calls this, so no switch exists without them."""
    if not closed_vpcs.is_closed(reader, view.vpc) or not reader.query(closed_vpcs.needs_acls, view.vpc):
        return
    has_own_set = reader.query(addresses.differs, view.vpc)
    for version in _versions(view):
        closed = _closed_set(version, view.vpc if has_own_set else "")
        if has_own_set:
            yield address_set(closed, {_MARK: view.vpc}, reader.query(addresses.of_vpc, view.vpc, version))
        yield _acl(view, _DROP, f"ip{version}.dst == ${closed}", "drop")


def _exceptions(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(subnet_view, name)
    if view is not None and view.is_ovn and has_tiers(reader) and reader.query(closed_vpcs.needs_acls, view.vpc):
        yield from (_acl(view, _PASS, match, "pass") for match in _passing(reader, view))
        # The router sends these to the link, where the node checks the grant. Each changes together with its route.
        for _, match, _ in open_endpoints.matches(reader, view.vpc):
            yield _acl(view, _PASS, match, "pass", {WAITING_ROWS: view.vpc})


def _passing(reader: Reader, view: SubnetView) -> Iterator[str]:
    # On its way to a gateway pod, a packet has passed its first switch. Here OVN would not recognise a reply.
    yield f'inport == "{switch_router_port_name(view.name, view.vpc)}"'
    # A guest renews its lease.
    yield f"ip4.dst == {SERVER_ID} && udp.dst == 67"
    for version in _versions(view):
        for ports in port_matches(reader.query(_own_node_ports, view.vpc)):
            yield f"ip{version}.dst == ${_node_set(version)} && {ports}"
    yield from reader.query(_balancers_on_nodes)


@memoised
def _own_node_ports(reader: Reader, vpc: str) -> frozenset[Port]:
    """Return the ports of a VPC's Services, unless a node's own process has them."""
    numbers = set()
    for key in candidates(reader, _NODE_PORTS.name, vpc):
        service = reader.get(Service, key)
        if service is not None and vpc_of_service(reader, key) == vpc:
            numbers.update({(port.protocol, port.node_port) for port in service.spec.ports or ()})
            numbers.add(("TCP", service.spec.health_check_node_port))
    valid = [(protocol, number) for protocol, number in numbers if number and protocol in _PROTOCOLS]
    taken = reader.query(listening_ports) if valid else frozenset()
    return frozenset(
        Port(protocol, number, number) for protocol, number in valid if port_text(protocol, number) not in taken
    )


@memoised
def _balancers_on_nodes(reader: Reader) -> tuple[str, ...]:
    """Return the matches for the LoadBalancers that have the addresses of nodes."""
    matches: list[str] = []
    for host in sorted(reader.query(addresses.of_hosts)):
        services = filter(None, (reader.get(Service, key) for key in reader.by(_BALANCERS.name, host)))
        served = (port for service in services for port in service.spec.ports or () if port.protocol in _PROTOCOLS)
        ports = port_matches(Port(port.protocol, port.port, port.port) for port in served if port.port)
        matches += (f"ip{address.family(host)}.dst == {host} && {port}" for port in ports)
    return tuple(matches)


def _versions(view: SubnetView) -> list[int]:
    return [address.network(cidr).version for cidr, _ in view.pairs()]


def _acl(view: SubnetView, priority: int, match: str, action: str, more_ids: Mapping[str, str] | None = None) -> Row:
    switch = Ref("Logical_Switch", view.name)
    name = CLOSED_ACL if action == "drop" else None
    ids = {"parent": view.name, **(more_ids or {})}
    return acl(switch, EGRESS.direction, priority, match, action, ids=ids, options=EGRESS.options, name=name)


FEATURE: Final = Feature(
    name="boundary",
    units=(
        Unit("boundary", "Vpc", closed_vpcs.report, lambda reader: reader.any(closed_vpcs.ANNOTATED.name, "")),
        Unit("boundary-sets", "Options", _shared_sets, closed_vpcs.is_any_closed),
        Unit("boundary-exceptions", "Subnet", _exceptions, closed_vpcs.is_any_closed),
    ),
    indexes=(closed_vpcs.CLOSED, closed_vpcs.ANNOTATED, _NODE_PORTS, _BALANCERS, *addresses.INDEXES),
    owns={"Address_Set": marked_with(_MARK)},
    not_in_kube_ovn=(with_id(_MARK),),
)

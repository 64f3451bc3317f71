"""Decides whether the endpoints in a VPC can see their outside clients, and leads their replies back to the node.

With `externalTrafficPolicy: Local`, a node keeps the client's address, and only that node can undo its DNAT. A VPC
without a way out of its own routes every outside address to the node, so the replies return by themselves.

A VPC with SNAT on an external subnet routes them to its gateway instead. A router policy therefore sends the TCP
packets from an endpoint's port to the link. A router cannot tell one client from another, so that is exact only if the
link is the sole way in: no NAT rule, route, peering or EVPN fabric may lead outside clients to the pods. It is never
exact for UDP, where a server also sends requests from its port. In all those cases the node masquerades the client.

A tenant's peers and its VPN are no such way in, because they have known addresses. A PublicAddress counts only while
it leads to an endpoint of such a Service.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from enum import Enum
from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.delays import WAITING_ROWS
from ovnbridge.compile.indexes import GATEWAYS_BY_VPC, SLICES_BY_SERVICE
from ovnbridge.compile.rows import address_set, router_policy
from ovnbridge.compile.services.by_vpc import candidates, service_index
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.default_hops import uses_ports_for_egress
from ovnbridge.compile.vpcs.evpn.owners import has_vrf
from ovnbridge.compile.vpcs.isolation import exposing_subnets, is_isolated
from ovnbridge.compile.workloads import served_endpoints
from ovnbridge.engine.items import Event, Item, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue, Index, IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnDnatRuleSpec, OvnFip
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.public_objects import PUBLIC_ADDRESS, holder_of
from ovnbridge.model.served_endpoints import Served
from ovnbridge.model.service import Destination, destinations, keeps_client_address
from ovnbridge.model.tenant_routes import generated_cidrs, is_default, other_peerings, other_routes

MARK: Final = WAITING_ROWS
PEERS_MARK: Final = "replies-to-peers"
_RULES: Final = ("OvnFip", "OvnDnatRule")
_WAYS_IN: Final = "inbound-rules-by-vpc"
_LOCAL_SERVICES: Final = service_index("services-that-keep-clients", keeps_client_address)
_PUBLISHED: Final[IndexName[str]] = IndexName("public-address-targets")
"""The PublicAddresses of a VPC, of an address in it, and of a port of that."""


class Replies(Enum):
    """Which replies to outside clients reach the link."""

    ALL = "all"
    OF_TCP_SERVICES = "those of the TCP ports of Services"
    NONE = "none"


@memoised
def returning(reader: Reader, name: str) -> Replies:
    """Return which replies of a VPC's pods return to their node."""
    return Replies.NONE if _has_published_endpoint(reader, name) else reader.query(_by_routes, name)


@memoised
def _by_routes(reader: Reader, name: str) -> Replies:
    """Return `returning` without regard to PublicAddresses. Open connections still need this."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return Replies.NONE
    spec = vpc.spec
    has_route = any(route.policy == "policySrc" or is_default(route.cidr) for route in spec.static_routes)
    has_policy = any(route.action == "reroute" for route in spec.policy_routes)
    if has_route or has_policy or reader.any(GATEWAYS_BY_VPC, name) or has_vrf(reader, name):
        return Replies.NONE
    if not spec.enable_external:
        return Replies.ALL
    if not uses_ports_for_egress(reader, name):
        return Replies.ALL
    is_closed = reader.query(is_isolated, name) and not reader.query(exposing_subnets, name)
    has_way_in = other_routes(vpc) or other_peerings(vpc) or reader.any(_WAYS_IN, name) or not is_closed
    return Replies.NONE if has_way_in else Replies.OF_TCP_SERVICES


def of_service(reader: Reader, service: Service) -> Replies:
    """Return which replies of a Service's endpoints to outside clients reach their node."""
    if not keeps_client_address(service):
        return Replies.ALL
    vpc = vpc_of_service(reader, service.metadata.key)
    return reader.query(returning, vpc) if reader.query(cluster_access.has_access, vpc) else Replies.ALL


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not keeps_client_address(service):
        return
    vpc = vpc_of_service(reader, key)
    replies = of_service(reader, service)
    if replies is not Replies.ALL and reader.query(_by_routes, vpc) is Replies.OF_TCP_SERVICES:
        yield from _policies(reader, key, vpc)
    is_tcp = all(port.protocol == "TCP" for port in service.spec.ports or ())
    if replies is Replies.NONE or (replies is Replies.OF_TCP_SERVICES and not is_tcp):
        ports = "" if replies is Replies.NONE else " at ports other than TCP"
        message = (
            f"endpoints see a node's link address in place of an outside client's{ports}, because vpc {vpc} has a way"
            " out of its own, which would take their replies: use an OvnDnatRule or a RouterLBRule to keep the address"
        )
        yield Event("Service", key, "Warning", "KnownLimit", message)


def _endpoints(reader: Reader, key: str) -> list[Destination | Served]:
    slices = filter(None, (permitted_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, key)))
    return [*destinations(slices), *reader.query(served_endpoints.former, key)]


def _is_published(reader: Reader, vpc: str, endpoint: Destination | Served) -> bool:
    """Return whether a PublicAddress takes the replies of an endpoint's port."""
    host = f"{vpc} {endpoint.address}"
    port = f"{host} {endpoint.protocol.lower()} {endpoint.port}"
    return reader.any(_PUBLISHED, host) or reader.any(_PUBLISHED, port)


def _has_published_endpoint(reader: Reader, vpc: str) -> bool:
    keys = candidates(reader, _LOCAL_SERVICES.name, vpc) if reader.any(_PUBLISHED, vpc) else ()
    own = (key for key in keys if vpc_of_service(reader, key) == vpc)
    return any(_is_published(reader, vpc, endpoint) for key in own for endpoint in _endpoints(reader, key))


def _policies(reader: Reader, key: str, vpc: str) -> Iterator[Item]:
    """Yield a policy for each port number, so that a new endpoint changes only an address set."""
    hops = {link.version: link.node for link in reader.query(cluster_access.routed_links, vpc)}
    digest = hashlib.blake2s(vpc.encode(), digest_size=8).hexdigest()
    ids = {MARK: vpc}
    for endpoint in _endpoints(reader, key):
        version = address.family(endpoint.address)
        if endpoint.protocol.upper() == "TCP" and version in hops and not _is_published(reader, vpc, endpoint):
            servers = f"cluster_access.h{digest}.port{endpoint.port}.v{version}"
            match = f"ip{version}.src == ${servers} && tcp.src == {endpoint.port}"
            yield address_set(servers, ids)
            yield Member("Address_Set", servers, "addresses", endpoint.address)
            yield router_policy(vpc, priorities.REPLY_TO_NODE, match, "reroute", (hops[version],), ids)


def _to_peers(reader: Reader, name: str) -> Iterator[Item]:
    """Keep `_policies` from taking the replies to a tenant's peers and to its VPN."""
    vpc = reader.get(Vpc, name)
    cidrs = generated_cidrs(vpc) if vpc is not None else ()
    if not cidrs or reader.query(_by_routes, name) is not Replies.OF_TCP_SERVICES:
        return
    for version in (4, 6):
        if of_family := ", ".join(cidr for cidr in cidrs if address.family(cidr) == version):
            yield router_policy(
                name, priorities.REPLY_TO_PEER, f"ip{version}.dst == {{{of_family}}}", "allow", ids={PEERS_MARK: name}
            )


def _published_entries(rule: OvnFip | OvnDnatRule) -> Iterator[tuple[str, str]]:
    holder = holder_of(rule)
    if holder is None or holder.kind != PUBLIC_ADDRESS:
        return
    spec = rule.spec
    port = f" {spec.protocol} {spec.internal_port}" if isinstance(spec, OvnDnatRuleSpec) else ""
    yield spec.vpc, holder.key
    yield from ((f"{spec.vpc} {host}{port}", holder.key) for host in (spec.v4_ip, spec.v6_ip) if host)


PEERS_UNIT: Final = Unit("peer-replies", "Vpc", _to_peers, cluster_access.any_asks)
UNIT: Final = Unit("service-replies", "Service", _service, cluster_access.any_asks)
INDEXES: Final[tuple[Index | Catalogue, ...]] = (
    _LOCAL_SERVICES,
    *(
        Index(GATEWAYS_BY_VPC, kind, lambda gateway: (gateway.spec.vpc,))
        for kind in ("VpcNatGateway", "VpcEgressGateway")
    ),
    *(Index(_WAYS_IN, kind, lambda rule: () if holder_of(rule) else (rule.status.vpc,)) for kind in _RULES),
    *(_PUBLISHED.catalogue(kind, _published_entries) for kind in _RULES),
    Index(_WAYS_IN, "RouterLBRule", lambda rule: (rule.spec.vpc,)),
)

"""Decides whether the endpoints in a VPC can see their outside clients, and leads their replies back to the node.

With `externalTrafficPolicy: Local`, a node keeps the client's address, and only that node can undo its DNAT. A VPC
without a way out of its own routes every outside address to the node, so the replies return by themselves.

A VPC with SNAT on an external subnet routes them to its gateway instead. A router policy therefore sends the TCP
packets from an endpoint's port to the link. A router cannot tell one client from another, so that is exact only if the
link is the sole way in: no NAT rule, route, peering or EVPN fabric may lead outside clients to the pods. It is never
exact for UDP, where a server also sends requests from its port. In all those cases the node masquerades the client.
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
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.evpn.owners import has_vrf
from ovnbridge.compile.vpcs.isolation import exposing_subnets, is_isolated
from ovnbridge.compile.workloads import served_endpoints
from ovnbridge.compile.workloads.served_endpoints import Served
from ovnbridge.engine.items import Event, Item, Member
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.service import Destination, destinations, keeps_client_address

MARK: Final = WAITING_ROWS
_WAYS_IN: Final = "inbound-rules-by-vpc"


class Replies(Enum):
    """Which replies to outside clients reach the link."""

    ALL = "all"
    OF_TCP_SERVICES = "those of the TCP ports of Services"
    NONE = "none"


def returning(reader: Reader, name: str) -> Replies:
    """Return which replies of a VPC's pods return to their node. Memoised query."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return Replies.NONE
    spec = vpc.spec
    has_route = any(route.policy == "policySrc" or route.cidr.endswith(("/0", "/1")) for route in spec.static_routes)
    has_policy = any(route.action == "reroute" for route in spec.policy_routes)
    if has_route or has_policy or reader.any(GATEWAYS_BY_VPC, name) or has_vrf(reader, name):
        return Replies.NONE
    if not spec.enable_external:
        return Replies.ALL
    is_closed = reader.query(is_isolated, name) and not reader.query(exposing_subnets, name)
    has_way_in = spec.static_routes or spec.vpc_peerings or reader.any(_WAYS_IN, name) or not is_closed
    return Replies.NONE if has_way_in else Replies.OF_TCP_SERVICES


def of_service(reader: Reader, service: Service) -> Replies:
    """Return which replies of a Service's endpoints to outside clients reach their node."""
    if not keeps_client_address(service):
        return Replies.ALL
    vpc = vpc_of_service(reader, service.metadata.key)
    return reader.query(returning, vpc) if reader.query(cluster_access.has_access, vpc) else Replies.ALL


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or (replies := of_service(reader, service)) is Replies.ALL:
        return
    vpc = vpc_of_service(reader, key)
    if replies is Replies.OF_TCP_SERVICES:
        yield from _policies(reader, key, vpc)
    is_tcp = all(port.protocol == "TCP" for port in service.spec.ports or ())
    if replies is Replies.NONE or (replies is Replies.OF_TCP_SERVICES and not is_tcp):
        ports = "" if replies is Replies.NONE else " at ports other than TCP"
        message = (
            f"endpoints see a node's link address in place of an outside client's{ports}, because vpc {vpc} has a way"
            " out of its own, which would take their replies: use an OvnDnatRule or a RouterLBRule to keep the address"
        )
        yield Event("Service", key, "Warning", "KnownLimit", message)


def _policies(reader: Reader, key: str, vpc: str) -> Iterator[Item]:
    """Yield a policy for each port number, so that a new endpoint changes only an address set."""
    hops = {link.version: link.node for link in reader.query(cluster_access.routed_links, vpc)}
    slices = filter(None, (permitted_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, key)))
    digest = hashlib.blake2s(vpc.encode(), digest_size=8).hexdigest()
    ids = {MARK: vpc}
    endpoints: list[Destination | Served] = [*destinations(slices), *reader.query(served_endpoints.former, key)]
    for endpoint in endpoints:
        version = address.family(endpoint.address)
        if endpoint.protocol.upper() == "TCP" and version in hops:
            servers = f"cluster_access.h{digest}.port{endpoint.port}.v{version}"
            match = f"ip{version}.src == ${servers} && tcp.src == {endpoint.port}"
            yield address_set(servers, ids)
            yield Member("Address_Set", servers, "addresses", endpoint.address)
            yield router_policy(vpc, priorities.REPLY_TO_NODE, match, "reroute", (hops[version],), ids)


UNIT: Final = Unit("service-replies", "Service", _service, cluster_access.any_asks)
INDEXES: Final = (
    *(
        Index(GATEWAYS_BY_VPC, kind, lambda gateway: (gateway.spec.vpc,))
        for kind in ("VpcNatGateway", "VpcEgressGateway")
    ),
    *(Index(_WAYS_IN, kind, lambda rule: (rule.status.vpc,)) for kind in ("OvnFip", "OvnDnatRule")),
    Index(_WAYS_IN, "RouterLBRule", lambda rule: (rule.spec.vpc,)),
)

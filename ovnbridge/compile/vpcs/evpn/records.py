"""Writes to each Subnet the VNIs that it takes part in, for the speakers and the agents."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from ovnbridge.compile.indexes import NAMESPACES_BY_SUBNET
from ovnbridge.compile.options import options, options_of, router_mac
from ovnbridge.compile.subnets.records import record
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, broken_subnets, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import attachments, cluster_access, default_hops
from ovnbridge.compile.vpcs.evpn import gateways
from ovnbridge.compile.vpcs.evpn.owners import Owner, membership
from ovnbridge.engine.items import Item
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.evpn import SUBNET_RECORD, Network, SubnetRecord, Vrf, decoded, encoded, fabric_port
from ovnbridge.model.names import router_port_name

RECORDED: Final = filtered_index("evpn-records", "Subnet", lambda subnet: subnet.metadata.annotation(SUBNET_RECORD))


class EvpnOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The flags of EVPN."""

    evpn_max_routes: Annotated[
        int,
        Option("number of routes that one VPC learns from an EVPN fabric; each next hop counts (ovnbridge only)"),
    ] = 1000


@memoised
def origin(reader: Reader) -> int:
    """Return a number that differs between clusters, which may share their AS and their VNIs."""
    join = reader.query(described, options(reader).node_switch)
    uid = join.metadata.uid if join is not None else ""
    return int.from_bytes(hashlib.blake2s(uid.encode(), digest_size=4).digest())


def fabric_mac(reader: Reader, vpc: str) -> str:
    """Return the MAC address of a VPC's port to the fabric, which its routes carry."""
    port = fabric_port(vpc)
    return router_mac(reader, port, address.derived_mac(str(reader.query(origin)), port))


def _is_routed(view: SubnetView) -> bool:
    return view.is_ovn and view.logical


def routed_subnets(reader: Reader, vpc: str) -> Iterator[SubnetView]:
    """Yield the valid subnets whose gateway is the VPC's router."""
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc))
    return (view for view in views if view is not None and _is_routed(view))


@memoised
def _placement(reader: Reader, name: str) -> tuple[str, tuple[str, ...]] | None:
    """Return a routed subnet's VPC and CIDRs. An invalid subnet keeps its rows, and so its record."""
    view = reader.query(subnet_view, name)
    if view is not None:
        return (view.vpc, tuple(cidr for cidr, _ in view.pairs())) if _is_routed(view) else None
    subnet = reader.query(described, name)
    stored = decoded(subnet.metadata.annotation(SUBNET_RECORD), SubnetRecord) if subnet is not None else None
    return (stored.vpc, stored.cidrs) if stored is not None else None


@memoised
def announced_cidrs(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the CIDRs that a VPC announces."""
    cidrs: set[str] = set()
    for name in (*reader.query(subnets_of_vpc, vpc), *reader.query(broken_subnets, vpc)):
        placement = reader.query(_placement, name)
        if placement is not None and placement[0] == vpc:
            cidrs.update(placement[1])
    return tuple(sorted(cidrs))


@memoised
def reserved_cidrs(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the other networks on a VPC's router, and the Service CIDRs of cluster access."""
    cidrs = {cidr for cidr, _ in cluster_access.service_routes(reader, vpc)}
    cidrs.update(link.cidr for link in reader.query(cluster_access.routed_links, vpc))
    attached = reader.query(attachments.attached_subnets, vpc)
    for name in (*attached, *reader.query(subnets_of_vpc, vpc)):
        view = reader.query(subnet_view, name)
        if view is not None and (name in attached or (view.needs_router and not _is_routed(view))):
            cidrs.update(cidr for cidr, _ in view.pairs())
    return tuple(sorted(cidrs))


def _default_families(reader: Reader, name: str) -> tuple[int, ...]:
    """Return the IP versions in which a VPC has no default route of its own."""
    vpc = reader.get(Vpc, name)
    routes = vpc.spec.static_routes if vpc is not None else ()
    defaults = (route for route in routes if route.policy != "policySrc" and route.cidr.endswith("/0"))
    taken = {address.family(route.cidr) for route in defaults}
    linked = {link.version for link in reader.query(cluster_access.routed_links, name)}
    free = (version for version in (4, 6) if version not in taken and version not in linked)
    return tuple(version for version in free if not reader.query(default_hops.default_subnet, name, version))


def _network(reader: Reader, owner: Owner) -> Network | None:
    joined = membership(reader, owner)
    if joined is None:
        return None
    group = reader.query(gateways.group, owner, joined.vni)
    nodes = tuple(sorted(group.nodes))
    return Network(vni=joined.vni, route_targets=joined.route_targets, gateways=nodes, active=group.active)


@memoised
def _vrf(reader: Reader, vpc: str) -> Vrf | None:
    network = _network(reader, Owner("Vpc", vpc))
    if network is None:
        return None
    return Vrf(
        **msgspec.structs.asdict(network),
        mac=fabric_mac(reader, vpc),
        max_routes=options_of(reader, EvpnOptions).evpn_max_routes,
        reserved=reader.query(reserved_cidrs, vpc),
        default_families=_default_families(reader, vpc),
    )


def _segment(reader: Reader, vpc: str, subnet: str) -> Network | None:
    owner = Owner("Subnet", subnet)
    network = _network(reader, owner)
    if network is None:
        return None
    nodes = reader.query(gateways.group, owner, network.vni).nodes
    gateway_mac = router_mac(reader, router_port_name(vpc, subnet))
    return msgspec.structs.replace(network, gateway_mac=gateway_mac, preferred=nodes[0] if nodes else "")


def _record(reader: Reader, name: str) -> SubnetRecord | None:
    placement = reader.query(_placement, name)
    if placement is None:
        return None
    vpc, cidrs = placement
    vrf = reader.query(_vrf, vpc)
    segment = _segment(reader, vpc, name)
    if vrf is None and segment is None:
        return None
    namespaces = tuple(reader.by(NAMESPACES_BY_SUBNET, name)) if segment is not None else None
    return SubnetRecord(
        vpc=vpc, cidrs=cidrs, origin=reader.query(origin), vrf=vrf, segment=segment, namespaces=namespaces
    )


def of_subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Yield a Subnet's record, or its removal."""
    decided = _record(reader, name)
    yield from record(reader, name, SUBNET_RECORD, encoded(decided) if decided is not None else "")

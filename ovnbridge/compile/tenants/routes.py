"""Writes a network's routes to its peers and to its VPN into its Vpc, beside those of an administrator."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from ovnbridge.compile.tenants import peerings
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.workloads import vpn_pods
from ovnbridge.engine.items import Annotations, Item, Spec
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address, tenant_objects, tenant_routes
from ovnbridge.model.crd.vpc import StaticRoute, Vpc, VpcPeering


def of_network(reader: Reader, network: Network, vpc: Vpc) -> Iterator[Item]:
    """Yield the changes of a living network's Vpc."""
    next_hops = dict(_to_vpn(reader, network))
    wanted = []
    for peer, link in sorted(peerings.links(reader, network.key).items()):
        versions = sorted({address.network(cidr).version for cidr in link.cidrs})
        is_first = network.key < peer
        near = (tenant_routes.link_address(link.number, version, is_first=is_first) for version in versions)
        wanted.append(VpcPeering(remote_vpc=tenant_objects.vpc_name(peer), local_connect_ip=",".join(near)))
        for cidr in (*link.cidrs, *link.vpn_cidrs):
            far = tenant_routes.link_address(link.number, address.network(cidr).version, is_first=not is_first)
            next_hops[cidr] = far.partition("/")[0]
    return _written(vpc, wanted, next_hops)


def withdrawn(vpc: Vpc) -> Iterator[Item]:
    """Yield the changes of a Vpc whose network is deleted."""
    return _written(vpc, [], {})


def _to_vpn(reader: Reader, network: Network) -> Iterator[tuple[str, str]]:
    vip = peerings.vpn_vip(reader, network)
    if vip is None:
        return
    for cidr in vpn_pods.routed_cidrs(vip):
        if hop := vip.status.v4_ip if address.family(cidr) == 4 else vip.status.v6_ip:
            yield cidr, hop


def _written(vpc: Vpc, wanted: list[VpcPeering], next_hops: Mapping[str, str]) -> Iterator[Item]:
    """A list is written only while it differs, so that an administrator's entries stay as they were typed."""
    name = vpc.metadata.name
    others = tenant_routes.other_routes(vpc)
    cidrs = sorted(next_hops.keys() - {route.cidr for route in others})
    routes = [*others, *(StaticRoute(cidr=cidr, next_hop_ip=next_hops[cidr]) for cidr in cidrs)]
    fields = {
        **_if_changed("staticRoutes", vpc.spec.static_routes, routes),
        **_if_changed("vpcPeerings", vpc.spec.vpc_peerings, [*tenant_routes.other_peerings(vpc), *wanted]),
    }
    yield Annotations("Vpc", name, {tenant_routes.GENERATED_ROUTES: ",".join(cidrs) or None})
    if fields:
        yield Spec("Vpc", name, fields)


def _if_changed(field: str, present: Iterable[object], wanted: list[Any]) -> dict[str, Any]:
    return {} if set(present) == set(wanted) else {field: msgspec.to_builtins(wanted) or None}

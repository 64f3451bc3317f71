"""Replaces `policySrc` static routes that would hide a destination route with router policies.

Kube-OVN's patched OVN prefers destination routes. Unpatched OVN uses the longest prefix of either type, so a source
route for 10.50.1.0/24 also captures traffic to a subnet 10.60.0.0/16 of the same VPC. Such a route becomes a
lowest-priority policy that excludes those destinations.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple, TypeAlias

from ovnbridge.compile import ecmp, priorities
from ovnbridge.compile.options import options
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.stored import StoredRow
from ovnbridge.model.address import family, host_family
from ovnbridge.model.crd.vpc import Vpc

_Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network


class _Routes(NamedTuple):
    sources: dict[_Network, set[str]]
    """Next hops by source prefix."""
    destinations: list[_Network]
    """The subnets and destination routes, without default routes."""

    def hiding(self) -> list[_Network]:
        """Return the source prefixes that are longer than a destination prefix, and so win over it."""
        return [source for source in self.sources if self._hides_destination(source)]

    def _hides_destination(self, source: _Network) -> bool:
        return any(
            destination.version == source.version and destination.prefixlen < source.prefixlen
            for destination in self.destinations
        )


def _network(text: str) -> _Network:
    return ipaddress.ip_network(text, strict=False)


def _routes(reader: Reader, vpc: Vpc) -> _Routes:
    routes = _Routes({}, [])
    if options(reader).vpc_source_routes:  # the flag is for Kube-OVN's patched OVN
        return routes
    cidrs = [peering.local_connect_ip for peering in vpc.spec.vpc_peerings]
    for route in vpc.spec.static_routes:
        if route.policy != "policySrc":
            cidrs.append(route.cidr)
        elif family(route.cidr) is not None and family(route.cidr) == host_family(route.next_hop_ip):
            routes.sources.setdefault(_network(route.cidr), set()).add(route.next_hop_ip)
    if routes.sources:
        cidrs += _routed_subnet_cidrs(reader, vpc.metadata.name)
    networks = {_network(cidr) for cidr in cidrs if family(cidr) is not None}
    routes.destinations.extend(network for network in networks if network.prefixlen)
    return routes


def _routed_subnet_cidrs(reader: Reader, vpc: str) -> Iterator[str]:
    for name in reader.query(subnets_of_vpc, vpc):
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn and view.needs_router:
            for cidr, _ in view.pairs():
                yield cidr


def _convertible(vpc: Vpc) -> bool:
    """Return whether policies can replace the VPC's source routes.

    They cannot if the VPC uses an external subnet, a route table, BFD on a source route, or a policy that would
    conflict with them.
    """
    routes = vpc.spec.static_routes
    given = vpc.spec.policy_routes
    return (
        not vpc.spec.enable_external
        and not any(route.route_table or (route.bfd_id and route.policy == "policySrc") for route in routes)
        and not any(policy.action == "allow" or policy.priority <= priorities.SOURCE_ROUTE for policy in given)
    )


def hides_destinations(reader: Reader, vpc: Vpc) -> bool:
    """Return whether a source route hides a destination and no policy can replace it."""
    return not _convertible(vpc) and bool(_routes(reader, vpc).hiding())


def replaced(reader: Reader, vpc: Vpc) -> set[str]:
    """Return the `cidr` of each `policySrc` route that `policies` replaces."""
    hiding = _routes(reader, vpc).hiding() if _convertible(vpc) else []
    cidrs = (route.cidr for route in vpc.spec.static_routes if route.policy == "policySrc")
    return {cidr for cidr in cidrs if family(cidr) is not None and _network(cidr) in hiding}


def policies(reader: Reader, vpc: Vpc) -> Iterator[Row]:
    """Yield the policies that replace routes. Their matches are disjoint: the longest source prefix wins."""
    routes = _routes(reader, vpc)
    router = vpc.metadata.name
    if not _convertible(vpc):
        return
    for source in routes.hiding():
        longer = (other for other in routes.sources if other.prefixlen > source.prefixlen)
        sources = _remaining_cidrs(source, longer)
        everywhere = _network("0.0.0.0/0" if source.version == 4 else "::/0")
        destinations = _remaining_cidrs(everywhere, routes.destinations)
        if not sources or not destinations:
            continue
        match = f"ip{source.version}.src == {{{sources}}} && ip{source.version}.dst == {{{destinations}}}"
        hops = routes.sources[source]
        if len(hops) > 1:
            yield from ecmp.policies(router, priorities.SOURCE_ROUTE, match, hops)
        else:
            yield router_policy(router, priorities.SOURCE_ROUTE, match, "reroute", hops)


def _remaining_cidrs(whole: _Network, holes: Iterable[_Network]) -> str:
    """List the CIDRs that remain of `whole`. OVN cannot compile `!=` with more than a few CIDRs."""
    inside = [hole for hole in holes if hole.version == whole.version and hole.overlaps(whole)]
    if not inside:
        return str(whole)
    if any(hole.prefixlen <= whole.prefixlen for hole in inside):
        return ""
    return ", ".join(filter(None, (_remaining_cidrs(half, inside) for half in whole.subnets())))


def is_source_policy(row: StoredRow) -> bool:
    """Return whether a row is from `policies`. Only its match tells it from an entry of `policyRoutes`."""
    has_match = re.match(r"\(?ip[46]\.src == \{[^}]*\} && ip[46]\.dst == \{", row.match) is not None
    return row.is_plain_policy(priorities.SOURCE_ROUTE) and has_match

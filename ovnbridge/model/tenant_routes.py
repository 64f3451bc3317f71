"""Tells the routes and peerings that the controller writes into a generated Vpc from those of an administrator."""

from __future__ import annotations

from typing import Final

from ovnbridge.model import address
from ovnbridge.model.crd.vpc import StaticRoute, Vpc, VpcPeering

GENERATED_ROUTES: Final = "ovnbridge.io/generated-routes"
"""Annotation of a generated Vpc: the CIDRs of its static routes to peers and to its VPN."""
_LINKS: Final = {4: (address.network("169.254.64.0/22"), 30), 6: (address.network("100:0:0:1::/118"), 126)}
"""Each peering has four addresses of these. No pod has one: the first is link-local, and the second reserved."""
LINK_NUMBERS: Final = range(256)


def link_address(number: int, version: int, *, is_first: bool) -> str:
    """Return the address, with its prefix length, of one end of a peering."""
    links, length = _LINKS[version]
    return f"{links[4 * number + (1 if is_first else 2)]}/{length}"


def link_number(peering: VpcPeering) -> int | None:
    """Return the number of a generated peering's link, or None for another peering."""
    return _link_with(peering.local_connect_ip.partition("/")[0])


def links_of_routes(vpc: Vpc) -> dict[str, int | None]:
    """Return the number of the link to which each route leads, by its destination."""
    return {route.cidr: _link_with(route.next_hop_ip) for route in vpc.spec.static_routes}


def _link_with(host: str) -> int | None:
    version = address.host_family(host)
    if version is None:
        return None
    links, _ = _LINKS[version]
    number = (address.number_of(host) - int(links.network_address)) // 4
    return number if number in LINK_NUMBERS else None


def generated_cidrs(vpc: Vpc) -> tuple[str, ...]:
    """Return the destinations of a Vpc's generated routes."""
    return address.prefixes(vpc.metadata.annotation(GENERATED_ROUTES))


def is_default(cidr: str) -> bool:
    """Return whether a route's destination is all addresses, or one of the two halves that stand for them."""
    return cidr.endswith(("/0", "/1"))


def other_routes(vpc: Vpc) -> list[StaticRoute]:
    """Return the routes that an administrator has written."""
    generated = generated_cidrs(vpc)
    return [
        route for route in vpc.spec.static_routes if route.cidr not in generated or route.policy or route.route_table
    ]


def other_peerings(vpc: Vpc) -> list[VpcPeering]:
    """Return the peerings that an administrator has written."""
    return [peering for peering in vpc.spec.vpc_peerings if link_number(peering) is None]

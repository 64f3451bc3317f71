"""Decides which of the fabric's routes a VPC takes. Pure.

OVN prefers the longest prefix, whatever its source. So a route into one of the VPC's own CIDRs would take the packets
between its pods. Each next hop of a route is a row in SB, which all tenants share, so their number has a limit.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

from ovnbridge.model import address
from ovnbridge.model.evpn import Vrf

Routes: TypeAlias = Mapping[str, frozenset[str]]
"""The next hops of each prefix."""

_HALVES: Final = {"0.0.0.0/0": ("0.0.0.0/1", "128.0.0.0/1"), "::/0": ("::/1", "8000::/1")}


class Admitted(NamedTuple):
    """The routes for OVN, and the numbers of those that were left out."""

    routes: Routes
    overriding: int = 0
    over_limit: int = 0


def admitted(offered: Routes, installed: Routes, vrf: Vrf, cidrs: Iterable[str]) -> Admitted:
    """Return the routes that a VPC with these CIDRs takes. At the limit, it keeps those that it has."""
    own = ",".join((*cidrs, *vrf.reserved))
    own_networks = address.networks(own)
    candidates = {}
    overriding = 0
    for prefix, hops in _without_defaults(offered, vrf).items():
        network = address.network(prefix)
        covering = (cidr for cidr in own_networks if network.network_address in cidr)
        if any(cidr.prefixlen <= network.prefixlen for cidr in covering):
            overriding += 1
        else:
            candidates[prefix] = (prefix not in installed, network.prefixlen, prefix), hops
    routes = {}
    room = vrf.max_routes
    for prefix, (_, hops) in sorted(candidates.items(), key=lambda entry: entry[1][0]):
        if len(hops) <= room:
            routes[prefix] = hops
            room -= len(hops)
    return Admitted(routes, overriding, len(candidates) - len(routes))


def _without_defaults(offered: Routes, vrf: Vrf) -> Routes:
    """Replace a default route by its halves, or leave it out.

    Every VPC has a static default route, if only as a last resort, and OVN prefers that to a learnt one.
    """
    routes = {prefix: hops for prefix, hops in offered.items() if prefix not in _HALVES}
    for default, halves in _HALVES.items():
        if default in offered and address.family(default) in vrf.default_families:
            for half in halves:
                routes.setdefault(half, offered[default])
    return routes

"""Builds ECMP policies and routes that keep each connection on one next hop.

Unpatched OVN selects a next hop with `dp_hash`. On the kernel datapath that is the hash of the sending socket, which
Linux changes at every TCP retransmission timeout. A NAT gateway cannot continue a connection that started on another
gateway.

A policy cannot specify hash fields, so it is split into one policy per next hop, selected by the last byte of the
source address. A static route can specify them if the schema has `selection_fields`.
"""

from __future__ import annotations

import hashlib
import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache
from typing import Final

from ovnbridge.compile.options import has_column
from ovnbridge.compile.rows import router_policy
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.address import host_family
from ovnbridge.model.ovn import Columns

_BITS: Final = 8
_ROUTE: Final = "Logical_Router_Static_Route"


@lru_cache(maxsize=1024)
def _buckets(hops: frozenset[str], bits: int) -> Mapping[str, tuple[int, ...]]:
    """Assign each value of the lowest `bits` bits to a next hop.

    This is rendezvous hashing: when a next hop is added or removed, only its own values move.
    """
    values_by_hop: dict[str, list[int]] = {}
    for value in range(1 << bits):
        _, hop = max((hashlib.sha256(f"{hop} {value}".encode()).digest(), hop) for hop in hops)
        values_by_hop.setdefault(hop, []).append(value)
    return {hop: tuple(values) for hop, values in sorted(values_by_hop.items())}


def policies(
    router: str, priority: int, match: str, hops: Collection[str], ids: Mapping[str, str] | None = None, cidr: str = ""
) -> Iterator[Row]:
    """Yield `reroute` policies with one next hop each that together match the packets of `match`.

    All next hops are of one family. `cidr` is the range of the source addresses, if the caller knows it.
    """
    bits = _BITS
    if cidr:
        network = ipaddress.ip_network(cidr, strict=False)
        bits = max(1, min(bits, network.max_prefixlen - network.prefixlen))
    for hop, values in _buckets(frozenset(hops), bits).items():
        sources = f"ip{host_family(hop)}.src[0..{bits - 1}] == {{{','.join(map(str, values))}}}"
        yield router_policy(router, priority, f"({match}) && {sources}", "reroute", {hop}, ids)


def routes_can_hash(reader: Reader) -> bool:
    """Return whether this OVN lets a static route name the fields that select its next hop."""
    return has_column(reader, _ROUTE, "selection_fields")


def route_columns(reader: Reader, nexthop: str, paths: int) -> Columns:
    """Return the columns that make a route with several `paths` select its next hop by the source address."""
    if not routes_can_hash(reader):
        return {}
    field = "ip_src" if host_family(nexthop) == 4 else "ipv6_src"
    return {"selection_fields": frozenset({field} if paths > 1 else ())}


def undivided(match: str) -> str | None:
    """Return the match from which `policies` has made this one, or None."""
    found = re.fullmatch(r"\((.*)\) && ip[46]\.src\[0\.\.\d+\] == \{[\d,]+\}", match)
    return found[1] if found else None

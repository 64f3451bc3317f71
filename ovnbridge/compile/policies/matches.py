"""Ports and addresses of policy rules → the fewest OVN match terms that cover them.

Used by the modules of policies. `except` is taken out of its own block by arithmetic: what remains are plain CIDRs, for
which OVN needs one flow each, where `!=` needs one for each bit, and two of them all combinations.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address, summarize_address_range
from typing import Final, NamedTuple, Protocol

from ovnbridge.compile.rows import address_set
from ovnbridge.engine.items import Row
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.model import address

LONGEST_LIST: Final = 16
"""Blocks that are written into a match; more are in an address set."""


class Way(NamedTuple):
    """A direction in the words of OVN: the ACL's, the field of the policy's own port, that of the other end's address.

    `options`: egress is judged behind load balancing, where packets to a Service are for a pod already, the first of a
    connection and all others alike.
    """

    direction: str
    port: str
    remote: str
    options: dict[str, str]


INGRESS: Final = Way("to-lport", "outport", "src", {})
EGRESS: Final = Way("from-lport", "inport", "dst", {"apply-after-lb": "true"})


class Port(NamedTuple):
    """Numbers `first` to `last` of a protocol, all of them when `first` is 0."""

    protocol: str
    first: int = 0
    last: int = 0


def port_matches(ports: Iterable[Port]) -> list[str]:
    """One match for each protocol."""
    wanted: dict[str, RangeSet] = {}
    for protocol, first, last in ports:
        wanted.setdefault(protocol.lower(), RangeSet()).add_range(first, last if first else 65535)
    return [_numbers(protocol, list(ranges.ranges())) for protocol, ranges in sorted(wanted.items())]


def _numbers(protocol: str, ranges: Sequence[tuple[int, int]]) -> str:
    if (0, 65535) in ranges or (1, 65535) in ranges:
        return protocol
    field = f"{protocol}.dst"
    single = [str(first) for first, last in ranges if first == last]
    parts = [f"{field} == {single[0]}" if len(single) == 1 else f"{field} == {{{', '.join(single)}}}"] if single else []
    parts += [f"{first} <= {field} <= {last}" for first, last in ranges if first < last]
    return parts[0] if len(parts) == 1 else f"({' || '.join(parts)})"


class Block(Protocol):
    """An `ipBlock`."""

    @property
    def cidr(self) -> str: ...
    @property
    def excluded(self) -> Sequence[str] | None: ...


def block_cidrs(blocks: Iterable[Block], version: int) -> tuple[str, ...]:
    """The addresses of all blocks as the fewest CIDRs. What is no CIDR selects nothing."""
    every = RangeSet()
    for block in blocks:
        span = address.span(block.cidr) if address.family(block.cidr) == version else None
        if span is None:
            continue
        rest = RangeSet([span[1:]])
        for text in block.excluded or ():
            taken = address.span(text) if address.family(text) == version else None
            if taken is not None:
                rest.discard_range(taken[1], taken[2])
        for low, high in rest.ranges():
            every.add_range(low, high)
    return tuple(cidr for low, high in every.ranges() for cidr in _cidrs(low, high, version))


def _cidrs(low: int, high: int, version: int) -> list[str]:
    if version == 4:
        return [str(net) for net in summarize_address_range(IPv4Address(low), IPv4Address(high))]
    return [str(net) for net in summarize_address_range(IPv6Address(low), IPv6Address(high))]


def remote_match(way: Way, version: int, sets: Iterable[str], cidrs: Sequence[str]) -> tuple[str, Row | None]:
    """A match of the other end's address, and the address set that it needs besides `sets`, if any."""
    field, row = f"ip{version}.{way.remote}", None
    if any(cidr.endswith("/0") for cidr in cidrs):
        return f"ip{version}", None
    if len(cidrs) > LONGEST_LIST:
        digest = hashlib.blake2s(",".join(cidrs).encode(), digest_size=12).hexdigest()
        row = address_set(f"cidrs{digest}", {"cidrs": f"v{version}"}, cidrs)
        cidrs = ()
    values = [*(f"${name}" for name in sets), *([f"${row.key}"] if row is not None else cidrs)]
    if not values:
        return "", None
    return f"{field} == {values[0]}" if len(values) == 1 else f"{field} == {{{', '.join(values)}}}", row

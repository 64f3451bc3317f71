"""Converts the ports and addresses of policy rules into the fewest OVN match terms.

An `except` list is subtracted from its block, which leaves plain CIDRs. OVN needs one flow per CIDR. A `!=` term would
need one flow per bit, and several such terms multiply.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address, summarize_address_range
from typing import Final, NamedTuple, Protocol

from ovnbridge.compile.rows import address_set
from ovnbridge.engine.items import Row
from ovnbridge.former import former_names
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.model import address

MAX_LIST_LENGTH: Final = 16
"""Maximum number of CIDRs in a match. A longer list becomes an address set."""


class Way(NamedTuple):
    """A traffic direction in OVN terms: the ACL direction, the field of the pod's port, and that of the peer's address.

    `options` makes egress ACLs apply after load balancing, so that every packet to a Service is matched by its
    backend's address.
    """

    direction: str
    port: str
    remote: str
    options: dict[str, str]


INGRESS: Final = Way("to-lport", "outport", "src", {})
EGRESS: Final = Way("from-lport", "inport", "dst", {"apply-after-lb": "true"})


def direction_name(way: Way) -> str:
    """Return the name of a direction in Kubernetes objects."""
    return "ingress" if way is INGRESS else "egress"


class Port(NamedTuple):
    """The ports `first` to `last` of a protocol, or all ports if `first` is 0."""

    protocol: str
    first: int = 0
    last: int = 0


def port_matches(ports: Iterable[Port]) -> list[str]:
    """Return one match per protocol that covers these ports."""
    wanted: dict[str, RangeSet] = {}
    for protocol, first, last in ports:
        wanted.setdefault(protocol.lower(), RangeSet()).add_range(first, last if first else 65535)
    return [_port_match(protocol, list(ranges.ranges())) for protocol, ranges in sorted(wanted.items())]


def _port_match(protocol: str, ranges: Sequence[tuple[int, int]]) -> str:
    if (0, 65535) in ranges or (1, 65535) in ranges:
        return protocol
    field = f"{protocol}.dst"
    single = [str(first) for first, last in ranges if first == last]
    parts = [_equals_any(field, single)] if single else []
    parts += [f"{first} <= {field} <= {last}" for first, last in ranges if first < last]
    return parts[0] if len(parts) == 1 else f"({' || '.join(parts)})"


def _equals_any(field: str, values: Sequence[str]) -> str:
    """Return the match for a field that has one of the values."""
    if len(values) == 1:
        return f"{field} == {values[0]}"
    return f"{field} == {{{', '.join(values)}}}"


class Block(Protocol):
    """An `ipBlock`."""

    @property
    def cidr(self) -> str: ...
    @property
    def excluded(self) -> Sequence[str] | None: ...


def block_cidrs(blocks: Iterable[Block], version: int) -> tuple[str, ...]:
    """Return the fewest CIDRs that cover the blocks in one address family. A malformed block selects nothing."""
    covered = RangeSet()
    for block in blocks:
        span = _span_in_family(block.cidr, version)
        if span is None:
            continue
        rest = RangeSet([span])
        for text in block.excluded or ():
            excluded = _span_in_family(text, version)
            if excluded is not None:
                rest.discard_range(*excluded)
        for low, high in rest.ranges():
            covered.add_range(low, high)
    return fewest_cidrs(covered, version)


def _span_in_family(cidr: str, version: int) -> tuple[int, int] | None:
    """Return the first and the last address of a CIDR, or None if it is malformed or of the other family."""
    span = address.span(cidr) if address.family(cidr) == version else None
    if span is None:
        return None
    _, first, last = span
    return first, last


def ranges_of(texts: Iterable[str], version: int) -> RangeSet:
    """Return the addresses of one family in a list of addresses, ranges and CIDRs."""
    spans = filter(None, map(address.span, texts))
    return RangeSet((low, high) for family, low, high in spans if family == version)


def fewest_cidrs(ranges: RangeSet, version: int) -> tuple[str, ...]:
    """Return the CIDRs that cover exactly these addresses."""
    return tuple(cidr for low, high in ranges.ranges() for cidr in cidrs_of_range(low, high, version))


def cidrs_of_range(low: int, high: int, version: int) -> list[str]:
    if version == 4:
        return [str(net) for net in summarize_address_range(IPv4Address(low), IPv4Address(high))]
    return [str(net) for net in summarize_address_range(IPv6Address(low), IPv6Address(high))]


def remote_match(way: Way, version: int, sets: Iterable[str], cidrs: Sequence[str]) -> tuple[str, Row | None]:
    """Return a match on the peer's address, and the address set that it needs for a long `cidrs` list, or None."""
    if any(cidr.endswith("/0") for cidr in cidrs):
        return f"ip{version}", None
    values = [f"${name}" for name in sets]
    row = None
    if len(cidrs) > MAX_LIST_LENGTH:
        digest = hashlib.blake2s(",".join(cidrs).encode(), digest_size=12).hexdigest()
        row = address_set(f"cidrs{digest}", {"cidrs": f"v{version}"}, cidrs)
        values.append(f"${row.key}")
    else:
        values += cidrs
    if not values:
        return "", None
    return _equals_any(f"ip{version}.{way.remote}", values), row


former_names(__name__, LONGEST_LIST="MAX_LIST_LENGTH")

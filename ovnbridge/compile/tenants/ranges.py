"""Parses the CIDRs of classes and tenants, and keeps them off the addresses that the cluster itself uses.

Nodes relay probes to the pods of custom VPCs, and those pods reach Services and external networks. A tenant's subnet
must therefore not have the address of a node, a Service, the default VPC or a physical network.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Final

from ovnbridge.compile.vpcs.cluster_ranges import overlapping
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.numbers import is_whole

MAX_PREFIX_LENGTH: Final = {4: 29, 6: 125}
"""By IP version. Such a subnet has a gateway and five pods."""


def parsed(text: str) -> address.Network | str:
    """Return the network of a subnet's CIDR, or an error message."""
    network = parsed_route(text)
    if not isinstance(network, str) and network.prefixlen > MAX_PREFIX_LENGTH[network.version]:
        return f"{text} is too small: use a prefix length of at most {MAX_PREFIX_LENGTH[network.version]}"
    return network


def parsed_route(text: str) -> address.Network | str:
    """Return the network of a CIDR of any size, or an error message."""
    if not is_whole(text.partition("/")[2]) or address.family(text) is None:
        return f"{text!r} is not a CIDR: write an address and a prefix length, such as 192.168.5.0/24"
    network = address.network(text)
    if ipaddress.ip_interface(text).ip != network.network_address:
        return f"{text} has host bits: write {network}"
    return network


def first_overlap(cidr: str, others: Iterable[str]) -> str:
    """Return the first of some CIDRs that overlaps another, or ""."""
    return next((other for other in others if address.overlaps(cidr, other)), "")


def is_inside(inner: address.Network, outer: address.Network) -> bool:
    """Return whether a network is a part of another, or equal to it."""
    return inner.version == outer.version and inner.prefixlen >= outer.prefixlen and inner.overlaps(outer)


@memoised
def reserved_overlap(reader: Reader, network: address.Network) -> str:
    """Describe the first range of the cluster that a network overlaps, or return ""."""
    return next(map(str, reader.query(overlapping, str(network))), "")


def pool_overlap(reader: Reader, pool: address.Network) -> str:
    """Return `reserved_overlap` for a pool. The allocator skips the ranges that others may add at any time."""
    ranges = reader.query(overlapping, str(pool))
    return next((str(used) for used in ranges if not used.is_skipped_in_pools), "")


former_names(__name__, UNDERLAY_SUBNETS="ovnbridge.compile.vpcs.cluster_ranges:UNDERLAY_SUBNETS")

"""Describes how the connection of another VPC's pod looks to the server."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CHECKED_TTL

UNIT: Final = "policies-for-other-vpcs"
"""The unit of `access/client_policies` that yields the ACLs for such connections."""


@memoised
def sources(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the CIDRs of the sources that nodes use in a VPC, which is "" for the default one."""
    if vpc:
        return tuple(link.forwarded for link in reader.query(cluster_access.routed_links, vpc))
    join = reader.query(subnet_view, options(reader).node_switch) if cluster_access.any_asks(reader) else None
    return address.prefixes(join.cidr_block) if join is not None else ()


def matches(reader: Reader, vpc: str) -> Iterator[str]:
    """Yield a match for the checked connections of each family. They have passed one router."""
    for source in reader.query(sources, vpc):
        yield f"ip{address.family(source)}.src == {source} && ip.ttl == {CHECKED_TTL - 1}"

"""Computes the closed addresses: the cluster's ranges, without what is published to the outside."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.compile.nodes.node import node_addresses, reported_addresses
from ovnbridge.compile.options import service_cidrs
from ovnbridge.compile.policies.matches import fewest_cidrs, ranges_of
from ovnbridge.compile.vpcs.closed_vpcs import granted_cidrs, own_cidrs
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.vpcs.cluster_dns import cache_addresses
from ovnbridge.compile.vpcs.cluster_ranges import Use, also_closed, cluster_ranges, overlapping
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.service import balancer_addresses

_PUBLISHED: Final = "published-addresses"
_HOSTS: Final = (Use.NODE, Use.API_SERVER)
"""These stay closed even if a Service has their address, as with the load balancer of k3s."""
_NOT_CLOSED: Final = (Use.SPECIAL, Use.POOL, Use.SERVICES, Use.LINK)
"""Multicast stays in the VPC, and a pool is for publishing. The last two always go to the link."""


@memoised
def of_all_vpcs(reader: Reader, version: int) -> tuple[str, ...]:
    """Return the closed CIDRs of one family."""
    closed = _having(reader, set(Use).difference(_NOT_CLOSED), version) | ranges_of(also_closed(reader), version)
    hosts = _having(reader, _HOSTS, version) | ranges_of(reader.query(of_hosts), version)
    published = ranges_of(reader.by(_PUBLISHED, ""), version) - hosts
    caches = ranges_of(reader.query(cache_addresses), version)
    return fewest_cidrs(closed - published - caches - _having(reader, (Use.SERVICES, Use.LINK), version), version)


@memoised
def differs(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC needs closed addresses of its own."""
    if reader.query(granted_cidrs, vpc) or not reader.query(has_access, vpc):
        return True
    own = ",".join(reader.query(own_cidrs, vpc))
    return bool(reader.query(overlapping, own) or also_closed(reader, own))


@memoised
def of_vpc(reader: Reader, vpc: str, version: int) -> tuple[str, ...]:
    """Return the closed CIDRs of such a VPC."""
    closed = reader.query(of_all_vpcs, version)
    if not reader.query(has_access, vpc):
        closed += (*reader.query(service_cidrs), *reader.query(cache_addresses))
    opened = (*reader.query(own_cidrs, vpc), *reader.query(granted_cidrs, vpc))
    return fewest_cidrs(ranges_of(closed, version) - ranges_of(opened, version), version)


@memoised
def of_hosts(reader: Reader) -> frozenset[str]:
    """Return each address at which a node's own processes answer."""
    reported = (address.shortest(text.partition("/")[0]) for text in reported_addresses(reader))
    return reader.query(node_addresses).union(reported)


def of_nodes(reader: Reader, version: int) -> tuple[str, ...]:
    """Return the nodes' addresses as CIDRs."""
    return fewest_cidrs(_having(reader, (Use.NODE,), version), version)


def _having(reader: Reader, uses: Iterable[Use], version: int) -> RangeSet:
    return ranges_of((str(entry.network) for entry in reader.query(cluster_ranges) if entry.use in uses), version)


def _entries(hosts: Iterable[str]) -> Iterator[tuple[str, str]]:
    return (("", host) for host in hosts if host)


def _of_eip(eip: OvnEip) -> Iterator[tuple[str, str]]:
    """The other types are the addresses of a router's port and of a node's."""
    return _entries((eip.status.v4_ip, eip.status.v6_ip) if eip.spec.type in ("", "nat") else ())


INDEXES: Final = (
    Catalogue(_PUBLISHED, "Service", lambda service: _entries(balancer_addresses(service))),
    Catalogue(_PUBLISHED, "OvnEip", _of_eip),
    Catalogue(_PUBLISHED, "IptablesEIP", lambda eip: _entries((eip.status.ip,))),
)

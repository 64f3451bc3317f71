"""Lists the addresses that the cluster itself uses. Every check of the controller reads this one list.

A tenant's subnet and endpoints keep off them, the allocator skips them, and a closed VPC does not reach them.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from enum import Enum
from ipaddress import IPv4Network, IPv6Network, collapse_addresses
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.nodes.node import node_addresses, reported_addresses
from ovnbridge.compile.options import options, options_of, service_cidrs
from ovnbridge.compile.subnets.conflicts import tenant_overlap
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.compile.vpcs.submariner import remote_cidrs
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.cluster_access import METADATA_RANGES
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.model.names import is_ovn
from ovnbridge.model.service import API_SERVICE

UNDERLAY_SUBNETS: Final = filtered_index("subnets-on-vlans", "Subnet", lambda subnet: subnet.spec.vlan)


class Use(Enum):
    """What has a range. The value is its description, which a tenant may read."""

    SPECIAL = "the special range {}"
    METADATA = "the metadata services at {}"
    SERVICES = "the Service CIDR {}"
    NODE = "the address of a node"
    API_SERVER = "the address of the API server"
    SUBNET = "the cluster's subnet {}"
    POOL = "the cluster's address pool {}"
    LINK = "the link to the nodes, {}"
    HOST_NETWORK = "the nodes' network {}"
    REMOTE = "{} of a connected cluster"


class Range(NamedTuple):
    """One entry of the list."""

    network: address.Network
    use: Use

    @property
    def is_skipped_in_pools(self) -> bool:
        """Whether a class's pool may contain the range. Others, or a release, can add such a one at any time."""
        return self.use in (Use.REMOTE, Use.HOST_NETWORK, Use.METADATA)

    def __str__(self) -> str:
        return str(self.use.value.format(self.network))


@memoised
def cluster_ranges(reader: Reader) -> tuple[Range, ...]:
    """Return the list."""
    entries = ((text, use) for text, use in _entries(reader) if address.family(text))
    return tuple(dict.fromkeys(Range(address.network(text), use) for text, use in entries))


@memoised
def overlapping(reader: Reader, cidr_block: str) -> tuple[Range, ...]:
    """Return the ranges that an address, a CIDR or a list of them overlaps."""
    ranges = reader.query(cluster_ranges)
    found: list[Range] = []
    for network in map(address.network, address.prefixes(cidr_block)):
        positions: list[int] = []
        for (version, size), starts in reader.query(_by_size).items():
            if version == network.version:
                first = bisect_left(starts, (int(network.network_address) - size + 1,))
                end = bisect_left(starts, (int(network.broadcast_address) + 1,))
                positions += (position for _, position in starts[first:end])
        found += (ranges[position] for position in sorted(positions))
    return tuple(found)


@memoised
def closed_to_links(reader: Reader) -> tuple[str, ...]:
    """Return the list for the nodes, as few CIDRs. They close the other uses by rules of their own."""
    uses = (Use.NODE, Use.API_SERVER, Use.SUBNET, Use.HOST_NETWORK, Use.REMOTE)
    networks = [entry.network for entry in reader.query(cluster_ranges) if entry.use in uses]
    ipv4 = collapse_addresses(network for network in networks if isinstance(network, IPv4Network))
    ipv6 = collapse_addresses(network for network in networks if isinstance(network, IPv6Network))
    return (*map(str, ipv4), *map(str, ipv6))


def also_closed(reader: Reader, cidr_block: str = "") -> list[str]:
    """Return the CIDRs of `--closed-cidrs`, or those that overlap a list. A tenant's own subnets may lie in them."""
    closed = address.prefixes(",".join(options_of(reader, AccessOptions).closed_cidrs))
    return [cidr for cidr in closed if not cidr_block or address.overlaps(cidr, cidr_block)]


@memoised
def _by_size(reader: Reader) -> dict[tuple[int, int], list[tuple[int, int]]]:
    """Return, by family and size, the first address and the position of each range, in order."""
    starts: dict[tuple[int, int], list[tuple[int, int]]] = {}
    for position, (network, _) in enumerate(reader.query(cluster_ranges)):
        starts.setdefault((network.version, network.num_addresses), []).append((int(network.network_address), position))
    return {kind: sorted(of_kind) for kind, of_kind in starts.items()}


def _entries(reader: Reader) -> Iterator[tuple[str, Use]]:
    yield from ((str(special), Use.SPECIAL) for special in address.SPECIAL)
    yield from ((cidr, Use.SERVICES) for cidr in reader.query(service_cidrs))
    yield from ((host, Use.NODE) for host in sorted(reader.query(node_addresses)))
    yield from ((host, Use.API_SERVER) for host in _api_servers(reader))
    yield from _subnets(reader)
    yield from ((cidr, Use.LINK) for cidr in options_of(reader, AccessOptions).vpc_link_cidr)
    yield from ((cidr, Use.METADATA) for cidr in METADATA_RANGES)
    yield from ((text, Use.HOST_NETWORK) for text in reported_addresses(reader))
    yield from ((cidr, Use.REMOTE) for cidr in remote_cidrs(reader))


def _api_servers(reader: Reader) -> Iterator[str]:
    yield options(reader).kubernetes_service_host
    for key in reader.by(SLICES_BY_SERVICE, API_SERVICE):
        endpoint_slice = reader.get(EndpointSlice, key)
        if endpoint_slice is not None:
            for endpoint in endpoint_slice.endpoints or ():
                yield from endpoint.addresses


def routed_subnets(reader: Reader) -> list[str]:
    """Return the Subnets of the default VPC, and all underlays."""
    of_default_vpc = (*reader.by("subnet-vpc", options(reader).cluster_router), *reader.by("subnet-vpc", ""))
    return sorted({*of_default_vpc, *reader.by(UNDERLAY_SUBNETS.name, "")})


def _subnets(reader: Reader) -> Iterator[tuple[str, Use]]:
    """An invalid Subnet counts, because it may have pods."""
    for name in routed_subnets(reader):
        subnet = reader.query(described, name)
        if subnet is not None and not reader.query(tenant_overlap, name):
            use = Use.SUBNET if is_ovn(subnet.spec.provider) else Use.POOL
            yield from ((cidr, use) for cidr in address.split(subnet.spec.cidr_block))

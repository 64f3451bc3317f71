"""Declares the sets and maps of cluster access, and fills those that describe the cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.access_messages import PUBLIC_ADDRESSES
from ovnbridge.model.address import prefixes
from ovnbridge.model.cluster_access import METADATA_RANGES
from ovnbridge.node.compile import service_chains
from ovnbridge.node.compile.access import aliases, marks, records
from ovnbridge.node.compile.cluster_ranges import cluster_ranges
from ovnbridge.node.compile.families import BOTH, PerFamily, family_of
from ovnbridge.node.compile.host_port_rights import own_addresses
from ovnbridge.node.compile.options import message
from ovnbridge.node.compile.rows import EVERYTHING, PORT, member, nft_map, nft_set
from ovnbridge.node.compile.subnets import interval_sets

SERVICE_CIDRS: Final = PerFamily("access-service-cidrs")
"""With the addresses of the node-local DNS cache."""
ALIAS_RANGES: Final = PerFamily("access-alias-ranges")
PLATFORM_RANGES: Final = PerFamily("access-platform-ranges")
"""The networks that a platform reaches."""
CLOSED: Final = PerFamily("access-closed")
"""What `natOutgoing` does not open: the cluster's own ranges, and addresses that mean something only to a node."""
PUBLIC: Final = PerFamily("access-public")
"""The tenants' public addresses, which are exceptions from that."""
NODES: Final = PerFamily("access-nodes")
THIS_NODE: Final = PerFamily("access-this-node")
API_SERVERS: Final = PerFamily("access-api-servers")
DEFAULT_VPC: Final = PerFamily("subnets")
NODE_PORTS: Final = PerFamily(f"{marks.MAPS}node-ports")
REFUSED_NODE_PORTS: Final = PerFamily(f"{marks.MAPS}refused-ports")
_LOOPBACK: Final = ("127.0.0.0/8", "::1")
_UNROUTABLE: Final = ("0.0.0.0/8", "127.0.0.0/8", "::/127", "fe80::/10")


def address_sets(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the sets that describe the cluster."""
    facts = reader.query(records.facts)
    if facts is None:
        return
    ranges = reader.query(cluster_ranges)
    published = reader.query(records.published_ranges)
    yield from interval_sets(SERVICE_CIDRS, (*ranges.services, *facts.dns_caches))
    yield from interval_sets(ALIAS_RANGES, map(aliases.alias_range, ranges.services))
    yield from interval_sets(NODES, ranges.nodes)
    yield from interval_sets(THIS_NODE, [*_LOOPBACK, *reader.query(own_addresses)])
    yield from interval_sets(API_SERVERS, ranges.api_servers)
    yield from interval_sets(CLOSED, [*_UNROUTABLE, *METADATA_RANGES, *facts.closed_cidrs, *ranges.all(), *published])


def public_addresses(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the members of `PUBLIC`."""
    for cidr in prefixes(message(reader, PUBLIC_ADDRESSES)):
        yield member(PUBLIC.name(family_of(cidr)), cidr.partition("/")[0])


def closed_sets(_reader: Reader, _: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the fallback of `address_sets`. If the kernel lacks the sets, as after a reboot, all is closed."""
    for name in (SERVICE_CIDRS, ALIAS_RANGES, NODES, THIS_NODE, API_SERVERS, CLOSED):
        for row, everything in zip(interval_sets(name, ()), EVERYTHING.values()):
            assert isinstance(row, Row)
            elements = frozenset([everything] if name == CLOSED else ())
            yield replace(row, columns={**row.columns, "elements": elements}, members=(), initial=("elements",))
    yield from last


def filled_by_others() -> Iterator[Item]:
    """Yield the sets and maps that the units of links, Services and pods fill."""
    yield nft_map(marks.ZONES, "typeof iifname : verdict;")
    yield nft_map(marks.SOURCES, "typeof iifname : verdict;")
    yield from (nft_map(name, "typeof ct zone : verdict;") for name in (marks.CLIENTS, marks.WITHOUT_EGRESS))
    yield nft_map(marks.WAYS, "typeof ct mark : verdict;")
    yield nft_set(marks.RETURNING_LINKS, "typeof oifname;")
    yield from interval_sets(PLATFORM_RANGES, ())
    for name in (marks.OWN_NODE_PORTS, marks.OWN_LOCAL_PORTS, marks.OWN_HEALTH_PORTS):
        yield nft_set(name, f"typeof ct zone . {PORT};")
    yield from service_chains.maps(marks.MAPS)
    for family in BOTH:
        yield nft_set(PUBLIC.name(family), f"typeof {family.daddr};")
        for pair in (
            marks.ALIASES,
            marks.PROBES,
            marks.ADDRESSED_HOST_PORTS,
            marks.ENDPOINTS,
            marks.FORMER_ENDPOINTS,
            marks.RESTRICTED,
            marks.ENDPOINTS_IN_VPCS,
            marks.DNS_CACHES,
        ):
            yield nft_map(pair.name(family), f"typeof {family.daddr} . {PORT} : verdict;")
        for pair in (marks.PLATFORM_TARGETS, marks.PLATFORM_PODS, marks.PLATFORM_NODES):
            yield nft_map(pair.name(family), f"typeof {family.daddr} : verdict;")
        yield nft_map(marks.HOST_PORTS.name(family), f"typeof {PORT} : verdict;")
        for pair in (marks.SHARED, marks.TO_HOSTS, marks.OPEN, marks.CLUSTER_IPS, marks.OUTER_ADDRESSES):
            yield nft_set(pair.name(family), f"typeof {family.daddr};")
        for pair in (marks.BALANCERS, marks.OUT_OF_RANGE):
            yield nft_set(pair.name(family), f"typeof {family.daddr} . {PORT};")
        for pair in (marks.OWN, marks.LEFT_TO_OVN):
            yield nft_set(pair.name(family), f"typeof ct zone . {family.daddr};")
        yield nft_set(marks.GRANTED.name(family), f"typeof ct zone . {family.saddr} . {family.daddr};")

"""Counts what passes each link, and limits the connections that a VPC opens through it.

A counter's name is `usage.LINK.EXIT.WHAT`, and `node/networks/usage.py` reads it. The exit follows from who opened the
connection, and to what. The chains that count come last, so a packet that the node drops is not counted. The refused
connections are the difference between `attempts`, ahead of all checks, and `admitted`, after them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.network_limits import SNAT_PORTS
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import networks, stops
from ovnbridge.node.compile.access import links, marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.access.sets import SERVICE_CIDRS
from ovnbridge.node.compile.families import BOTH
from ovnbridge.node.compile.guards import SYN
from ovnbridge.node.compile.rows import chain, counter, entry, nft_map, optional_chain

PREFIX: Final = "usage"
NODE: Final = "node"
"""The exit of a VPC's connections to the outside, which get the node's address."""
CLUSTER: Final = "cluster"
"""The exit of its connections to cluster IPs of other VPCs."""
INBOUND: Final = "inbound"
"""The exit of connections that others open through the node: node ports, LoadBalancers and the platform."""
EGRESS: Final = "egress"
INGRESS: Final = "ingress"
ATTEMPTS: Final = "attempts"
ADMITTED: Final = "admitted"
OVER_LIMIT: Final = "over-limit"

_ALL_COUNTERS: Final = (EGRESS, INGRESS, ATTEMPTS, ADMITTED)
_OPENING: Final = "usage-opening"
_CLIENTS: Final = "usage-clients"
_SERVERS: Final = "usage-servers"
_PRIVILEGED_PORTS: Final = 424
"""SNAT maps a source port from 512 to 1023 to one of this many, and a lower one to one of 511."""


def counter_name(way: Way, exit_name: str, what: str) -> str:
    """Return the name of one of a link's counters."""
    return f"{PREFIX}.{way.interface}.{exit_name}.{what}"


@memoised
def link_limit(reader: Reader, vpc: str) -> tuple[int, str]:
    """Return the most connections that a VPC may have open through its link, or 0, and that limit's name."""
    network = reader.query(networks.network, vpc)
    if network is None or network.limits is None:
        return 0, ""
    entries = network.limits.entries(networks.table_size(reader))
    limits = ((network.limits.source_ports, "sourcePorts"), (entries, "connections"))
    return min((limit for limit in limits if limit[0]), default=(0, ""))


def rows(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the chains and counters of all links. A node without links has none."""
    ways = links.ways(reader)
    if not ways:
        return
    yield from (nft_map(name, "typeof ct zone : verdict;") for name in (_OPENING, _CLIENTS))
    yield nft_map(_SERVERS, "typeof ct mark : verdict;")
    yield chain("usage-first", [f"ct state new ct zone vmap @{_OPENING}"], hook="filter prerouting -160")
    last = [f"ct zone vmap @{_CLIENTS}", f"ct mark & {marks.ROUTE_BITS:#x} vmap @{_SERVERS}"]
    yield chain("usage-leaving", last, hook="filter postrouting 200")
    yield chain("usage-arriving", last, hook="filter input 200")
    for vpc, way in ways.items():
        yield from reader.query(_of_link, vpc, way)


@memoised
def _of_link(reader: Reader, vpc: str, way: Way) -> tuple[Item, ...]:
    return (*_opening(reader, vpc, way), *_passing(way))


def _opening(reader: Reader, vpc: str, way: Way) -> Iterator[Item]:
    name = f"{PREFIX}.{way.interface}"
    to_cluster, to_outside = (counter_name(way, exit_name, ATTEMPTS) for exit_name in (CLUSTER, NODE))
    yield from map(counter, (to_cluster, to_outside))
    # The limits have a chain of their own, because a rule forgets its connections when its chain is written.
    then = f"goto {name}.limits"
    rules = [f"{family.daddr} {SERVICE_CIDRS.of(family)} counter name {to_cluster} {then}" for family in BOTH]
    yield optional_chain(f"{name}.opening", [*rules, f"counter name {to_outside} {then}"])
    yield entry(_OPENING, str(way.zone), f"goto {name}.opening")
    over_limit = counter_name(way, NODE, OVER_LIMIT)
    yield counter(over_limit)
    yield optional_chain(
        f"{name}.limits",
        (stops.drop(Reason.LIMIT, f"{match} counter name {over_limit}") for match in _excess(reader, vpc)),
    )


def _excess(reader: Reader, vpc: str) -> Iterator[str]:
    """Yield the matches of a new connection that is beyond a limit."""
    network = reader.query(networks.network, vpc)
    if network is not None and network.limits is not None and network.limits.source_ports:
        privileged = max(network.limits.source_ports * _PRIVILEGED_PORTS // SNAT_PORTS, 1)
        yield f"meta l4proto {{ tcp, udp, sctp }} th sport < 1024 ct count over {privileged}"
    if most := reader.query(link_limit, vpc)[0]:
        yield f"ct count over {most}"


def _passing(way: Way) -> Iterator[Item]:
    name = f"{PREFIX}.{way.interface}"
    to_cluster = [f"{family.dialled} {SERVICE_CIDRS.of(family)} goto {name}.{CLUSTER}" for family in BOTH]
    yield optional_chain(f"{name}.client", [*to_cluster, f"goto {name}.{NODE}"])
    yield entry(_CLIENTS, str(way.zone), f"jump {name}.client")
    for exit_name in (CLUSTER, NODE):
        egress, ingress, admitted = (counter_name(way, exit_name, what) for what in (EGRESS, INGRESS, ADMITTED))
        yield from map(counter, (egress, ingress, admitted))
        rules = [f"ct direction reply counter name {ingress} return", f"counter name {egress}"]
        yield optional_chain(f"{name}.{exit_name}", [*rules, f"ct state new counter name {admitted}"])
    yield from _inbound(way)


def _inbound(way: Way) -> Iterator[Item]:
    """OVN or the pod refuses these connections, so only the answer to a SYN shows that one was admitted."""
    name = f"{PREFIX}.{way.interface}"
    egress, ingress, attempts, admitted = (counter_name(way, INBOUND, what) for what in _ALL_COUNTERS)
    yield from map(counter, (egress, ingress, attempts, admitted))
    rules = (
        f"{SYN} ct direction original counter name {attempts}",
        f"tcp flags & (syn | ack) == syn | ack ct direction reply counter name {admitted}",
        f"ct direction reply counter name {egress} return",
        f"counter name {ingress}",
    )
    yield optional_chain(f"{name}.{INBOUND}", rules)
    yield entry(_SERVERS, str(way.mark), f"goto {name}.{INBOUND}")

"""Admits only nodes and granted clients to the ports of OVN's databases.

The database's node checks the source. That is not enough, because a node that forwards a connection may give it its own
address. So each node also checks what it forwards to another node, after DNAT and before SNAT.

The controller publishes the addresses of the nodes, and of the pods with a grant (`compile/database_clients.py`). The
agent itself reads the grant for hosts outside, so that an administrator can admit a controller that is locked out.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import host_family, prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import DATABASE_CLIENTS, DATABASE_HOSTS, NODE_ADDRESSES
from ovnbridge.model.kernel import Guard
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import guards, stops
from ovnbridge.node.compile.families import BOTH, PerFamily
from ovnbridge.node.compile.options import OPTIONS, host_addresses, join_subnet, message, this_node
from ovnbridge.node.compile.outgoing import other_nodes
from ovnbridge.node.compile.rows import chain, element, member, nft_set
from ovnbridge.node.compile.subnets import interval_sets
from ovnbridge.node.names import NODE_INTERFACE

_PORTS: Final = "tcp dport { 6641-6648, 16642 }"
"""The client and Raft ports of OVN and OVN-IC, and the SB port for nodes with certificates (`ovn/databases.py`)."""
_CLIENT_PORTS: Final = "tcp dport { 6641, 6642 }"
_PODS: Final = PerFamily("database-clients")
_NODES: Final = PerFamily("database-nodes")
_HOSTS: Final = PerFamily("database-hosts")
_AFTER_IPVS: Final = "filter input 110"


@memoised
def _listed(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the addresses in a message."""
    return tuple(filter(host_family, message(reader, name).split(",")))


@memoised
def _granted_hosts(reader: Reader) -> tuple[str, ...]:
    join = reader.get(Subnet, join_subnet(this_node(reader)))
    return prefixes(join.metadata.annotation(DATABASE_HOSTS)) if join is not None else ()


def _databases(reader: Reader, _: str) -> Iterator[Item]:
    nodes = reader.query(_listed, NODE_ADDRESSES)
    pods = reader.query(_listed, DATABASE_CLIENTS)
    yield from interval_sets(_NODES, [*nodes, *other_nodes(reader)])
    yield from interval_sets(_HOSTS, reader.query(_granted_hosts))
    if pods:
        yield from (nft_set(_PODS.name(family), f"typeof {family.saddr};") for family in BOTH)
        yield from (member(_PODS.holding(address), element(address)) for address in pods)
    all_nodes = [*nodes, *other_nodes(reader), *host_addresses(reader)]
    only_nodes = list(_guards(all_nodes, knows_nodes=bool(nodes)))
    yield guards.guarding(chain("databases-here", [f"{_PORTS} goto databases-check"], hook=_AFTER_IPVS), *only_nodes)
    to_nodes = [f"{family.daddr} {_NODES.of(family)} goto databases-check" for family in BOTH]
    yield chain("databases-to-nodes", to_nodes)
    forwarded = chain("databases-forwarded", [f"{_PORTS} goto databases-to-nodes"], hook="filter postrouting -150")
    yield guards.guarding(forwarded, *only_nodes)
    yield chain("databases-check", _rules(has_pods=bool(pods), knows_nodes=bool(nodes)))


def _guards(nodes: list[str], *, knows_nodes: bool) -> Iterator[Guard]:
    """Yield guards that admit only nodes, whose ovn-controller must keep its connection."""
    opening = f"{_PORTS} {guards.SYN}"
    strangers = list(guards.not_addressed("saddr", nodes)) if knows_nodes else []
    for source in (f'iifname "{NODE_INTERFACE}"', *strangers):
        yield Guard("databases", "input", guards.FIRST, f'iifname != "lo" {opening} {source}')
    for to_node in guards.addressed("daddr", nodes):
        yield Guard("databases", "forward", guards.FIRST, f"{opening} {to_node}")


def _rules(*, has_pods: bool, knows_nodes: bool) -> Iterator[str]:
    # The answer to a client whose source port has one of these numbers.
    yield "ct direction reply accept"
    if has_pods:
        yield from (f"{_CLIENT_PORTS} {family.saddr} {_PODS.of(family)} accept" for family in BOTH)
    # Any other pod, whichever source it claims.
    yield stops.drop(Reason.DATABASES_PODS, f'iifname "{NODE_INTERFACE}"')
    # A controller up to 0.4.0 lists no nodes, and a new node has no tunnel before it has reached SB.
    if not knows_nodes:
        return
    yield "fib saddr type local accept"
    for family in BOTH:
        yield f"{family.saddr} {_NODES.of(family)} accept"
        yield f"{family.saddr} {_HOSTS.of(family)} accept"
    yield stops.drop(Reason.DATABASES_HOSTS)


FEATURE = Feature(name="databases", units=(Unit("databases", OPTIONS, _databases),))

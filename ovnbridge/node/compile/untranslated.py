"""Decides which TCP packets of a `natOutgoing` subnet may leave with the pod's address.

A node can get a pod's packet of a connection that it does not track. That has two causes:

- An outside host has a route to the pod, and its requests enter through another node. The replies must stay unchanged.
- The connection has lost its path: its Service was deleted, its gateway node changed, or its machine migrated. The
  packet must not show the pod's address. It is translated, so that the peer resets the connection. If conntrack finds
  it invalid, NAT does not see it, and it is dropped.

The chain `ROUTED_REPLIES` accepts the first kind. Its invariant: a host gets a pod's address only from a port on which
it has itself connected to that address. The pod's SYN-ACK shows that, and the node remembers pod, port and client.
A SYN-ACK shows nothing if another node may have redirected the request, as for a `hostPort`. The chain accepts none
from such a server, and `outgoing` masquerades the routed connections to it.

After a migration or a fail-over, the new node has seen no SYN-ACK. So that routed connections survive that, the chain
also accepts each packet from a low port to an ephemeral one, which are the ports of a server's reply.

Any pod can fill the set of clients. So that it cannot stop the connections of others, the node then remembers only
the pod, and accepts all its packets.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.node import plan
from ovnbridge.node.compile.local_endpoints import ELSEWHERE
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.outgoing import (
    HOST_PORTS,
    PODS_HERE,
    ROUTED_REPLIES,
    exception_chain,
    exception_rules,
    remote_cidrs,
)
from ovnbridge.node.compile.rows import chain, element, entry, nft_map, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, interval_sets, ranges_of
from ovnbridge.node.names import NODE_INTERFACE

_FIRST_EPHEMERAL_PORT: Final = 32768
"""Linux begins here, and other systems at 49152 (RFC 6335)."""
_CLIENTS: Final = "routed-clients"
_MAX_CLIENTS: Final = 16384
"""The agent reads all elements whenever it compares its table."""
_SERVERS: Final = "routed-servers"
_REMEMBERED: Final = "flags dynamic,timeout; timeout 5d;"
"""The timeout is that of conntrack for an established connection."""
_CLUSTER_IPS: Final = "cluster-ips"
_EXCEPTIONS: Final = "invalid-exceptions"


def _chains(reader: Reader, _: str) -> Iterator[Item]:
    if not options(reader).primary:
        return
    yield from interval_sets(_CLUSTER_IPS, prefixes(",".join(options(reader).service_cidrs)))
    for ending, word in FAMILIES:
        yield nft_set(f"{_CLIENTS}{ending}", f"typeof {_client(word)}; size {_MAX_CLIENTS}; {_REMEMBERED}")
        yield nft_set(f"{_SERVERS}{ending}", f"typeof {word} saddr; {_REMEMBERED}")
        yield nft_map(f"{_EXCEPTIONS}{ending}", f"typeof {word} saddr : verdict; flags interval;")
    yield chain(ROUTED_REPLIES, _routed_replies())
    yield chain("invalid", _invalid(has_remote=bool(reader.query(remote_cidrs))), hook="filter postrouting -150")


def _own_errors(reader: Reader, _: str) -> Iterator[Item]:
    """Give the node's address to the ICMPv6 errors that it sends through the physical network.

    Linux takes an error's source from the interface on which the packet arrived. A pod of a U2O subnet sends through
    `ovn0`, and gets the error through its physical gateway. No NAT rule sees such an error.
    """
    node = this_node(reader)
    port = plan.node_port(node) if node is not None and options(reader).primary else None
    if node is None or port is None:
        return
    join = next((text.partition("/")[0] for text in port.addresses if ":" in text), "")
    if join and (own := plan.internal_ips(node).get(6)):
        errors = "icmpv6 type { destination-unreachable, packet-too-big, time-exceeded }"
        rule = f'ip6 saddr {join} oifname != "{NODE_INTERFACE}" {errors} ip6 saddr set {own}'
        yield chain("own-errors", [rule], hook="filter output 200")


def _routed_replies() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f'{word} daddr @{_CLUSTER_IPS}{ending} return comment "no client has a cluster IP"'
        endpoint = f"{word} saddr != @{PODS_HERE}{ending} {word} saddr . meta l4proto . th sport @{ELSEWHERE}{ending}"
        yield f'{endpoint} return comment "only the node of the endpoint can undo its DNAT"'
        yield f'{word} saddr @{HOST_PORTS}{ending} return comment "the same for a hostPort"'
    yield f"tcp sport < {_FIRST_EPHEMERAL_PORT} tcp dport >= {_FIRST_EPHEMERAL_PORT} accept"
    for name, key in _memories():
        # `update` fails if the set is full.
        yield f"tcp flags & (syn | ack) == syn | ack update @{name} {{ {key} }} accept"
        yield f"{key} @{name} accept"


def _client(word: str) -> str:
    return f"{word} saddr . tcp sport . {word} daddr"


def _memories() -> Iterator[tuple[str, str]]:
    """Yield the name and the key of each set that remembers routed connections, with the exact ones first."""
    yield from ((f"{_CLIENTS}{ending}", _client(word)) for ending, word in FAMILIES)
    yield from ((f"{_SERVERS}{ending}", f"{word} saddr") for ending, word in FAMILIES)


def _invalid(*, has_remote: bool) -> Iterator[str]:
    yield "ct state established,related,untracked return"
    for name, key in _memories():
        # Conntrack sees one direction of a routed connection, so it stays new and expires after five idle minutes.
        yield f"tcp flags & syn == 0x0 {key} @{name} update @{name} {{ {key} }}"
    yield "ct state != invalid return"
    yield "meta l4proto != tcp return"
    inside = ("subnets", "nodes", "remote") if has_remote else ("subnets", "nodes")
    for ending, word in FAMILIES:
        yield f"{word} saddr != @translated{ending} return"
        yield from (f"{word} daddr @{name}{ending} return" for name in inside)
    yield f"jump {ROUTED_REPLIES}"
    yield from (f"{word} saddr vmap @{_EXCEPTIONS}{ending}" for ending, word in FAMILIES)
    yield "drop"


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Let the invalid packets pass that a subnet's `natOutgoingPolicyRules` forward. Replies may use another node."""
    subnet = reader.get(Subnet, name)
    translated = [subnet_range for subnet_range in reader.query(ranges_of, name) if subnet_range.translated]
    if subnet is None or not translated or not options(reader).primary:
        return
    if rules := exception_rules(subnet, translate="drop"):
        exceptions = f"invalid-{exception_chain(name)}"
        yield chain(exceptions, rules)
        for subnet_range in translated:
            yield entry(f"{_EXCEPTIONS}{subnet_range.family}", element(subnet_range.cidr), f"jump {exceptions}")


FEATURE: Final = Feature(
    name="untranslated",
    units=(
        Unit("untranslated", OPTIONS, _chains),
        Unit("own-errors", OPTIONS, _own_errors),
        Unit("subnet-untranslated", "Subnet", _subnet),
    ),
)

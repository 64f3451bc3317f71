"""Decides which TCP packets of a `natOutgoing` subnet may leave with the pod's address.

A node can get a pod's packet of a connection that it does not track. That has two causes:

- An outside host has a route to the pod, and its requests enter through another node. The replies must stay unchanged.
- The connection has lost its path: its Service was deleted, its gateway node changed, or its machine migrated. The
  packet must not show the pod's address. It is translated, so that the peer resets the connection. If conntrack finds
  it invalid, NAT does not see it, and it is dropped.

The chain `ROUTED_REPLIES` accepts the first kind. It takes a packet from an ephemeral port for the second, unless this
node has seen the pod accept a routed connection on such a port. Routed connections to lower ports need no state here,
so they survive a move to another node.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.node.compile.local_endpoints import ELSEWHERE
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.outgoing import PODS_HERE, ROUTED_REPLIES, exception_chain, exception_rules, remote_cidrs
from ovnbridge.node.compile.rows import chain, element, entry, nft_map, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, interval_sets, prefixes, ranges_of

_FIRST_EPHEMERAL_PORT: Final = 32768
"""Linux begins here, and other systems at 49152 (RFC 6335)."""
_HIGH_SERVERS: Final = "high-port-servers"
_CLUSTER_IPS: Final = "cluster-ips"
_EXCEPTIONS: Final = "invalid-exceptions"


def _chains(reader: Reader, _: str) -> Iterator[Item]:
    if not options(reader).primary:
        return
    yield from interval_sets(_CLUSTER_IPS, prefixes(",".join(options(reader).service_cidrs)))
    for ending, word in FAMILIES:
        # The timeout is that of conntrack for an established connection.
        yield nft_set(f"{_HIGH_SERVERS}{ending}", f"typeof {word} saddr; flags dynamic,timeout; timeout 5d;")
        yield nft_map(f"{_EXCEPTIONS}{ending}", f"typeof {word} saddr : verdict; flags interval;")
    yield chain(ROUTED_REPLIES, _routed_replies())
    yield chain("invalid", _invalid(has_remote=bool(reader.query(remote_cidrs))), hook="filter postrouting -150")


def _routed_replies() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f'{word} daddr @{_CLUSTER_IPS}{ending} return comment "no client has a cluster IP"'
        endpoint = f"{word} saddr != @{PODS_HERE}{ending} {word} saddr . meta l4proto . th sport @{ELSEWHERE}{ending}"
        yield f'{endpoint} return comment "only the node of the endpoint can undo its DNAT"'
    yield f"tcp sport < {_FIRST_EPHEMERAL_PORT} accept"
    for ending, word in FAMILIES:
        remember = f"update @{_HIGH_SERVERS}{ending} {{ {word} saddr }} accept"
        yield f"tcp flags & (syn | ack) == syn | ack {remember}"
        yield f"{word} saddr @{_HIGH_SERVERS}{ending} {remember}"


def _invalid(*, has_remote: bool) -> Iterator[str]:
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
    units=(Unit("untranslated", OPTIONS, _chains), Unit("subnet-untranslated", "Subnet", _subnet)),
)

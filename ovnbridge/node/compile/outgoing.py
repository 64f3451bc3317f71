"""Which address pods have outside: `natOutgoing`, its exceptions, and gateway nodes' own addresses.

What OVN hands to this node's `ovn0` is to leave here. Traffic between pods and to nodes stays in OVN and is not seen,
but for connections that a Service's rules on this node have redirected: their answers must come back to this node.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import host_family, shortest
from ovnbridge.model.crd.subnet import NatOutgoingPolicyRule, Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.names import NON_TUNNEL_IPS, annotation
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node import plan
from ovnbridge.node.compile.options import OPTIONS, TUNNEL_ENDS, options, this_node
from ovnbridge.node.compile.rows import chain, disjoint, element, entry, nft_map
from ovnbridge.node.compile.subnets import FAMILIES, family, interval_sets, prefixes, ranges, ranges_of
from ovnbridge.node.names import NODE_INTERFACE

MASQUERADE_MARK: Final = 0x4000
"""Packets with this bit get the address of this node; kube-proxy uses the same one."""
ALL_BITS: Final = 0xFFFFFFFF
PODS_HERE: Final = "pods-here"
"""Sets of the addresses of this node's pods: `pods-here4`, `pods-here6`."""
HAIRPINS: Final = "hairpins"
"""The same addresses, each as source and destination."""
_HIDE: Final = "masquerade fully-random"
_TRANSLATE: Final = "translate"


def _outgoing(reader: Reader, _: str) -> Iterator[Item]:
    """Sets, maps and the chains that all subnets share."""
    if not options(reader).primary:
        return
    yield from interval_sets("translated", [found.cidr for found in reader.query(ranges) if found.translated])
    yield from interval_sets("nodes", [*reader.keys(TUNNEL_ENDS), *reader.query(_non_tunnel_ips)])
    for ending, word in FAMILIES:
        yield nft_map(f"exceptions{ending}", f"typeof {word} saddr : verdict; flags interval;")
        yield nft_map(f"sources{ending}", f"typeof {word} saddr : {word} saddr; flags interval;")
    yield chain("outgoing", [*_own_connections(this_node(reader)), *_rules()], hook="nat postrouting 95")
    sources = [f"snat {word} to {word} saddr map @sources{ending} fully-random" for ending, word in FAMILIES]
    yield chain(_TRANSLATE, [*sources, _HIDE])
    yield chain("resets", _resets(), hook="filter postrouting -150")


def _non_tunnel_ips(reader: Reader) -> tuple[str, ...]:
    """Other nodes' addresses of the second family, or of another interface than the tunnels' (memoised question)."""
    node = this_node(reader)
    join = reader.get(Subnet, node.metadata.annotation(annotation("logical_switch"))) if node is not None else None
    if node is None or join is None:
        return ()
    own = {shortest(one.address) for one in node.status.addresses or ()}
    return tuple(ip for ip in join.metadata.annotation(NON_TUNNEL_IPS).split(",") if host_family(ip) and ip not in own)


def _own_connections(node: Node | None) -> Iterator[str]:
    """Rules that give the InternalIP, in place of the join address, to this node's connections to its own pods.

    Policies exempt the InternalIP and apply to the join address, which connections that the node forwards get.
    A pod that reaches itself through the node is exempt too.
    """
    port = plan.node_port(node) if node is not None else None
    if node is None or port is None:
        return
    internal, words = plan.internal_ips(node), dict(FAMILIES)
    for join in (text.partition("/")[0] for text in port.addresses):
        ending = family(join)
        if own := internal.get(int(ending)):
            word = words[ending]
            here = f'oifname "{NODE_INTERFACE}" {word} daddr @{PODS_HERE}{ending}'
            snat = f"meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} snat {word} to {own}"
            yield f"{here} ct status dnat fib saddr type local {snat}"
            yield f"{here} ct original {word} daddr != @subnets{ending} fib saddr type local {snat}"  # IPVS
            yield f"{here} {word} saddr {join} {snat}"
            yield f"{here} {word} saddr . {word} daddr @{HAIRPINS}{ending} {snat}"


def _rules() -> Iterator[str]:
    """Rules of the chain that sees the first packet of every connection which leaves this node."""
    mark = f"meta mark & {MASQUERADE_MARK:#x} != 0"
    yield f'{mark} meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} {_HIDE} comment "asked for by mark"'
    for ending, word in FAMILIES:
        subnets, nodes, translated = f"@subnets{ending}", f"@nodes{ending}", f"@translated{ending}"
        redirected = f"ct status dnat {word} daddr {subnets}"
        # IPVS translates without that status. Its connections show by their original destination.
        balanced = f"{word} saddr {subnets} ct original {word} daddr != {subnets}"
        yield f'{balanced} {word} daddr {subnets} {_HIDE} comment "IPVS, from a pod"'
        to_node = f"{word} daddr {nodes} ct original {word} daddr != {nodes}"
        yield f'{balanced} {to_node} {_HIDE} comment "IPVS, to a node"'
        yield f'{redirected} {word} saddr {subnets} {_HIDE} comment "a Service, from a pod"'
        yield f'{redirected} {word} saddr {nodes} {_HIDE} comment "a Service, from a node"'
        yield f"{word} daddr {subnets} return"
        yield f'ct status dnat {word} saddr {subnets} {word} daddr {nodes} {_HIDE} comment "a Service on a node"'
        yield f"{word} daddr {nodes} return"
        began = "tcp flags & syn == 0x0"
        yield f'{word} saddr {translated} {began} return comment "it began elsewhere"'
        yield f"{word} saddr vmap @exceptions{ending}"
        yield f"{word} saddr {translated} goto {_TRANSLATE}"


def _resets() -> Iterator[str]:
    """A reset that belongs to no known connection is not translated: it would leave with the pod's address."""
    for ending, word in FAMILIES:
        inside = f"{word} saddr @translated{ending} {word} daddr != @subnets{ending}"
        yield f"{inside} tcp flags & rst != 0x0 ct state invalid drop"


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    """A subnet's exceptions, and its address on this node if it has one of its own."""
    subnet, cidrs = reader.get(Subnet, name), reader.query(ranges_of, name)
    if subnet is None or not options(reader).primary or not any(found.translated for found in cidrs):
        return
    rules = [text for rule in subnet.spec.nat_outgoing_policy_rules for text in _exception(rule)]
    own = {family(address): address for address in _own_address(subnet, options(reader).node_name)}
    exceptions = f"exceptions-{hashlib.blake2b(name.encode(), digest_size=6).hexdigest()}"
    if rules:
        yield chain(exceptions, rules)
    for found in cidrs:
        if rules:
            yield entry(f"exceptions{found.family}", element(found.cidr), f"jump {exceptions}")
        if found.family in own:
            yield entry(f"sources{found.family}", element(found.cidr), own[found.family])


def _exception(rule: NatOutgoingPolicyRule) -> Iterator[str]:
    """The rule in nft's words, for each family that it speaks of."""
    sources, destinations = prefixes(rule.match.src_ips), prefixes(rule.match.dst_ips)
    if (rule.match.src_ips and not sources) or (rule.match.dst_ips and not destinations):
        return
    verdict = "accept" if rule.action == "forward" else f"goto {_TRANSLATE}"
    if not sources and not destinations:
        yield verdict
    for ending, word in FAMILIES:
        sides = [
            f"{word} {side} {{ {', '.join(disjoint(mine))} }} "
            for side, given in (("saddr", sources), ("daddr", destinations))
            if (mine := [cidr for cidr in given if family(cidr) == ending])
        ]
        if sides and len(sides) == bool(sources) + bool(destinations):
            yield f"{''.join(sides)}{verdict}"


def _own_address(subnet: Subnet, node: str) -> Iterator[str]:
    """Addresses that `gatewayNode` gives to a subnet on this node: `node:address`."""
    if subnet.spec.gateway_type != "centralized":
        return
    for part in subnet.spec.gateway_node.split(","):
        name, _, address = part.strip().partition(":")
        try:
            if name == node and address:
                yield str(ipaddress.ip_address(address.strip("[]")))
        except ValueError:
            continue


FEATURE = Feature(
    name="outgoing",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    units=(Unit("outgoing", OPTIONS, _outgoing), Unit("subnet-outgoing", "Subnet", _subnet)),
)

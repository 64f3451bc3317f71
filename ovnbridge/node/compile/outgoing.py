"""SNAT for pod egress: `natOutgoing`, its policy rules, and the egress addresses of gateway nodes.

These rules see the packets that OVN delivers to this node's `ovn0`. Traffic between pods and to nodes stays in OVN. The
exception is a connection that this node's Service rules have redirected: it is masqueraded so that replies return
through this node.

With `externalTrafficPolicy: Local` or a `hostPort`, the client keeps its address. The reply of a pod in a centralized
subnet then goes to the subnet's gateway node, which cannot undo this node's DNAT. So this node masquerades those
connections too.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import host_family, prefixes, shortest
from ovnbridge.model.crd.subnet import NatOutgoingPolicyRule, Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.names import HOST_PORT_PODS, NON_TUNNEL_IPS
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.model.submariner import REMOTE_CIDRS
from ovnbridge.node import plan
from ovnbridge.node.compile import local_endpoints
from ovnbridge.node.compile.options import OPTIONS, TUNNEL_ENDS, message, options, this_node
from ovnbridge.node.compile.rows import chain, disjoint, element, entry, nft_map
from ovnbridge.node.compile.subnets import FAMILIES, family, interval_sets, of_default_vpc, ranges, ranges_of
from ovnbridge.node.names import NODE_INTERFACE

MASQUERADE_MARK: Final = 0x4000
"""Packets with this mark bit are masqueraded. kube-proxy uses the same bit."""
ALL_BITS: Final = 0xFFFFFFFF
PODS_HERE: Final = "pods-here"
"""The name prefix of the sets of local pod addresses: `pods-here4` and `pods-here6`."""
HAIRPINS: Final = "hairpins"
"""The name prefix of the sets that pair each local pod address with itself, as source and destination."""
ROUTED_REPLIES: Final = "routed-replies"
"""The chain that accepts a pod's replies to a connection that entered through another node (`untranslated`)."""
_MASQUERADE: Final = "masquerade fully-random"
_SNAT_CHAIN: Final = "translate"
_GATEWAY_ELSEWHERE: Final = "gateway-elsewhere"
HOST_PORTS: Final = "host-port-pods"
"""The name prefix of the sets of the centralized subnets' pods that have a TCP `hostPort`, on any node."""


def _outgoing(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the sets, maps and chains that all subnets share."""
    if not options(reader).primary:
        return
    translated = [subnet_range.cidr for subnet_range in reader.query(ranges) if subnet_range.translated]
    yield from interval_sets("translated", translated)
    yield from interval_sets("nodes", other_nodes(reader))
    yield from _centralized_sets(reader)
    for ending, word in FAMILIES:
        yield nft_map(f"exceptions{ending}", f"typeof {word} saddr : verdict; flags interval;")
        yield nft_map(f"sources{ending}", f"typeof {word} saddr : {word} saddr; flags interval;")
    remote = reader.query(remote_cidrs)
    if remote:
        yield from interval_sets("remote", remote)
    rules = list(_own_connections(this_node(reader)))
    if remote:
        rules += _other_clusters()
    rules += _rules()
    yield chain("outgoing", rules, hook="nat postrouting 95")
    sources = [f"snat {word} to {word} saddr map @sources{ending} fully-random" for ending, word in FAMILIES]
    yield chain(_SNAT_CHAIN, [*sources, _MASQUERADE])
    yield chain("resets", _resets(), hook="filter postrouting -150")


@memoised
def remote_cidrs(reader: Reader) -> tuple[str, ...]:
    """Return the CIDRs of the clusters that Submariner connects."""
    return prefixes(message(reader, REMOTE_CIDRS))


def _other_clusters() -> Iterator[str]:
    """Yield rules that preserve source addresses between clusters. Submariner's own rules cannot end this chain.

    They clear the mark, so that kube-proxy does not masquerade a remote client of a Service either.
    """
    keep = f'meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} return comment "another cluster"'
    for ending, word in FAMILIES:
        yield f"{word} saddr @subnets{ending} ct original {word} daddr @remote{ending} {keep}"
        yield f"{word} saddr @remote{ending} {word} daddr @subnets{ending} {keep}"


def other_nodes(reader: Reader) -> list[str]:
    """Return the addresses of the other nodes."""
    return [*reader.keys(TUNNEL_ENDS), *reader.query(_non_tunnel_ips)]


@memoised
def _non_tunnel_ips(reader: Reader) -> tuple[str, ...]:
    """Return other nodes' addresses that are not tunnel endpoints: of the second IP family, or of another NIC."""
    node = this_node(reader)
    if node is None:
        return ()
    of_this_node = {shortest(reported.address) for reported in node.status.addresses or ()}
    listed = message(reader, NON_TUNNEL_IPS).split(",")
    return tuple(ip for ip in listed if host_family(ip) and ip not in of_this_node)


def _own_connections(node: Node | None) -> Iterator[str]:
    """Yield rules that SNAT this node's connections to its own pods to the InternalIP, not the join address.

    Network policies exempt the InternalIP. They apply to the join address, which forwarded connections get. A pod that
    reaches itself through the node is also exempt.
    """
    port = plan.node_port(node) if node is not None else None
    if node is None or port is None:
        return
    internal = plan.internal_ips(node)
    words = dict(FAMILIES)
    for join in (text.partition("/")[0] for text in port.addresses):
        ending = family(join)
        if internal_ip := internal.get(int(ending)):
            word = words[ending]
            here = f'oifname "{NODE_INTERFACE}" {word} daddr @{PODS_HERE}{ending}'
            snat = f"meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} snat {word} to {internal_ip}"
            yield f"{here} ct status dnat fib saddr type local {snat}"
            yield f"{here} ct original {word} daddr != @subnets{ending} fib saddr type local {snat}"  # IPVS
            yield f"{here} {word} saddr {join} {snat}"
            yield f"{here} {word} saddr . {word} daddr @{HAIRPINS}{ending} {snat}"


def _rules() -> Iterator[str]:
    """Yield the rules of the postrouting NAT chain, which sees the first packet of each connection."""
    mark = f"meta mark & {MASQUERADE_MARK:#x} != 0"
    yield f'{mark} meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} {_MASQUERADE} comment "asked for by mark"'
    for ending, word in FAMILIES:
        subnets = f"@subnets{ending}"
        nodes = f"@nodes{ending}"
        translated = f"@translated{ending}"
        redirected = f"ct status dnat {word} daddr {subnets}"
        # IPVS does not set the DNAT status, so its connections are identified by their original destination.
        balanced = f"{word} saddr {subnets} ct original {word} daddr != {subnets}"
        yield f'{balanced} {word} daddr {subnets} {_MASQUERADE} comment "IPVS, from a pod"'
        to_node = f"{word} daddr {nodes} ct original {word} daddr != {nodes}"
        yield f'{balanced} {to_node} {_MASQUERADE} comment "IPVS, to a node"'
        yield f'{redirected} {word} saddr {subnets} {_MASQUERADE} comment "a Service, from a pod"'
        yield f'{redirected} {word} saddr {nodes} {_MASQUERADE} comment "a Service, from a node"'
        for match in _redirected_to_centralized(ending, word):
            yield f'{match} {_MASQUERADE} comment "the gateway is another node"'
        yield from _to_local_endpoints(ending, word)
        yield f"{word} daddr {subnets} return"
        yield f'ct status dnat {word} saddr {subnets} {word} daddr {nodes} {_MASQUERADE} comment "a Service on a node"'
        yield f"{word} daddr {nodes} return"
        began = "tcp flags & syn == 0x0"
        yield f'{word} saddr {translated} {began} jump {ROUTED_REPLIES} comment "it began elsewhere"'
        yield f"{word} saddr vmap @exceptions{ending}"
        yield f"{word} saddr {translated} goto {_SNAT_CHAIN}"


def _to_local_endpoints(ending: str, word: str) -> Iterator[str]:
    """Yield the rules for endpoints of `externalTrafficPolicy: Local` and `hostPort` whose replies would be lost."""
    endpoint = f"{word} daddr . meta l4proto . th dport"
    for redirected in ("ct status dnat", f"ct original {word} daddr != @subnets{ending}"):  # the second is IPVS
        diverted = f"{redirected} {endpoint} @{local_endpoints.DIVERTED}{ending}"
        yield f'{diverted} {_MASQUERADE} comment "a NAT rule or a gateway pod would get the replies"'
    from_outside = f"{word} saddr != @subnets{ending} {word} saddr != @nodes{ending} fib saddr type != local"
    past_gateway = f"meta l4proto tcp {word} daddr @translated{ending} {_to_centralized(ending, word)}"
    servers = [f"{endpoint} @{name}{ending}" for name in (local_endpoints.HERE, local_endpoints.ELSEWHERE)]
    servers.append(f"{word} daddr @{HOST_PORTS}{ending}")
    for server in servers:
        routed = f"{past_gateway} {server} {from_outside}"
        yield f'{routed} {_MASQUERADE} comment "the gateway node would drop the replies"'


def _resets() -> Iterator[str]:
    """Yield rules that drop an invalid TCP reset. It bypasses NAT and would leak the pod's address."""
    for ending, word in FAMILIES:
        inside = f"{word} saddr @translated{ending} {word} daddr != @subnets{ending}"
        yield f"tcp flags & rst != 0x0 ct state invalid {inside} drop"


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Yield a subnet's `natOutgoingPolicyRules`, and its egress address on this node if it has one."""
    subnet = reader.get(Subnet, name)
    cidrs = reader.query(ranges_of, name)
    if subnet is None or not options(reader).primary or not any(subnet_range.translated for subnet_range in cidrs):
        return
    rules = exception_rules(subnet, translate=f"goto {_SNAT_CHAIN}")
    egress_addresses = {family(address): address for address in _own_address(subnet, options(reader).node_name)}
    exceptions = exception_chain(name)
    if rules:
        yield chain(exceptions, rules)
    for subnet_range in cidrs:
        if rules:
            yield entry(f"exceptions{subnet_range.family}", element(subnet_range.cidr), f"jump {exceptions}")
        if subnet_range.family in egress_addresses:
            yield entry(
                f"sources{subnet_range.family}", element(subnet_range.cidr), egress_addresses[subnet_range.family]
            )


def exception_chain(subnet: str) -> str:
    """Return the name of the chain that has a subnet's `natOutgoingPolicyRules`."""
    return f"exceptions-{hashlib.blake2b(subnet.encode(), digest_size=6).hexdigest()}"


def exception_rules(subnet: Subnet, *, translate: str) -> list[str]:
    """Return a subnet's `natOutgoingPolicyRules` in nft syntax. `translate` is the verdict of the action `nat`."""
    return [text for rule in subnet.spec.nat_outgoing_policy_rules for text in _exception(rule, translate)]


def _exception(rule: NatOutgoingPolicyRule, translate: str) -> Iterator[str]:
    """Yield the nft rules for one policy rule, one for each IP family that it covers."""
    sources = prefixes(rule.match.src_ips)
    destinations = prefixes(rule.match.dst_ips)
    if (rule.match.src_ips and not sources) or (rule.match.dst_ips and not destinations):
        return
    verdict = "accept" if rule.action == "forward" else translate
    if not sources and not destinations:
        yield verdict
    sides = {side: cidrs for side, cidrs in (("saddr", sources), ("daddr", destinations)) if cidrs}
    for ending, word in FAMILIES:
        matches = []
        for side, cidrs in sides.items():
            if of_family := [cidr for cidr in cidrs if family(cidr) == ending]:
                matches.append(f"{word} {side} {{ {', '.join(disjoint(of_family))} }} ")
        if matches and len(matches) == len(sides):  # Each side that the rule restricts needs this family.
            yield f"{''.join(matches)}{verdict}"


def _own_address(subnet: Subnet, node: str) -> Iterator[str]:
    """Yield the egress addresses that `gatewayNode` (`node:address`) assigns to a subnet on this node."""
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


def _centralized_sets(reader: Reader) -> Iterator[Item]:
    """Yield the sets of the centralized subnets whose egress can pass through another node, and `HOST_PORTS`."""
    yield from interval_sets(_GATEWAY_ELSEWHERE, reader.query(_cidrs_with_gateway_elsewhere))
    listed = (reader.query(_host_port_pods, name) for name in of_default_vpc(reader))
    yield from interval_sets(HOST_PORTS, (prefix for of_subnet in listed for prefix in of_subnet))


@memoised
def _host_port_pods(reader: Reader, name: str) -> tuple[str, ...]:
    subnet = reader.get(Subnet, name)
    if subnet is None or not reader.query(ranges_of, name):
        return ()
    return prefixes(subnet.metadata.annotation(HOST_PORT_PODS))


def _to_centralized(ending: str, word: str) -> str:
    """Return the match of one IP family for all packets to centralized subnets with a gateway on another node."""
    return f"{word} daddr @{_GATEWAY_ELSEWHERE}{ending}"


def _redirected_to_centralized(ending: str, word: str) -> Iterator[str]:
    """Yield the matches of one IP family for redirected connections to those subnets."""
    to_subnet = _to_centralized(ending, word)
    yield f"ct status dnat {to_subnet}"
    yield f"ct original {word} daddr != @subnets{ending} {to_subnet}"  # IPVS sets no DNAT status.


@memoised
def _cidrs_with_gateway_elsewhere(reader: Reader) -> tuple[str, ...]:
    cidrs: list[str] = []
    for name in of_default_vpc(reader):
        if reader.query(_has_gateway_elsewhere, name):
            cidrs += (subnet_range.cidr for subnet_range in reader.query(ranges_of, name))
    return tuple(cidrs)


@memoised
def _has_gateway_elsewhere(reader: Reader, name: str) -> bool:
    subnet = reader.get(Subnet, name)
    if subnet is None or subnet.spec.gateway_type != "centralized":
        return False
    # With ECMP, no gateway is the active one, and each of the spec's can get a reply.
    gateways = subnet.status.activate_gateway or subnet.spec.gateway_node
    nodes = {gateway.partition(":")[0].strip() for gateway in gateways.split(",")}
    return nodes != {options(reader).node_name}

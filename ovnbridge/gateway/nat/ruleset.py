"""Builds the nftables table of a gateway pod, and the transaction that turns one table into another. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

from ovnbridge.gateway.nat.wanted import Class, Interfaces, Wanted
from ovnbridge.model.nat_gateway import DNAT, FIP, SNAT, SYNC_PORT, Plan
from ovnbridge.node.linux.htb import MAJOR

TABLE: Final = "inet ovnbridge-nat"
QDISC: Final = MAJOR
"""The name in 0.2.0."""
DIRECTIONS: Final = ("ingress", "egress")
Counters: TypeAlias = Mapping[tuple[str, str], tuple[int, int]]
"""Packets and bytes, by direction and external address."""
_Targets: TypeAlias = dict[tuple[str, str, int], set[str]]
"""The internal addresses and ports behind each external address, protocol and port."""

_FAMILIES: Final = {"ip": "ipv4_addr", "ip6": "ipv6_addr"}
_CHAINS: Final = {
    "arriving": "type filter hook prerouting priority -150;",
    "destination": "type nat hook prerouting priority -100;",
    "local": "type filter hook input priority 0;",
    "forwarding": "type filter hook forward priority 0; policy drop;",
    "source": "type nat hook postrouting priority 100;",
    "leaving": "type filter hook postrouting priority 110;",
}
_SETS: Final = {
    "floating_in": ("map", "type ADDRESS : ADDRESS"),
    "floating_out": ("map", "type ADDRESS : ADDRESS"),
    "ports": ("map", "type ADDRESS . inet_proto . inet_service : ADDRESS . inet_service"),
    "ingress": ("set", "type ADDRESS; counter"),
    "egress": ("set", "type ADDRESS; counter"),
    "direct": ("set", "type ADDRESS; flags interval"),
}
"""The sets and maps, each of which exists once for each family."""
_FROM_VPC: Final = 1
"""The mark of a connection whose client the VPC reaches without the gateway."""
_NEIGHBOUR_DISCOVERY: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
"""Like ARP, it is neither counted nor limited."""
CLOSED: Final = f"table {TABLE} {{\nchain forwarding {{ {_CHAINS['forwarding']} }}\n}}\n"
"""Makes a new pod forward nothing. It leaves a complete table unchanged."""


class Ruleset(msgspec.Struct, frozen=True):
    """The rules of each chain, and the elements of each set or map. The value of a set's element is ""."""

    chains: Mapping[str, list[str]]
    elements: Mapping[str, Mapping[str, str]]


def build(wanted: Wanted, interfaces: Interfaces) -> Ruleset:
    """Return the table for a pod."""
    targets: _Targets = defaultdict(set)
    for rule in wanted.translations:
        if rule.kind == DNAT:
            targets[rule.external, rule.protocol, rule.external_port].add(f"{rule.internal} . {rule.internal_port}")
    chains = {
        "arriving": _arrival_rules(wanted.classes(), interfaces),
        "destination": _destination(targets),
        "local": _local(wanted.plan, interfaces.inner),
        "forwarding": _forward_rules(interfaces.inner, interfaces.outer),
        "source": _source(wanted, interfaces.inner, interfaces.outer),
        "leaving": _departure_rules(wanted.classes(), interfaces),
    }
    chain_rules = {name: list(rules) for name, rules in chains.items()}
    return Ruleset(chain_rules, _elements(wanted, targets))


def _ip(text: str) -> str:
    return "ip6" if ":" in text else "ip"


def _elements(wanted: Wanted, targets: _Targets) -> dict[str, dict[str, str]]:
    elements: dict[str, dict[str, str]] = {f"{name}_{ip}": {} for name in _SETS for ip in _FAMILIES}
    for eip in wanted.bindings:
        for host in eip.hosts:
            elements[f"ingress_{_ip(host)}"][host] = ""
            elements[f"egress_{_ip(host)}"][host] = ""
    for cidr in wanted.plan.direct:
        elements[f"direct_{_ip(cidr)}"][cidr] = ""
    for rule in wanted.translations:
        if rule.kind == FIP:  # The older of two rules for one address wins.
            elements[f"floating_in_{_ip(rule.external)}"].setdefault(rule.external, rule.internal)
            elements[f"floating_out_{_ip(rule.external)}"].setdefault(rule.internal, rule.external)
    for (host, protocol, port), backends in targets.items():
        if len(backends) == 1:
            elements[f"ports_{_ip(host)}"][f"{host} . {protocol} . {port}"] = min(backends)
    return elements


def _arrival_rules(classes: list[Class], interfaces: Interfaces) -> Iterator[str]:
    yield _NEIGHBOUR_DISCOVERY
    for ip in _FAMILIES:  # The lookup counts the packet.
        yield f'iifname "{interfaces.outer}" {ip} daddr @ingress_{ip}'
    for htb_class in classes:
        if htb_class.limit.received:
            yield from _classify(htb_class, interfaces)


def _destination(targets: _Targets) -> Iterator[str]:
    for ip in _FAMILIES:
        yield f"dnat {ip} to {ip} daddr map @floating_in_{ip}"
        by_port = f"{ip} daddr . meta l4proto . th dport map @ports_{ip}"
        yield f"meta l4proto {{ tcp, udp }} dnat {ip} addr . port to {by_port}"
    for (host, protocol, port), backends in targets.items():
        if len(backends) > 1:
            in_turn = f"numgen inc mod {len(backends)} map {_numbered_map(backends)}"
            yield f"{_ip(host)} daddr {host} {protocol} dport {port} dnat {_ip(host)} addr . port to {in_turn}"


def _local(plan: Plan, inner: str) -> Iterator[str]:
    """Yield the rules for packets to a replica itself. Only the other replica may reach conntrackd."""
    if (peer := plan.peer) is None:
        return
    # The kernel would answer with a reset, although conntrackd may be about to deliver the connection.
    yield "meta l4proto tcp ct state invalid drop"
    if peer.mac:
        for host in peer.lan:
            yield f'iifname "{inner}" ether saddr {peer.mac} {_ip(host)} saddr {host} udp dport {SYNC_PORT} accept'
    yield f"udp dport {SYNC_PORT} drop"


def _forward_rules(inner: str, outer: str) -> Iterator[str]:
    yield "ct state invalid drop"
    yield "ct state { established, related } accept"
    # Before Linux 5.5, the postrouting hook does not know the input interface.
    yield f'iifname "{inner}" ct mark set {_FROM_VPC}'
    for ip in _FAMILIES:
        yield f"{ip} saddr @direct_{ip} ct mark set {_FROM_VPC}"
    yield "ct status dnat accept"
    yield f'iifname "{inner}" oifname {{ "{inner}", "{outer}" }} accept'


def _source(wanted: Wanted, inner: str, outer: str) -> Iterator[str]:
    for ip in _FAMILIES:  # With the EIP as the source, the reply returns through the gateway.
        yield f'ct mark {_FROM_VPC} oifname "{inner}" ct status dnat snat {ip} to ct original {ip} daddr fully-random'
    yield f'oifname != "{outer}" return'
    if wanted.plan.has_program:  # The pod's own packets keep their address: BGP needs it, and a standby has no EIP.
        yield "ct mark 0 ct status & dnat == 0 return"
    for ip in _FAMILIES:
        yield f"snat {ip} to {ip} saddr map @floating_out_{ip}"
    eips_by_cidr = defaultdict(set)
    for rule in wanted.translations:
        if rule.kind == SNAT:
            eips_by_cidr[rule.internal].add(rule.external)
    for cidr in sorted(eips_by_cidr, key=_longest_prefix_first):
        eips = eips_by_cidr[cidr]
        by_client = f"jhash {_ip(cidr)} saddr mod {len(eips)} seed 0x1 map {_numbered_map(eips)}"
        snat_target = by_client if len(eips) > 1 else min(eips)
        yield f"{_ip(cidr)} saddr {cidr} snat {_ip(cidr)} to {snat_target} fully-random"


def _longest_prefix_first(cidr: str) -> tuple[int, str]:
    return -int(cidr.partition("/")[2]), cidr


def _numbered_map(values: set[str]) -> str:
    return "{ " + ", ".join(f"{number} : {value}" for number, value in enumerate(sorted(values))) + " }"


def _departure_rules(classes: list[Class], interfaces: Interfaces) -> Iterator[str]:
    yield f'ct mark {_FROM_VPC} oifname "{interfaces.outer}" ct status & (snat | dnat) == 0 drop'
    yield _NEIGHBOUR_DISCOVERY
    for ip in _FAMILIES:  # The lookup counts the packet.
        yield f'oifname "{interfaces.outer}" {ip} saddr @egress_{ip}'
    for htb_class in classes:
        if htb_class.limit.received:  # A class that a packet got on arrival wins against those that follow it.
            yield f"meta priority {MAJOR}:{htb_class.number:x} accept"
        else:
            yield from _classify(htb_class, interfaces)


def _classify(htb_class: Class, interfaces: Interfaces) -> Iterator[str]:
    """Yield the rules that put packets into a class. They see the addresses that are on the limit's interface."""
    limit = htb_class.limit
    link_key = "iifname" if limit.received else "oifname"
    eip_key = "daddr" if limit.received else "saddr"
    match = f'{link_key} "{interfaces.inner if limit.inner else interfaces.outer}"'
    if limit.cidr:
        match += f" {_ip(limit.cidr)} {limit.side} {limit.cidr}"
    action = f"meta priority set {MAJOR}:{htb_class.number:x} accept"
    if not htb_class.hosts:
        yield f"{match} {action}"
    for host in htb_class.hosts:
        if not limit.cidr or _ip(host) == _ip(limit.cidr):
            yield f"{match} {_ip(host)} {eip_key} {host} {action}"


def replacement(new: Ruleset, counters: Counters) -> str:
    """Return the transaction that replaces whatever table exists. The EIPs keep these counters."""
    lines = [f"add table {TABLE}", f"delete table {TABLE}", f"add table {TABLE}"]
    for name, (kind, declaration) in _SETS.items():
        for ip, address_type in _FAMILIES.items():
            lines.append(f"add {kind} {TABLE} {name}_{ip} {{ {declaration.replace('ADDRESS', address_type)}; }}")
    lines += [f"add chain {TABLE} {name} {{ {hook} }}" for name, hook in _CHAINS.items()]
    return "\n".join((*lines, change(Ruleset({}, {}), new, counters)))


def change(old: Ruleset, new: Ruleset, counters: Counters | None = None) -> str:
    """Return the transaction that turns `old` into `new`, or "" if they are equal."""
    lines = []
    for name, elements in new.elements.items():
        before = old.elements.get(name, {})
        if removed := [key for key, value in before.items() if elements.get(key) != value]:
            lines.append(f"delete element {TABLE} {name} {{ {', '.join(removed)} }}")
        if added := [key for key, value in elements.items() if before.get(key) != value]:
            texts = (_element(name, key, elements[key], counters or {}) for key in added)
            lines.append(f"add element {TABLE} {name} {{ {', '.join(texts)} }}")
    for name, rules in new.chains.items():
        if rules != old.chains.get(name):
            lines.append(f"flush chain {TABLE} {name}")
            lines += [f"add rule {TABLE} {name} {rule}" for rule in rules]
    return "".join(f"{line}\n" for line in lines)


def _element(set_name: str, key: str, value: str, counters: Counters) -> str:
    direction = set_name.partition("_")[0]
    if direction in DIRECTIONS:
        packets, size = counters.get((direction, key), (0, 0))
        return f"{key} counter packets {packets} bytes {size}"
    return f"{key} : {value}" if value else key

"""Builds the nftables table of a gateway pod, and the transaction that turns one table into another. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

from ovnbridge.model.nat_gateway import DNAT, FIP, SNAT, SYNC_PORT, Plan, Translation
from ovnbridge.node.nat_gateway.wanted import Class, Interfaces, Wanted

TABLE: Final = "inet ovnbridge-nat"
QDISC: Final = "4e41"
"""The major number of the HTB qdiscs and of their classes."""
DIRECTIONS: Final = ("ingress", "egress")
Counters: TypeAlias = Mapping[tuple[str, str], tuple[int, int]]
"""Packets and bytes, by direction and external address."""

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
    f"{name}_{ip}": declaration.replace("ADDRESS", kind)
    for ip, kind in _FAMILIES.items()
    for name, declaration in {
        "floating_in": "map {} {{ type ADDRESS : ADDRESS; }}",
        "floating_out": "map {} {{ type ADDRESS : ADDRESS; }}",
        "ports": "map {} {{ type ADDRESS . inet_proto . inet_service : ADDRESS . inet_service; }}",
        **dict.fromkeys(DIRECTIONS, "set {} {{ type ADDRESS; counter; }}"),
    }.items()
}
_FROM_VPC: Final = 1
"""The mark of a connection that began in the VPC. Before Linux 5.5, the postrouting hook has no input interface."""
_NEIGHBOUR_DISCOVERY: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
"""Like ARP, it is neither counted nor limited."""
CLOSED: Final = f"table {TABLE} {{\nchain forwarding {{ {_CHAINS['forwarding']} }}\n}}\n"
"""Makes a new pod forward nothing. It leaves a complete table unchanged."""


class Ruleset(msgspec.Struct, frozen=True):
    """The rules of each chain, and the elements of each set or map. The value of a set's element is ""."""

    chains: Mapping[str, list[str]]
    elements: Mapping[str, Mapping[str, str]]


def _ip(text: str) -> str:
    return "ip6" if ":" in text else "ip"


def build(wanted: Wanted, interfaces: Interfaces) -> Ruleset:
    """Return the table for a pod."""
    inner, outer = f'"{interfaces.inner}"', f'"{interfaces.outer}"'
    elements: dict[str, dict[str, str]] = {name: {} for name in _SETS}
    for host in (host for binding in wanted.bindings for host in binding.hosts):
        for direction in DIRECTIONS:
            elements[f"{direction}_{_ip(host)}"][host] = ""
    for one in (one for one in wanted.translations if one.kind == FIP):
        elements[f"floating_in_{_ip(one.external)}"].setdefault(one.external, one.internal)
        elements[f"floating_out_{_ip(one.external)}"].setdefault(one.internal, one.external)
    shared = list(_forwarded_ports(wanted.translations, elements))
    classes = wanted.classes()
    chains = {
        "arriving": [
            _NEIGHBOUR_DISCOVERY,
            *(f"iifname {outer} {ip} daddr @ingress_{ip}" for ip in _FAMILIES),
            *(rule for one in classes if one.limit.received for rule in _classified(one, interfaces)),
        ],
        "destination": [
            *(f"dnat {ip} to {ip} daddr map @floating_in_{ip}" for ip in _FAMILIES),
            *(
                f"meta l4proto {{ tcp, udp }} dnat {ip} addr . port"
                f" to {ip} daddr . meta l4proto . th dport map @ports_{ip}"
                for ip in _FAMILIES
            ),
            *shared,
        ],
        "local": list(_local(wanted.plan, inner)),
        "forwarding": [
            "ct state invalid drop",
            "ct state { established, related } accept",
            f"iifname {inner} ct mark set {_FROM_VPC}",
            "ct status dnat accept",
            f"iifname {inner} oifname {{ {inner}, {outer} }} accept",
        ],
        "source": [
            # A client in the VPC gets the EIP as its source, so that the reply returns through the gateway.
            *(
                f"ct mark {_FROM_VPC} oifname {inner} ct status dnat snat {ip} to ct original {ip} daddr fully-random"
                for ip in _FAMILIES
            ),
            f"oifname != {outer} return",
            # The pod's own packets keep their address: routers expect it for BGP, and a standby has no EIP.
            *(["ct mark 0 ct status & dnat == 0 return"] if wanted.plan.has_program else ()),
            *(f"snat {ip} to {ip} saddr map @floating_out_{ip}" for ip in _FAMILIES),
            *_source_ranges(wanted.translations),
        ],
        "leaving": [
            f"ct mark {_FROM_VPC} oifname {outer} ct status & (snat | dnat) == 0 drop",
            _NEIGHBOUR_DISCOVERY,
            *(f"oifname {outer} {ip} saddr @egress_{ip}" for ip in _FAMILIES),
            *(rule for one in classes for rule in _classified_last(one, interfaces)),
        ],
    }
    return Ruleset(chains, elements)


def _local(plan: Plan, inner: str) -> Iterator[str]:
    """Yield the rules for packets to a replica itself. Only the other replica may reach conntrackd."""
    if (peer := plan.peer) is None:
        return
    # The kernel would answer with a reset, although conntrackd may be about to deliver the connection.
    yield "meta l4proto tcp ct state invalid drop"
    for host in peer.lan if peer.mac else ():
        yield f"iifname {inner} ether saddr {peer.mac} {_ip(host)} saddr {host} udp dport {SYNC_PORT} accept"
    yield f"udp dport {SYNC_PORT} drop"


def _forwarded_ports(translations: tuple[Translation, ...], elements: dict[str, dict[str, str]]) -> Iterator[str]:
    """Put each port with one target into a map. Yield a rule for each port with several."""
    targets: defaultdict[tuple[str, str, int], set[str]] = defaultdict(set)
    for one in translations:
        if one.kind == DNAT:
            targets[one.external, one.protocol, one.external_port].add(f"{one.internal} . {one.internal_port}")
    for (host, protocol, port), found in targets.items():
        ip = _ip(host)
        if len(found) == 1:
            elements[f"ports_{ip}"][f"{host} . {protocol} . {port}"] = found.pop()
        else:
            yield f"{ip} daddr {host} {protocol} dport {port} dnat {ip} addr . port to numgen inc {_choice(found)}"


def _source_ranges(translations: tuple[Translation, ...]) -> Iterator[str]:
    """Yield the SNAT rules, longest prefix first. Several EIPs share a range by a hash of the client's address."""
    ranges: defaultdict[str, set[str]] = defaultdict(set)
    for one in translations:
        if one.kind == SNAT:
            ranges[one.internal].add(one.external)
    for cidr in sorted(ranges, key=lambda text: (-int(text.partition("/")[2]), text)):
        ip, hosts = _ip(cidr), ranges[cidr]
        target = min(hosts) if len(hosts) == 1 else f"jhash {ip} saddr {_choice(hosts, ' seed 0x1')}"
        yield f"{ip} saddr {cidr} snat {ip} to {target} fully-random"


def _choice(values: set[str], seed: str = "") -> str:
    numbered = ", ".join(f"{number} : {value}" for number, value in enumerate(sorted(values)))
    return f"mod {len(values)}{seed} map {{ {numbered} }}"


def _classified(one: Class, interfaces: Interfaces) -> Iterator[str]:
    """Yield the rules that put packets into a class. They see the addresses that are on the limit's interface."""
    limit = one.limit
    where = f'{"iifname" if limit.received else "oifname"} "{interfaces.inner if limit.inner else interfaces.outer}"'
    match = f" {_ip(limit.cidr)} {limit.side} {limit.cidr}" if limit.cidr else ""
    hosts = [host for host in one.hosts if not limit.cidr or _ip(host) == _ip(limit.cidr)]
    own = [f" {_ip(host)} {'daddr' if limit.received else 'saddr'} {host}" for host in hosts] if one.hosts else [""]
    yield from (f"{where}{text}{match} meta priority set {QDISC}:{one.number:x} accept" for text in own)


def _classified_last(one: Class, interfaces: Interfaces) -> Iterator[str]:
    """Yield the rules after routing. A class that a packet got on arrival wins against those that follow it."""
    if one.limit.received:
        yield f"meta priority {QDISC}:{one.number:x} accept"
    else:
        yield from _classified(one, interfaces)


def replacement(new: Ruleset, counters: Counters) -> str:
    """Return the transaction that replaces whatever table exists. The EIPs keep these counters."""
    lines = [f"add table {TABLE}", f"delete table {TABLE}", f"add table {TABLE}"]
    lines += [f"add {declaration.format(f'{TABLE} {name}')}" for name, declaration in _SETS.items()]
    lines += [f"add chain {TABLE} {name} {{ {hook} }}" for name, hook in _CHAINS.items()]
    return "\n".join((*lines, change(Ruleset({}, {}), new, counters)))


def change(old: Ruleset, new: Ruleset, counters: Counters | None = None) -> str:
    """Return the transaction that turns `old` into `new`, or "" if they are equal."""
    lines = []
    for name, elements in new.elements.items():
        before = old.elements.get(name, {})
        if gone := [key for key, value in before.items() if elements.get(key) != value]:
            lines.append(f"delete element {TABLE} {name} {{ {', '.join(gone)} }}")
        added = ((key, value) for key, value in elements.items() if before.get(key) != value)
        if texts := [_element(name, key, value, counters or {}) for key, value in added]:
            lines.append(f"add element {TABLE} {name} {{ {', '.join(texts)} }}")
    for name, rules in new.chains.items():
        if rules != old.chains.get(name):
            lines += [f"flush chain {TABLE} {name}", *(f"add rule {TABLE} {name} {rule}" for rule in rules)]
    return "".join(f"{line}\n" for line in lines)


def _element(name: str, key: str, value: str, counters: Counters) -> str:
    if value:
        return f"{key} : {value}"
    packets, size = counters.get((name.partition("_")[0], key), (0, 0))
    return f"{key} counter packets {packets} bytes {size}"

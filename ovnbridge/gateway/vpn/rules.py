"""The nftables table of a gateway pod. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.vpn_plan import Plan

_TABLE: Final = "inet ovnbridge-vpn"
_WORDS: Final = {4: "ip", 6: "ip6"}


def heartbeat_port(plan: Plan) -> int:
    """Return the UDP port at which the pods hear each other. A tenant may choose any for WireGuard."""
    return 10667 if plan.port == 10668 else 10668


def table(plan: Plan, inner: str, tunnel: str) -> str:
    """Return the script that replaces the table. `inner` is the pod's interface in the VPC."""
    chains = {
        "input": ("type filter hook input priority filter; policy drop", _input(plan, tunnel)),
        "forward": ("type filter hook forward priority filter; policy drop", _forward(plan, inner, tunnel)),
        "postrouting": ("type nat hook postrouting priority srcnat", _postrouting(plan, inner, tunnel)),
    }
    lines = [f"add table {_TABLE}", f"delete table {_TABLE}", f"add table {_TABLE}"]
    for name, (hook, rules) in chains.items():
        lines.append(f"add chain {_TABLE} {name} {{ {hook}; }}")
        lines += (f"add rule {_TABLE} {name} {rule}" for rule in rules)
    return "".join(f"{line}\n" for line in lines)


def _matches(**sides: Iterable[str]) -> Iterator[str]:
    """Yield a match for each family in which all sides, `saddr` or `daddr`, have an address."""
    for version, word in _WORDS.items():
        lists = {side: [one for one in texts if address.family(one) == version] for side, texts in sides.items()}
        if all(lists.values()):
            yield " ".join(f"{word} {side} {{ {', '.join(texts)} }}" for side, texts in lists.items())


def _input(plan: Plan, tunnel: str) -> Iterator[str]:
    """The public address leads all ports here."""
    yield "iif lo accept"
    yield f'iifname "{tunnel}" drop'
    yield f"udp dport {plan.port} accept"
    yield from (f"{match} udp dport {heartbeat_port(plan)} accept" for match in _matches(saddr=plan.partners))
    yield "ct state related accept"
    yield "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"


def _forward(plan: Plan, inner: str, tunnel: str) -> Iterator[str]:
    yield "tcp flags syn tcp option maxseg size set rt mtu"
    yield f'iifname "{inner}" oifname "{tunnel}" accept'
    for way in plan.ways:
        for match in _matches(saddr=way.sources, daddr=way.destinations):
            yield f'iifname "{tunnel}" oifname "{inner}" {match} accept'


def _postrouting(plan: Plan, inner: str, tunnel: str) -> Iterator[str]:
    for match in _matches(daddr=plan.name_servers):
        yield f'iifname "{tunnel}" {match} meta l4proto {{ tcp, udp }} th dport 53 masquerade'
    # A handshake that the pod starts must leave with the public address.
    for host in plan.shared:
        version = address.family(host) or 4
        own = f'oifname "{inner}" meta nfproto ipv{version} udp sport {plan.port} fib saddr type local'
        yield f"{own} snat {_WORDS[version]} to {host}"

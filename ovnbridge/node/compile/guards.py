"""Says which packets a base chain guards. The node drops them while the kernel lacks a part of that chain's checks.

`dataplane/nft_guards.py` applies a guard. Its matches name no set, and use only what each kernel with conntrack has,
because any other row may be the one that the kernel rejects.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.items import Member, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kernel import GUARDS, NFT_CHAIN, Guard
from ovnbridge.node.compile.families import BOTH, family_of
from ovnbridge.node.compile.host_port_rights import NODE_PORTS
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.rows import disjoint

FIRST: Final = -400
"""A priority ahead of all other chains."""
SYN: Final = "tcp flags & (syn | ack) == syn"
NEW_FROM_ELSEWHERE: Final = 'iifname != "lo" ct state new'


def guarding(base_chain: Row, *guards: Guard) -> Row:
    """Return a base chain with the guards that apply while it, or a row that it uses, is rejected."""
    lines = sorted(map(_line, guards))
    return replace(base_chain, columns={**base_chain.columns, GUARDS: "\n".join(lines)})


def added_to(base_chain: str, guard: Guard) -> Member:
    """Return a further guard of a base chain that another unit yields."""
    return Member(NFT_CHAIN, base_chain, GUARDS, _line(guard))


def _line(guard: Guard) -> str:
    return " ".join(map(str, guard))


def proxied(reader: Reader) -> Iterator[Guard]:
    """Yield the guards of rules that run ahead of kube-proxy and portmap, which would translate what those refuse."""
    yield Guard("translated", "forward", FIRST, "ct state new ct status dnat")
    yield Guard("translated", "input", FIRST, f"{NEW_FROM_ELSEWHERE} ct status dnat")
    # IPVS sets no status. It takes a Service's packets on input.
    node_ports = f"meta l4proto {{ tcp, udp, sctp }} th dport {NODE_PORTS[0]}-{NODE_PORTS[-1]}"
    for match in (node_ports, *addressed("daddr", options(reader).service_cidrs)):
        yield Guard("translated", "input", FIRST, f"{NEW_FROM_ELSEWHERE} {match}")


def addressed(side: str, cidrs: Iterable[str]) -> Iterator[str]:
    """Yield a match for each IP family of the CIDRs. `side` is `saddr` or `daddr`."""
    for word, listed in _by_family(cidrs):
        if listed:
            yield f"{word} {side} {{ {listed} }}"


def not_addressed(side: str, cidrs: Iterable[str]) -> Iterator[str]:
    """Yield a match for all other addresses, one for IPv4 and one for IPv6."""
    for family, (word, listed) in zip(BOTH, _by_family(cidrs), strict=True):
        yield f"{word} {side} != {{ {listed} }}" if listed else f"meta nfproto ipv{family.version}"


def _by_family(cidrs: Iterable[str]) -> Iterator[tuple[str, str]]:
    widest = disjoint(cidrs)
    for family in BOTH:
        yield family.word, ", ".join(cidr for cidr in widest if family_of(cidr) == family)

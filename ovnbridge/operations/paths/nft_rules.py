"""Parses the nftables rules that `node/compile` writes. `nft.py` evaluates them.

A rule is a sequence of steps. `ip daddr . tcp dport @open accept` has a match of two fields, and a verdict. Any word
that this module does not know is an error, so a new kind of rule cannot be ignored by mistake.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final, NamedTuple

from ovnbridge.operations.paths.evaluate import Unreadable

_NUMBER: Final = r"(?:0x[0-9a-f]+|\d+|syn|ack|rst|fin)"
_BITS: Final = rf"(?:\([a-z |]+\)|{_NUMBER})"
_NAME: Final = (
    r"(?:(?:ct original )?ip6? [sd]addr|(?:tcp|udp|sctp|th) [sd]port|tcp flags|[io]ifname|fib [sd]addr type"
    r"|meta (?:mark|l4proto|nfproto)|ct (?:mark|state|status|direction|(?:original )?zone)|icmp(?:v6)? type"
    r"|ip ttl|ip6 hoplimit)"
)
_FIELD: Final = rf"{_NAME}(?: [&|] {_BITS})*"
_FIELDS: Final = rf"(?P<fields>{_FIELD}(?: \. {_FIELD})*)"
_OPERAND: Final = r'(?P<operand>\{[^}]*\}|"[^"]*"|\S+(?: \| \S+)*)'
_PATTERNS: Final = {
    "ignored": (
        r"counter(?: name \S+)?|notrack|log group \d+ snaplen \d+|fully-random|tcp option maxseg size set rt mtu"
        r"|update @\S+ \{[^}]*\}"
    ),
    "comment": r'comment "(?P<operand>[^"]*)"',
    "verdict": r"(?P<operand>accept|drop|return|reject|(?:goto|jump) \S+)(?: with (?:tcp reset|icmpx \S+))?",
    "limit": r"ct count over \d+",
    "random": r"numgen random mod \d+ 0",
    "masquerade": r"masquerade",
    "nat": rf"(?P<target>[sd]nat ip6?) to (?:{_FIELDS}(?: map @(?P<map>\S+))?|{_OPERAND})",
    "set": rf"(?P<target>{_NAME}) set (?:{_FIELDS}(?: map @(?P<map>\S+))?|{_OPERAND})",
    "vmap": rf"{_FIELDS} vmap @(?P<map>\S+)",
    "match": rf"{_FIELDS}(?: (?P<operator>[!=<>]=|[<>]))? {_OPERAND}",
}
_STEPS: Final = {kind: re.compile(rf"(?:{pattern})(?: +|$)") for kind, pattern in _PATTERNS.items()}


class Step(NamedTuple):
    """A match or a statement. `kind` is a key of `_PATTERNS`, and the other fields are that pattern's groups."""

    kind: str
    fields: str = ""
    operator: str = ""
    operand: str = ""
    target: str = ""
    map: str = ""


@lru_cache(maxsize=4096)
def steps_of(rule: str) -> tuple[Step, ...]:
    """Return the steps of a rule. Raises Unreadable."""
    steps = []
    position = 0
    while position < len(rule):
        for kind, pattern in _STEPS.items():
            if found := pattern.match(rule, position):
                steps.append(Step(kind, **found.groupdict("")))
                position = found.end()
                break
        else:
            raise Unreadable(rule)
    return tuple(steps)

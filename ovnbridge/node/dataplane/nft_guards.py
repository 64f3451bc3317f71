"""Keeps closed what the nftables table closes, although the kernel rejects some of its rows.

The problem: a kernel can lack a module, such as `nft_fib_inet`. The agent then writes the other rows, so that the
node's pods keep their network. But an empty chain admits each packet, and so does a check against an empty set.

The invariant: no packet meets an incomplete check. A rejected row is one of three kinds:

- A chain that only an entry of a map leads to, such as that of one Service. It gets the single rule `drop`.
- Another row that a base chain with guards uses, directly or through other rows. The table then has a further base
  chain `closed.NAME.HOOK`, which drops the packets that those guards match (`compile/guards.py`).
- A row that guards nothing, such as the SNAT of pods or a chain that counts. It stays as it is.

Example: the kernel rejects `access-from-vpc`, to which `access-incoming` leads. `closed.vpc-links.prerouting` now drops
each packet from a VPC. The transaction that finally writes the chain also deletes that one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.model.kernel import GUARDS, NFT_CHAIN, NFT_MAP, NFT_SET, OPTIONAL
from ovnbridge.node.dataplane.tables import wanted_rows

PREFIX: Final = "closed."
_CHAIN: Final = re.compile(r"\b(?:goto|jump) ([\w.-]+)")
_SET_OR_MAP: Final = re.compile(r"@([\w.-]+)")


class Guards:
    """The references between the desired rows."""

    def __init__(self, desired: DesiredStore) -> None:
        self._desired = desired
        self._chains = wanted_rows(desired, NFT_CHAIN)
        base_chains = [(NFT_CHAIN, name) for name, columns in self._chains.items() if columns.get("hook")]
        self._always_met = _reached(base_chains, self._used_by_rules)

    def drops_alone(self, row: RowKey) -> bool:
        """Return whether a rejected row is a chain whose own packets can be dropped."""
        return row[0] == NFT_CHAIN and row[1] in self._chains and row not in self._always_met

    def must_drop(self, row: RowKey) -> bool:
        """Return whether a rejected row is such a chain, and checks its packets."""
        return self.drops_alone(row) and not self._chains[row[1]].get(OPTIONAL)

    def closing(self, rejected: Collection[RowKey]) -> dict[str, list[str]]:
        """Return the chains that drop what these rows guard, by name. Each has its hook, and then its rules."""
        incomplete = {row for row in rejected if not self.drops_alone(row)}
        chains: dict[str, list[str]] = {}
        for name, columns in self._chains.items():
            guards = [
                *str(columns.get(GUARDS, "")).splitlines(),
                *self._desired.members(NFT_CHAIN, name).get(GUARDS, ()),
            ]
            if not guards or incomplete.isdisjoint(_reached([(NFT_CHAIN, name)], self._used)):
                continue
            for line in map(str, guards):
                guard, hook, priority, match = line.split(" ", 3)
                lines = chains.setdefault(f"{PREFIX}{guard}.{hook}", [f"filter {hook} {priority}"])
                if f"{match} drop" not in lines:
                    lines.append(f"{match} drop")
        return chains

    def _used_by_rules(self, row: RowKey) -> Iterator[RowKey]:
        rules = str(self._chains.get(row[1], {}).get("rules", "")) if row[0] == NFT_CHAIN else ""
        yield from ((NFT_CHAIN, name) for name in _CHAIN.findall(rules))
        for name in _SET_OR_MAP.findall(rules):
            yield NFT_MAP, name
            definition = self._desired.row(NFT_SET, name)
            if definition is not None and definition.members:  # A set that packets fill checks nothing.
                yield NFT_SET, name

    def _used(self, row: RowKey) -> Iterator[RowKey]:
        yield from self._used_by_rules(row)
        if row[0] == NFT_MAP and (entries := self._desired.members(*row).get("elements")):
            for value in entries:
                yield from ((NFT_CHAIN, name) for name in _CHAIN.findall(str(entries.first(value))))


def _reached(starts: Iterable[RowKey], used_by: Callable[[RowKey], Iterable[RowKey]]) -> set[RowKey]:
    reached: set[RowKey] = set()
    waiting = list(starts)
    while waiting:
        row = waiting.pop()
        if row not in reached:
            reached.add(row)
            waiting += used_by(row)
    return reached

"""The self-check: recomputes each query and unit from the World, and compares the result with the cached one.

`reactor/check.py` runs it in slices and settles the engine before each. It verifies query results, unit items and the
merged view. A wrong entry is rebuilt together with its dependencies, because a missing dependency is the most likely
cause.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from ovnbridge.engine.desired import DesiredStore, UnitKey, identified, identity
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Query, Reader


class Difference(msgspec.Struct, frozen=True):
    """A cached value that differed from its recomputation. `kind` is "Query" or the type of the item."""

    kind: str
    owner: str
    """The unit and its key, or the query."""
    kept: Any
    right: Any


class Check:
    """One self-check pass over an engine."""

    def __init__(self, engine: Engine) -> None:
        self.world = engine.world
        self._engine = engine
        self._reader = Reader(self)
        self._answers: dict[Query, Any] = {}
        self._version = self.world.version

    def ask(self, query: Query) -> Any:
        """Return a query's recomputed result. Results are cached until the World changes."""
        if self._version != self.world.version:
            self._answers.clear()
            self._version = self.world.version
        if self._engine.is_incomplete(query):
            return self._engine.ask(query)
        if query not in self._answers:
            self._answers[query], _ = self._reader.call_and_record(query.function, *query.arguments)
        return self._answers[query]

    def steps(self) -> Iterator[list[Difference]]:
        """Check one entry per step, and yield the differences that it repaired. Settle the engine between steps."""
        yield from self._queries()
        for unit in self._engine.unit_keys():
            yield self._unit(unit)
        for unit, item in strays(self._engine.desired):
            if item is None:
                yield []
                continue
            self._engine.desired.drop(unit, item)
            yield [Difference(type(item).__name__, f"{unit.unit} {unit.key}", item, None)]

    def _queries(self) -> Iterator[list[Difference]]:
        wrong: dict[Query, Difference] = {}
        for query in self._engine.queries():
            known, kept = self._engine.answer(query)
            if known and kept != (right := self._recomputed(query)):
                name = getattr(query.function, "__qualname__", str(query.function))
                wrong[query] = Difference("Query", f"{name}{query.arguments}", kept, right)
            yield []
        # The World may have changed since the comparison, so store freshly computed results.
        answers = {query: self._recomputed(query) for query in wrong if self._engine.answer(query)[0]}
        self._engine.mend_queries(answers)
        yield list(wrong.values())

    def _recomputed(self, query: Query) -> Any:
        """Return a query's recomputed result, or the cached one if it cannot be recomputed."""
        if not self._engine.is_incomplete(query):
            try:
                return self.ask(query)
            except Exception as error:  # noqa: BLE001 - logged
                log_contained("Query", query.arguments, "self-check", error)
        return self._engine.answer(query)[1]

    def _unit(self, unit: UnitKey) -> list[Difference]:
        if self._engine.is_incomplete(unit):
            return []
        desired = self._engine.desired
        kept = desired.snapshot_of(unit)
        try:
            right, _ = self._reader.call_and_record(self._engine.run_if_needed, unit)
        except Exception:  # noqa: BLE001 - the engine records it
            self._engine.retry(unit)
            return []
        if kept == right and all(desired.merged(unit, item) for item in right):
            return []
        before, after = identified(kept), identified(right)
        found = [
            Difference(type(before.get(i) or after[i]).__name__, f"{unit.unit} {unit.key}", before.get(i), after.get(i))
            for i in {**before, **after}
            if before.get(i) != after.get(i) or not desired.merged(unit, after[i])
        ]
        if found:
            self._engine.mend_unit(unit)
        return found


def strays(store: DesiredStore) -> Iterator[tuple[UnitKey, Item | None]]:
    """Yield each entry of the merged view with its unit: the item if the unit no longer yields it, otherwise None."""
    last, wanted = UnitKey("", ""), tuple[Item, ...]()
    known = dict[Any, Item]()
    for unit, item in store.merged_items():
        if unit != last:
            last, wanted = unit, store.snapshot_of(unit)
            known = identified(wanted) if len(wanted) > 20 else {}
        # `known` is only a shortcut: it has one of several items with the same identity.
        is_known = bool(known) and known.get(identity(item)) == item
        yield unit, None if is_known or item in wanted else item

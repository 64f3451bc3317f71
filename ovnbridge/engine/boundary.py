"""Confines an exception of a unit or a query to the objects that it concerns.

**The problem.** All replicas compile the same objects, so an exception that ends one process ends them all, again after
each restart. Catching it is not enough: a unit that yields nothing looks like the unit of a deleted object. Its ACLs
would be deleted and its addresses given away.

**The invariant.** What would disappear because a failure begins stays until that failure ends.

- A unit that raises keeps its last rows, claims and holds, and writes nothing to Kubernetes. `Unit.fallback` can add
  what must hold even so.
- A query that raises keeps the exception as its result, and so fails each of its readers.
- A join takes the previous version of each object that makes it raise, and leaves out one that has none (`joins.py`).
  Its readers go on, but keep the items that they lose at that moment, and delete no Kubernetes object.
- A process that starts with a failure has no last items. `retention.py` applies the same rule to the database.

A failed function depends on all that it read before it raised, so any change of those inputs runs it again.

**Example.** The query for a node's subnets raises for an edit of the Subnet `red`. It runs again with `red` as it was,
and `red` gets the event. The unit that fills the nftables set still adds a new subnet and removes a deleted one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

import msgspec

from ovnbridge.engine.desired import DesiredStore, UnitKey, identified
from ovnbridge.engine.items import OBJECT_ITEMS, Item, Row, deletes_object
from ovnbridge.engine.joins import Trials
from ovnbridge.engine.reader import Node, Query, QuerySource, Source, Unit
from ovnbridge.engine.world import Cell

_Reads = tuple[Source, ...]


class Incomplete(msgspec.Struct, frozen=True):
    """The cached result of a query that raised `error`, or whose `value` lacks the objects in `left_out`."""

    value: Any = None
    left_out: frozenset[Cell] = frozenset()
    error: Exception | None = None
    traceback: Any = None

    def unwrap(self) -> Any:
        """Return the value, or raise the error."""
        if self.error is not None:
            raise self.error.with_traceback(self.traceback)  # Otherwise each reader would lengthen it.
        return self.value


class _Kept(NamedTuple):
    """The items that a unit would have lost because of these objects."""

    causes: frozenset[Cell]
    items: tuple[Item, ...]


class Boundary:
    """The engine's slow path, which runs only after an exception and while a failure lasts."""

    def __init__(
        self,
        source: QuerySource,
        desired: DesiredStore,
        answers: Mapping[Query, Any],
        dependencies: Callable[[Iterable[Source]], Iterable[Source]],
    ) -> None:
        self.kept: dict[UnitKey, _Kept] = {}
        """Has each unit whose items differ from what it yields."""
        self._source = source
        self._world = source.world
        self._desired = desired
        self._answers = answers
        self._dependencies = dependencies
        self._blamed: dict[Node, set[Cell]] = {}
        self._previous: dict[Cell, Any] = {}
        """The version of each blamed object from before its failure."""

    # -- Queries

    def query_raised(self, query: Query, error: Exception) -> tuple[Incomplete, _Reads]:
        """Return the result to cache for a query that has raised, and its dependencies."""
        traceback = error.__traceback__
        trials = Trials(self._source, lambda reader: query.function(reader, *query.arguments))
        culprits = self._culprits(trials, may_leave_out=not query.arguments)
        self._blame(query, culprits)
        if not culprits:
            return Incomplete(error=error, traceback=traceback), trials.reads
        return Incomplete(trials.result, self._left_out(trials.reads).union(culprits)), trials.reads

    def query_returned(self, query: Query, value: Any, reads: _Reads) -> Any:
        """Return the result to cache. It is incomplete if that of another query was."""
        self.forget(query)
        left_out = self._left_out(reads)
        return Incomplete(value, left_out) if left_out else value

    def forget(self, node: Node) -> None:
        """End the failures of a unit or a query."""
        if node in self._blamed:
            self._blame(node, {})

    # -- Units

    def unit_raised(self, unit: Unit, key: str, error: Exception) -> tuple[tuple[Item, ...], _Reads]:
        """Return the items and the dependencies of a unit that has raised."""
        node = UnitKey(unit.name, key)
        own = Cell(unit.table, key)
        trials = Trials(self._source, lambda reader: tuple(unit.run(reader, key)))
        culprits = self._culprits(trials, may_leave_out=not key)
        self._blame(node, culprits or {own: error})
        if self._world.get(unit.table, key) is None:
            return self.unit_returned(unit, key, (), ())
        if culprits:
            return self._keeping(unit, key, trials.result, trials.reads, self._left_out(trials.reads).union(culprits))
        return self._failed(unit, key, trials.reads)

    def unit_returned(
        self, unit: Unit, key: str, items: tuple[Item, ...], reads: _Reads
    ) -> tuple[tuple[Item, ...], _Reads]:
        """Return the items and the dependencies of a unit that has not raised."""
        node = UnitKey(unit.name, key)
        self.forget(node)
        if self._world.get(unit.table, key) is not None:
            if reads and self._world.failures.is_misread(unit.table, key):
                return self._failed(unit, key, reads)
            if left_out := self._left_out(reads):
                return self._keeping(unit, key, items, reads, left_out)
        self._world.failures.clear(unit.table, key, _fallback_step(unit))
        self.kept.pop(node, None)
        return items, reads

    def _failed(self, unit: Unit, key: str, reads: _Reads) -> tuple[tuple[Item, ...], _Reads]:
        node = UnitKey(unit.name, key)
        own = Cell(unit.table, key)
        if node not in self.kept or own not in self.kept[node].causes:
            self.kept[node] = _Kept(frozenset({own}), _lost(self._desired.snapshot_of(node), ()))
        items = last = self.kept[node].items
        if (fallback := unit.fallback) is not None:
            trials = Trials(self._source, lambda reader: tuple(fallback(reader, key, last)))
            if (error := trials.run()) is None:
                items = tuple(identified(trials.result).values())
            else:
                self._world.failures.record(unit.table, key, _fallback_step(unit), error)
            reads += trials.reads
        return items, tuple(dict.fromkeys((own, *reads)))

    def _keeping(
        self, unit: Unit, key: str, items: tuple[Item, ...], reads: _Reads, causes: frozenset[Cell]
    ) -> tuple[tuple[Item, ...], _Reads]:
        node = UnitKey(unit.name, key)
        before = self.kept.get(node)
        is_known = before is not None and causes <= before.causes
        lost = _lost(before.items if before and is_known else self._desired.snapshot_of(node), items)
        self.kept[node] = _Kept(causes, lost)
        return _merged([item for item in items if not deletes_object(item)], lost), reads

    # -- Causes

    def _culprits(self, trials: Trials, *, may_leave_out: bool) -> dict[Cell, Exception]:
        """Run a function again to record its reads, and return the objects that it must leave out."""
        if trials.run() is None or not may_leave_out:
            return {}
        errors = trials.leave_out()
        read = set(self._dependencies(trials.reads))
        culprits = {}
        for name, error in errors.items():
            cell = max(trials.objects_named(name), key=read.__contains__)
            trials.get(cell.space, cell.key)  # Its next change tries again.
            culprits[cell] = error
            if self._world.replaced.get(cell) is not None:
                self._previous.setdefault(cell, self._world.replaced[cell])
        if previous := {cell: self._previous[cell] for cell in culprits if cell in self._previous}:
            trials.run_with(previous, {cell.key for cell in culprits if cell not in previous})
        return culprits

    def _left_out(self, reads: _Reads) -> frozenset[Cell]:
        answers = (self._answers.get(source) for source in reads if isinstance(source, Query))
        return frozenset[Cell]().union(*(answer.left_out for answer in answers if isinstance(answer, Incomplete)))

    def _blame(self, node: Node, errors: Mapping[Cell, Exception]) -> None:
        step = _step(node)
        for cell in self._blamed.pop(node, set()).difference(errors):
            self._world.failures.clear(cell.space, cell.key, step)
        for cell, error in errors.items():
            self._world.failures.record(cell.space, cell.key, step, error)
        if errors:
            self._blamed[node] = set(errors)
        if self._previous:
            blamed = set[Cell]().union(*self._blamed.values())
            self._previous = {cell: value for cell, value in self._previous.items() if cell in blamed}


def _step(node: Node) -> str:
    if isinstance(node, UnitKey):
        return f"unit {node.unit}"
    return f"query {getattr(node.function, '__name__', type(node.function).__name__)}"


def _fallback_step(unit: Unit) -> str:
    return f"fallback of unit {unit.name}"


def _addresses(item: Item | None) -> frozenset[Any]:
    """Return the addresses of an address set that lists them in its row, instead of as members."""
    if isinstance(item, Row) and item.table == "Address_Set":
        listed = item.columns.get("addresses")
        if isinstance(listed, frozenset):
            return listed
    return frozenset()


def _with_addresses(item: Item, addresses: frozenset[Any]) -> Row:
    assert isinstance(item, Row)
    return msgspec.structs.replace(item, columns={**item.columns, "addresses": addresses})


def _lost(before: Iterable[Item], after: Iterable[Item]) -> tuple[Item, ...]:
    """Return what only `before` has. An item for Kubernetes does not count, because its absence undoes nothing."""
    remaining = identified(after)
    lost: list[Item] = []
    for target, item in identified(before).items():
        if isinstance(item, OBJECT_ITEMS):
            continue
        if target not in remaining:
            lost.append(item)
        elif addresses := _addresses(item) - _addresses(remaining[target]):
            lost.append(_with_addresses(item, addresses))
    return tuple(lost)


def _merged(items: list[Item], lost: tuple[Item, ...]) -> tuple[Item, ...]:
    """Return the items together with the result of `_lost`."""
    others = identified(item for item in items if not isinstance(item, OBJECT_ITEMS))
    for target, item in identified(lost).items():
        present = others.get(target)
        others[target] = item if present is None else _with_addresses(present, _addresses(present) | _addresses(item))
    return (*others.values(), *(item for item in items if isinstance(item, OBJECT_ITEMS)))

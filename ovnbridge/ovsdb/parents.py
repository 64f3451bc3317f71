"""Tracks the parent of each row in the non-root tables (`TableFacts.parents`), for `replica.py`.

The parents' reference sets are processed incrementally. If a row has several parents, the oldest known one counts. A
reference set that is not replicated cannot be tracked. Its rows name their parent in a map entry instead
(`parent_hint`), which `replica.py` looks up.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypeAlias

from ovnbridge.model.ovn import TableFacts
from ovnbridge.ovsdb.tables import Changes, RowChange, SetDelta

Parent: TypeAlias = tuple[str, str]
"""The table and UUID of a parent row."""


def _references(value: Any) -> Iterable[str]:
    if value is None:
        return ()
    return (value,) if isinstance(value, str) else value


class Parents:
    """An index from a child's UUID to the rows that refer to it."""

    def __init__(self, facts: Mapping[str, TableFacts]) -> None:
        self._tracked: dict[str, list[tuple[str, str]]] = {}  # parent table → [(column, child table)]
        for child in facts.values():
            for table, column in child.parents:
                if table in facts and column not in facts[table].write_only:
                    self._tracked.setdefault(table, []).append((column, child.name))
        self.children = frozenset(child for columns in self._tracked.values() for _, child in columns)
        """The tables whose parents are tracked."""
        self._parent: dict[str, Parent] = {}
        self._others: dict[str, list[Parent]] = {}

    def of(self, child: str) -> Parent | None:
        return self._parent.get(child)

    def all_of(self, child: str) -> list[Parent]:
        """Return every row that is known to refer to the child."""
        first = self._parent.get(child)
        return [] if first is None else [first, *self._others.get(child, ())]

    def children_of(self, table: str, row: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
        """Yield the table and UUID of each child that the row refers to."""
        for column, child in self._tracked.get(table, ()):
            for uuid in _references(row.get(column)):
                yield child, uuid

    def apply(self, changes: Changes) -> set[tuple[str, str]]:
        """Apply a batch of changes. Return the table and UUID of each child whose parent may have changed."""
        touched: set[tuple[str, str]] = set()
        for table, columns in self._tracked.items():
            for uuid, change in changes.get(table, {}).items():
                for column, child in columns:
                    added, removed = _reference_changes(change, column)
                    for reference in added:
                        self._link(reference, (table, uuid))
                        touched.add((child, reference))
                    for reference in removed:
                        self._unlink(reference, (table, uuid))
                        touched.add((child, reference))
        return touched

    def _link(self, child: str, parent: Parent) -> None:
        """Record a parent. The first one stays the child's parent, and later ones wait in order."""
        known = self._parent.setdefault(child, parent)
        if known != parent:
            others = self._others.setdefault(child, [])
            if parent not in others:
                others.append(parent)

    def _unlink(self, child: str, parent: Parent) -> None:
        """Forget a parent. If it was the child's current one, the next in order takes its place."""
        others = self._others.get(child, [])
        if self._parent.get(child) == parent:
            if others:
                self._parent[child] = others.pop(0)
            else:
                del self._parent[child]
        elif parent in others:
            others.remove(parent)
        if not others:
            self._others.pop(child, None)


def _reference_changes(change: RowChange, column: str) -> tuple[Iterable[str], Iterable[str]]:
    """Return the added and the removed references of one column."""
    old, new = change.old, change.new
    if old is None:
        return _references(new.get(column) if new is not None else None), ()
    if new is None:
        return (), _references(old.get(column))
    if column not in old:
        return (), ()
    before = old[column]
    if isinstance(before, SetDelta):
        return before.added, before.removed
    was, now = set(_references(before)), set(_references(new.get(column)))
    return now - was, was - now

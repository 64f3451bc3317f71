"""The World: tables of frozen values that edges fill and compile units read, with declared indexes.

Fed by `kube/`, `ovsdb/` and `node/` edges through `put` and `replace`; drained by `engine/engine.py`, which asks
`take_changes` for the cells that changed. A value equal to the one it replaces is no change: an update of an object
that touches nothing we keep costs one comparison and reaches nobody.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from itertools import repeat
from typing import Any

import msgspec


class Cell(msgspec.Struct, frozen=True, gc=False):
    """One thing that can be read and can change: a value, the key set of a table, or one index entry.

    `space` is a table's name, `"keys:TABLE"` or `"index:NAME"`.
    """

    space: str
    key: str


class Index(msgspec.Struct, frozen=True):
    """A declared index: `keys(value)` gives the index keys under which a table's value is found."""

    name: str
    table: str
    keys: Callable[[Any], Iterable[str]]

    def entries(self, key: str, value: Any) -> Iterable[tuple[str, Hashable]]:
        """(index key, what is found there)."""
        return zip(entries, repeat(key)) if (entries := self.keys(value)) else ()


class Catalogue(msgspec.Struct, frozen=True):
    """An index of what values speak of: `mentions(value)` gives (index key, thing), and the thing is found there.

    However many values speak of it, it is there once, and nobody who looks it up notices one more or one less of them.
    Catalogues of one name are one, whatever tables they are about.
    """

    name: str
    table: str
    mentions: Callable[[Any], Iterable[tuple[str, Hashable]]]

    def entries(self, key: str, value: Any) -> Iterable[tuple[str, Hashable]]:
        """(index key, what is found there)."""
        return self.mentions(value)


class World:
    """All tables of one process, with change tracking."""

    def __init__(self, indexes: Iterable[Index | Catalogue] = ()) -> None:
        self.version = 0
        """Grows with every change."""
        self._tables: dict[str, dict[str, Any]] = {}
        self._indexes: dict[str, dict[str, dict[Any, int]]] = {}
        """Name → index key → what is found there, and how often values put it there."""
        self._by_table: dict[str, list[tuple[Index | Catalogue, str]]] = {}
        """Table → its indexes, each with the space of its cells."""
        self._key_sets: dict[str, Cell] = {}
        self._changes: dict[Cell, None] = {}
        for index in indexes:
            self._by_table.setdefault(index.table, []).append((index, f"index:{index.name}"))
            self._indexes.setdefault(index.name, {})

    def put(self, table: str, key: str, value: Any | None) -> bool:
        """Set one value, or remove it with None. Returns whether anything changed."""
        rows = self._tables.get(table)
        if rows is None:
            rows = self._tables[table] = {}
            self._key_sets[table] = Cell(f"keys:{table}", "")
        old = rows.get(key)
        if old is value or (old is not None and value is not None and old == value):
            return False
        self.version += 1
        if value is None:
            del rows[key]
        else:
            rows[key] = value
        if old is None or value is None:
            self._changes[self._key_sets[table]] = None
        self._changes[Cell(table, key)] = None
        for index, space in self._by_table.get(table, ()):
            # In this order, what both values have in an index is never missing there, and so is no change.
            if value is not None and (came := index.entries(key, value)):
                self._enter(self._indexes[index.name], space, came)
            if old is not None and (went := index.entries(key, old)):
                self._withdraw(self._indexes[index.name], space, went)
        return True

    def replace(self, table: str, values: Mapping[str, Any]) -> list[str]:
        """Make the table hold exactly `values` (after a complete list). Returns the keys that changed."""
        gone = [key for key in self._tables.get(table, ()) if key not in values]
        for key in gone:
            self.put(table, key, None)
        return gone + [key for key, value in values.items() if self.put(table, key, value)]

    def get(self, table: str, key: str) -> Any | None:
        """One value, or None."""
        try:
            return self._tables[table].get(key)  # what is asked for more often than anything else
        except KeyError:
            return None

    def keys(self, table: str) -> Iterator[str]:
        """Keys of a table, in no particular order."""
        return iter(self._tables.get(table, {}))

    def size(self, table: str) -> int:
        """Number of values in a table."""
        return len(self._tables.get(table, ()))

    def lookup(self, index: str, key: str) -> Mapping[Any, int]:
        """What is found under one index key: keys of the table's values, or what a catalogue's values speak of."""
        return self._indexes[index].get(key, _NOTHING)

    def take_changes(self) -> list[Cell]:
        """Cells that changed since the last call."""
        changes = list(self._changes)
        self._changes.clear()
        return changes

    def has_changes(self) -> bool:
        """Whether `take_changes` would return anything."""
        return bool(self._changes)

    def fork(self) -> World:
        """A World with the same values, every one of them a fresh change; shares the (frozen) values."""
        twin = World(index for group in self._by_table.values() for index, _ in group)
        for table, rows in self._tables.items():
            for key, value in rows.items():
                twin.put(table, key, value)
        return twin

    def _enter(self, found: dict[str, dict[Any, int]], space: str, entries: Iterable[tuple[str, Hashable]]) -> None:
        for entry, thing in entries:
            things = found.get(entry)
            if things is None:
                things = found[entry] = {}
            if thing in things:
                things[thing] += 1
            else:
                things[thing] = 1
                self._changes[Cell(space, entry)] = None

    def _withdraw(self, found: dict[str, dict[Any, int]], space: str, entries: Iterable[tuple[str, Hashable]]) -> None:
        for entry, thing in entries:
            things = found[entry]
            things[thing] -= 1
            if not things[thing]:
                del things[thing]
                if not things:
                    del found[entry]
                self._changes[Cell(space, entry)] = None


_NOTHING: Mapping[Any, int] = {}

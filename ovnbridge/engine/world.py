"""The World: the in-memory store of all inputs, as tables of immutable values with indexes.

Watches and database replicas write it with `put` and `replace`. The engine collects the changed cells with
`take_changes`. Storing an equal value is not a change, so an update of fields that are not decoded costs only one
comparison.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Set
from itertools import repeat
from typing import Any, Generic, TypeVar

import msgspec

from ovnbridge.engine.failures import INDEXING, Failures

E = TypeVar("E", bound=Hashable)


class UnknownTable(LookupError):
    """A unit reads a table that no feature declares. It would otherwise read None for every key."""


class IndexName(str, Generic[E]):
    """The name of a `Catalogue` whose entries are not strings. It gives `Reader.by` their type."""

    __slots__ = ()

    def catalogue(self, table: str, mentions: Callable[[Any], Iterable[tuple[str, E]]]) -> Catalogue:
        """Return the part of this index that lists one table."""
        return Catalogue(self, table, mentions)  # type: ignore[arg-type]


class Cell(msgspec.Struct, frozen=True, gc=False):
    """The unit of dependency tracking: one value, the key set of a table, or the entries of one index key.

    `space` is a table's name, `"keys:TABLE"` or `"index:NAME"`.
    """

    space: str
    key: str


class Index(msgspec.Struct, frozen=True):
    """A secondary index of a table. `keys(value)` returns the index keys under which the value's key is listed."""

    name: str
    table: str
    keys: Callable[[Any], Iterable[str]]

    def entries(self, key: str, value: Any) -> Iterable[tuple[str, Hashable]]:
        """Return the (index key, table key) pairs for a value."""
        return zip(entries, repeat(key)) if (entries := self.keys(value)) else ()


def filtered_index(name: str, table: str, applies: Callable[[Any], object]) -> Index:
    """Return an index that lists the objects for which `applies` is true, all under the empty key."""

    def keys(value: Any) -> tuple[str, ...]:
        return ("",) if applies(value) else ()

    return Index(name, table, keys)


class Catalogue(msgspec.Struct, frozen=True):
    """A reference-counted index. `mentions(value)` returns (index key, entry) pairs.

    An entry is listed once, however many values produce it. Readers are invalidated only when an entry first appears or
    last disappears. Catalogues with the same name form one index, even across tables. For entries other than
    strings, use `IndexName.catalogue`.
    """

    name: str
    table: str
    mentions: Callable[[Any], Iterable[tuple[str, str]]]

    def entries(self, key: str, value: Any) -> Iterable[tuple[str, Hashable]]:
        """Return the (index key, entry) pairs for a value."""
        return self.mentions(value)


_Entries = tuple[tuple[str, Hashable], ...]


class World:
    """All tables of one process, with change tracking."""

    def __init__(self, indexes: Iterable[Index | Catalogue] = (), tables: Set[str] | None = None) -> None:
        """With `tables`, a unit may read only those, and any other that has had a value."""
        self._declared = tables
        self.version = 0
        """Incremented on every change."""
        self.failures = Failures()
        self._listed: dict[tuple[str, str], dict[Index | Catalogue, _Entries]] = {}
        """By table and key, the entries of the indexes that raised for the value. They cannot be computed again."""
        self._tables: dict[str, dict[str, Any]] = {}
        self._indexes: dict[str, dict[str, dict[Any, int]]] = {}
        """Reference counts by index name, index key and entry."""
        self._by_table: dict[str, list[tuple[Index | Catalogue, str]]] = {}
        """The indexes of each table, with the `Cell.space` of each."""
        self._key_sets: dict[str, Cell] = {}
        self._changes: dict[Cell, None] = {}
        self.replaced: dict[Cell, Any] = {}
        """What each changed cell had when the engine last had no work left."""
        self.add_indexes(indexes)

    def add_indexes(self, indexes: Iterable[Index | Catalogue]) -> None:
        """Maintain more indexes from now on. They also list the present values. A known index is skipped."""
        for index in indexes:
            space, entries = f"index:{index.name}", self._indexes.setdefault(index.name, {})
            known = self._by_table.setdefault(index.table, [])
            if (index, space) in known:
                continue
            known.append((index, space))
            for key, value in self._tables.get(index.table, {}).items():
                self._enter(entries, space, self._entries(index, key, value, ()))

    def put(self, table: str, key: str, value: Any | None) -> bool:
        """Set one value, or remove it with None. Return whether anything changed."""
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
        cell = Cell(table, key)
        self._changes[cell] = None
        self.replaced.setdefault(cell, old)
        listed = self._listed.pop((table, key), None) if self._listed else None
        for index, space in self._by_table.get(table, ()):
            if listed and index in listed:
                went = listed[index]
            else:
                went = tuple(index.entries(key, old)) if old is not None else ()
            try:
                came = tuple(index.entries(key, value)) if value is not None else ()
                hash(came)
            except Exception:  # noqa: BLE001 - `_entries` records it
                came = self._entries(index, key, value, went)
            if came != went:
                # Add before removing, so that an entry common to both values never disappears and causes no change.
                self._enter(self._indexes[index.name], space, came)
                self._withdraw(self._indexes[index.name], space, went)
        if listed and (table, key) not in self._listed:
            self.failures.clear(table, key, INDEXING)
        return True

    def _entries(self, index: Index | Catalogue, key: str, value: Any, previous: _Entries) -> _Entries:
        """Return a value's entries. If the index raises, return those that it gave before that, and the previous."""
        entries: list[tuple[str, Hashable]] = []
        try:
            for entry in index.entries(key, value):
                hash(entry)
                entries.append(entry)
        except Exception as error:  # noqa: BLE001 - recorded
            self.failures.record(index.table, key, INDEXING, error)
            entries = list(dict.fromkeys((*previous, *entries)))
            self._listed.setdefault((index.table, key), {})[index] = tuple(entries)
        return tuple(entries)

    def entries_of(self, index: Index | Catalogue, key: str) -> _Entries:
        """Return the entries under which an index lists a present value."""
        listed = self._listed.get((index.table, key), {})
        if index in listed:
            return listed[index]
        value = self.get(index.table, key)
        return tuple(index.entries(key, value)) if value is not None else ()

    def replace(self, table: str, values: Mapping[str, Any]) -> list[str]:
        """Replace a table's content with `values`. Return the keys that changed."""
        gone = [key for key in self._tables.get(table, ()) if key not in values]
        for key in gone:
            self.put(table, key, None)
        return gone + [key for key, value in values.items() if self.put(table, key, value)]

    def get(self, table: str, key: str) -> Any | None:
        """Return one value, or None."""
        return self._tables.get(table, _NOTHING).get(key)

    def read(self, table: str, key: str) -> Any | None:
        """Return one value for a unit, or None. Raises UnknownTable."""
        rows = self._tables.get(table)  # This is the hottest path.
        if rows is not None:
            return rows.get(key)
        self.require(table)
        return None

    def keys(self, table: str) -> Iterator[str]:
        """Iterate over the keys of a table, in no particular order."""
        return iter(self._tables.get(table, {}))

    def require(self, table: str) -> None:
        """Raise UnknownTable unless a unit may read a table."""
        if self._declared is not None and table not in self._declared and table not in self._tables:
            raise UnknownTable(f"{table}: declare it in `kinds`, `facts` or `tables` of a feature")

    def tables(self) -> Iterator[str]:
        """Iterate over the names of the tables that have had a value."""
        return iter(self._tables)

    def size(self, table: str) -> int:
        """Return the number of values in a table."""
        return len(self._tables.get(table, ()))

    def lookup(self, index: str, key: str) -> Mapping[Any, int]:
        """Return the entries of an index for one key, with their reference counts."""
        return self._indexes[index].get(key, _NOTHING)

    def take_changes(self) -> list[Cell]:
        """Return and clear the cells that changed since the last call."""
        changes = list(self._changes)
        self._changes.clear()
        return changes

    def has_changes(self) -> bool:
        """Return whether `take_changes` would return anything."""
        return bool(self._changes)

    def fork(self) -> World:
        """Return a new World that shares these values, with all of them marked as changed."""
        twin = World((index for group in self._by_table.values() for index, _ in group), self._declared)
        for table, rows in self._tables.items():
            for key, value in rows.items():
                twin.put(table, key, value)
        return twin

    def _enter(self, found: dict[str, dict[Any, int]], space: str, entries: Iterable[tuple[str, Hashable]]) -> None:
        for entry, member in entries:
            counts = found.get(entry)
            if counts is None:
                counts = found[entry] = {}
            if member in counts:
                counts[member] += 1
            else:
                counts[member] = 1
                self._changes[Cell(space, entry)] = None

    def _withdraw(self, found: dict[str, dict[Any, int]], space: str, entries: Iterable[tuple[str, Hashable]]) -> None:
        for entry, member in entries:
            counts = found[entry]
            counts[member] -= 1
            if not counts[member]:
                del counts[member]
                if not counts:
                    del found[entry]
                self._changes[Cell(space, entry)] = None


_NOTHING: Mapping[Any, int] = {}

"""A Reader that shows the World with one object replaced, without modifying the World.

Query results that do not depend on that object come from the engine's cache. A review's cost therefore depends on what
the change affects, and not on the size of the cluster.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Arguments, Reader
from ovnbridge.engine.world import Catalogue, Cell, Index

V = TypeVar("V")


class Speculation(Reader):
    """Reads the World with `value` at (`table`, `key`). A `value` of None means that the object is deleted."""

    def __init__(
        self, engine: Engine, indexes: Iterable[Index | Catalogue], table: str, key: str, value: Any | None
    ) -> None:
        super().__init__(engine)
        self._candidate = Cell(table, key)
        self._value = value
        old = self._world.get(table, key)
        self._entries: dict[tuple[str, str], dict[Any, bool]] = {}
        """By (index, key), whether each affected entry is present after the change."""
        for index in indexes:
            if index.table == table:
                before = Counter(self._world.entries_of(index, key))
                after = set(index.entries(key, value)) if value is not None else set()
                for entry, member in before.keys() ^ after:
                    others = self._world.lookup(index.name, entry).get(member, 0) > before[entry, member]
                    self._entries.setdefault((index.name, entry), {})[member] = (entry, member) in after or others
        cells = [self._candidate, *(Cell(f"index:{name}", entry) for name, entry in self._entries)]
        if (old is None) != (value is None):
            cells.append(Cell(f"keys:{table}", ""))
        self._is_unaffected = engine.unaffected(cells)
        self._answers: dict[tuple[Callable[..., Any], tuple[Any, ...]], Any] = {}

    def get(self, table: type[Any] | str, key: str) -> Any | None:
        """Return one value, or None."""
        if not isinstance(table, str):
            table = table.__name__
        return self._value if Cell(table, key) == self._candidate else self._world.get(table, key)

    def keys(self, table: str) -> list[str]:
        """Return the sorted keys of a table."""
        keys = set(self._world.keys(table))
        if table == self._candidate.space:
            if self._value is None:
                keys.discard(self._candidate.key)
            else:
                keys.add(self._candidate.key)
        return sorted(keys)

    def by(self, index: str, key: str) -> list[Any]:
        """Return the sorted entries of an `Index` or `Catalogue` for one key."""
        members = set(self._world.lookup(index, key))
        for member, present in self._entries.get((index, key), {}).items():
            if present:
                members.add(member)
            else:
                members.discard(member)
        return sorted(members)

    def any(self, index: str, key: str) -> bool:
        """Return whether an index has any entry for a key."""
        if (index, key) in self._entries:
            return bool(self.by(index, key))
        return bool(self._world.lookup(index, key))

    def query(self, function: Callable[[Reader, *Arguments], V], *arguments: *Arguments) -> V:
        """Return the result of `function(reader, *arguments)` in the modified World."""
        if self._is_unaffected(function, arguments):
            return super().query(function, *arguments)
        query = (function, arguments)
        if query not in self._answers:
            self._answers[query] = function(self, *arguments)
        return self._answers[query]  # type: ignore[no-any-return]

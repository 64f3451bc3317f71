"""Defines units, queries, and the `Reader` through which both read the World.

`engine/engine.py` turns the recorded reads into dependencies. `engine/check.py` ignores them.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable
from typing import Any, Protocol, TypeAlias, TypeVar, TypeVarTuple, overload

import msgspec

from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.items import Item
from ovnbridge.engine.world import Cell, E, IndexName, World
from ovnbridge.former import former_members, former_names

V = TypeVar("V")
F = TypeVar("F", bound=Callable[..., Any])
Arguments = TypeVarTuple("Arguments")


class Unit(msgspec.Struct, frozen=True):
    """A compile function, and the World table for whose keys it runs.

    `run(reader, key)` must be pure. It is called for every key of `table`, and once more after a key is deleted, when
    it must yield nothing. If `needed(reader)` is given, the unit is skipped for all keys while that returns false.

    While `run` raises, the unit keeps its last items. `fallback(reader, key, last_items)` can yield others instead. Of
    two items for one target, the later one counts.
    """

    name: str
    table: str
    run: Callable[[Reader, str], Iterable[Item]]
    needed: Callable[[Reader], bool] | None = None
    fallback: Callable[[Reader, str, tuple[Item, ...]], Iterable[Item]] | None = None


class Query(msgspec.Struct, frozen=True, cache_hash=True):
    """A memoised call: a function and its arguments."""

    function: Callable[..., Any]
    arguments: tuple[Any, ...]


Node: TypeAlias = UnitKey | Query
Source: TypeAlias = Cell | Query


def memoised(function: F) -> F:
    """Mark a function that is run with `Reader.query`, which caches its result for all readers.

    The function must be pure, and no reader may change its result. An iterator would be empty for the second reader.
    """
    if inspect.isgeneratorfunction(function):
        raise TypeError(f"the query {function.__name__} must return its result, and not yield it")
    function.is_memoised = True  # type: ignore[attr-defined]
    return function


class QuerySource(Protocol):
    """The source of a Reader's World and query results."""

    world: World

    def ask(self, query: Query) -> Any:
        """Return the result of a query."""


@former_members(noted="call_and_record")
class Reader:
    """Gives a unit or query access to the World, and records every read as a dependency."""

    def __init__(self, engine: QuerySource) -> None:
        self._engine = engine
        self._world = engine.world
        self._seen: dict[Source, None] = {}

    def call_and_record(self, function: Callable[..., V], *arguments: Any) -> tuple[V, tuple[Source, ...]]:
        """Call `function(reader, *arguments)`, and return its result and what it read."""
        outer, self._seen = self._seen, {}
        try:
            return function(self, *arguments), tuple(self._seen)
        finally:
            self._seen = outer

    @overload
    def get(self, table: type[V], key: str) -> V | None: ...

    @overload
    def get(self, table: str, key: str) -> Any | None: ...

    def get(self, table: type[V] | str, key: str) -> Any | None:
        """Return one World value, or None. Name a Kubernetes kind by its type: `get(Pod, "default/web")`."""
        if not isinstance(table, str):
            table = table.__name__
        self._seen[Cell(table, key)] = None
        return self._world.read(table, key)

    def keys(self, table: str) -> list[str]:
        """Return the sorted keys of a table."""
        self._seen[Cell(f"keys:{table}", "")] = None
        self._world.require(table)
        return sorted(self._world.keys(table))

    @overload
    def all(self, table: type[V]) -> list[V]: ...

    @overload
    def all(self, table: str) -> list[Any]: ...

    def all(self, table: type[V] | str) -> list[Any]:
        """Return a table's values, sorted by key. Each is a dependency, so use this for small tables or in a query."""
        if not isinstance(table, str):
            table = table.__name__
        return [self.get(table, key) for key in self.keys(table)]

    @overload
    def by(self, index: IndexName[E], key: str) -> list[E]: ...  # type: ignore[overload-overlap]

    @overload
    def by(self, index: str, key: str) -> list[str]: ...

    def by(self, index: str, key: str) -> list[Any]:
        """Return the sorted entries of an `Index` or `Catalogue` for one key."""
        self._seen[Cell(f"index:{index}", key)] = None
        return sorted(self._world.lookup(index, key))

    def any(self, index: str, key: str) -> bool:
        """Return whether an index has any entry for a key."""
        self._seen[Cell(f"index:{index}", key)] = None
        return bool(self._world.lookup(index, key))

    def query(self, function: Callable[[Reader, *Arguments], V], *arguments: *Arguments) -> V:
        """Return the memoised result of `function(reader, *arguments)`. The arguments must be hashable."""
        query = Query(function, arguments)
        self._seen[query] = None
        return self._engine.ask(query)  # type: ignore[no-any-return]


former_names(__name__, Asked="QuerySource")

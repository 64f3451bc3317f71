"""How compile functions look at the World: units, questions, and the Reader that notes what they look at.

Units and queries are given a `Reader` by `engine/engine.py`, which makes dependencies of the notes, or by
`engine/check.py`, which takes none.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Protocol, TypeAlias, TypeVar, overload

import msgspec

from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.items import Item
from ovnbridge.engine.world import Cell, World

V = TypeVar("V")


class Unit(msgspec.Struct, frozen=True):
    """A compile function with the World table whose keys it is run for.

    `run(reader, key)` must be pure; it is called for every key of `table`, also once more when the key is gone (its
    reads then find nothing and it must yield nothing). `needed(reader)`, if given, says whether it may yield anything
    for any key: as long as it does not, the unit is not called, and costs nothing.
    """

    name: str
    table: str
    run: Callable[[Reader, str], Iterable[Item]]
    needed: Callable[[Reader], bool] | None = None


class Query(msgspec.Struct, frozen=True):
    """A memoised question: the function and its arguments."""

    function: Callable[..., Any]
    arguments: tuple[Any, ...]


Node: TypeAlias = UnitKey | Query
Source: TypeAlias = Cell | Query


class Asked(Protocol):
    """Whom a Reader asks."""

    world: World

    def ask(self, query: Query) -> Any:
        """The answer of a query."""


class Reader:
    """What a unit or query may look at; everything looked at is recorded as a dependency."""

    def __init__(self, engine: Asked) -> None:
        self._engine = engine
        self._world = engine.world
        self._seen: dict[Source, None] = {}

    def noted(self, function: Callable[..., V], *arguments: Any) -> tuple[V, tuple[Source, ...]]:
        """What `function(reader, *arguments)` answers, and what it looks at for it."""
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
        """One World value, or None. Tables of Kubernetes kinds are named by their type: `get(Pod, "default/web")`."""
        if not isinstance(table, str):
            table = table.__name__
        self._seen[Cell(table, key)] = None
        return self._world.get(table, key)

    def keys(self, table: str) -> list[str]:
        """All keys of a table, sorted."""
        self._seen[Cell(f"keys:{table}", "")] = None
        return sorted(self._world.keys(table))

    @overload
    def all(self, table: type[V]) -> list[V]: ...

    @overload
    def all(self, table: str) -> list[Any]: ...

    def all(self, table: type[V] | str) -> list[Any]:
        """All values of a table, by sorted key. Costs a dependency each: for small tables or inside a query."""
        if not isinstance(table, str):
            table = table.__name__
        return [self.get(table, key) for key in self.keys(table)]

    def by(self, index: str, key: str) -> list[Any]:
        """What is found under one entry of a declared index (keys) or catalogue, sorted."""
        self._seen[Cell(f"index:{index}", key)] = None
        return sorted(self._world.lookup(index, key))

    def any(self, index: str, key: str) -> bool:
        """Whether anything is found under one entry of a declared index."""
        self._seen[Cell(f"index:{index}", key)] = None
        return bool(self._world.lookup(index, key))

    def query(self, function: Callable[..., V], *arguments: Any) -> V:
        """The memoised answer of `function(reader, *arguments)`; arguments must be hashable."""
        query = Query(function, arguments)
        self._seen[query] = None
        return self._engine.ask(query)  # type: ignore[no-any-return]

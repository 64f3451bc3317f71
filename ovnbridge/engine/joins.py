"""Finds the objects that make a join raise, and computes its result without them.

A join is a unit or a query that lists many objects for a result that all of them share, such as a node's set of all
subnets. It is pure, so it can run again with fewer names in its lists. Bisection finds one bad object among a thousand
in about twenty runs.

Leaving out is wrong for a function that chooses from a list: a pod would get another subnet, because its own is left
out. So only a unit without an object of its own, and a query without arguments, count as joins.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Set
from typing import Any, Final

from ovnbridge.engine.reader import Arguments, QuerySource, Reader, Source
from ovnbridge.engine.world import Cell

_MAX_RUNS: Final = 200
"""The search blocks the event loop. If it needs more runs, the whole join fails."""


class Trials(Reader):
    """Runs one function several times, and records the reads of all runs, also of those that raise."""

    def __init__(self, source: QuerySource, function: Callable[[Reader], Any]) -> None:
        super().__init__(source)
        self.result: Any = None
        """The result of the last run that succeeded."""
        self._function = function
        self._hidden: Set[str] = frozenset()
        self._listed: dict[str, None] = {}
        self._substitutes: Mapping[Cell, Any] = {}

    @property
    def reads(self) -> tuple[Source, ...]:
        """What any run has read."""
        return tuple(self._seen)

    def run(self, hidden: Set[str] = frozenset()) -> Exception | None:
        """Run the function without these names in its lists. Return its exception, if any."""
        self._hidden = hidden
        try:
            self.result = self._function(self)
        except Exception as error:  # noqa: BLE001 - the caller records it
            return error
        return None

    def leave_out(self) -> dict[str, Exception]:
        """Return the names without which the function gives `result`, or nothing if no listed object is the cause."""
        names = [name for name in self._listed if self.objects_named(name)]
        hidden = set(names)
        while self.run(hidden) is not None:
            later = [name for name in self._listed if name not in hidden and self.objects_named(name)]
            if not later:
                return {}
            names += later
            hidden.update(later)
        errors: dict[str, Exception] = {}
        groups = [names]
        for _ in range(_MAX_RUNS):
            group = groups.pop()
            error = self.run(hidden.difference(group))
            if error is None:
                hidden.difference_update(group)
            elif len(group) == 1:
                errors[group[0]] = error
            else:
                middle = len(group) // 2
                groups += (group[middle:], group[:middle])
            if not groups:
                fails_for_all = len(errors) == len(names) > 1
                return {} if fails_for_all else errors
        return {}

    def run_with(self, substitutes: Mapping[Cell, Any], hidden: Set[str]) -> None:
        """Run the function with earlier versions of some objects. If it raises, `result` stays."""
        self._substitutes = substitutes
        self.run(hidden)

    def get(self, table: Any, key: str) -> Any:
        value = super().get(table, key)
        return self._substitutes.get(Cell(table if isinstance(table, str) else table.__name__, key), value)

    def objects_named(self, name: str) -> list[Cell]:
        """Return the Kubernetes objects of any kind that have this key."""
        world = self._world
        return [Cell(table, name) for table in world.tables() if hasattr(world.get(table, name), "metadata")]

    def keys(self, table: str) -> list[str]:
        return self._visible(super().keys(table))

    def by(self, index: Any, key: str) -> list[Any]:
        return self._visible(super().by(index, key))

    def query(self, function: Callable[[Reader, *Arguments], Any], *arguments: *Arguments) -> Any:
        try:
            result = super().query(function, *arguments)
        except Exception:
            if not self._substitutes:
                raise
            result = function(self, *arguments)
        if type(result) in (tuple, list, frozenset) and all(isinstance(entry, str) for entry in result):
            return type(result)(self._visible(result))
        return result

    def _visible(self, entries: Iterable[Any]) -> list[Any]:
        self._listed.update((entry, None) for entry in entries if isinstance(entry, str))
        return [entry for entry in entries if entry not in self._hidden]

"""Decides which removals and which new ports must wait for the end of a failure.

**The problem.** A unit that fails at a process's start has no last items, and no row says which unit wrote it. Its rows
look like those of an object that was deleted while no process ran.

**The invariant.** While an object that failed at the start still fails, the process removes only what it has desired
itself. Whatever it found undesired at a row's first comparison stays: the row, or a member of it. So do the IP objects
and the other objects that it would have deleted at its start.

A failed object also gets no new port, at any time. The unit that failed may be the one that protects that port.

**Example.** A new leader cannot compile the policy `a/web`. It finds three ACLs that no unit yields, and keeps them.
Then the policy `b/db` is deleted. Its ACLs were desired at their first comparison, so they go. When `a/web` compiles
again, the three are compared once more.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from typing import Any, Final, TypeAlias

from ovnbridge.engine.failures import Failures
from ovnbridge.model.ovn import Key

_RowKey: TypeAlias = tuple[str, Key]
_ObjectKey: TypeAlias = tuple[str, str]
Part: TypeAlias = tuple[str, Any]
"""A column and one of its values, as the database has it."""

WHOLE_ROW: Final[Part] = ("", None)
_NOTHING: Final = frozenset[Part]()


class Retention:
    """What one process keeps for its failed objects. `engine/diff.py` applies it to rows."""

    def __init__(self, failures: Failures) -> None:
        self.failures = failures
        self.causes: set[_ObjectKey] = set()
        """The objects that have failed since the start."""
        self.objects: set[_ObjectKey] = set()
        """The Kubernetes objects that must not be deleted."""
        self._sources = [failures]
        self._parts: dict[_RowKey, frozenset[Part]] = {}
        """What stays of each row that has been compared."""
        self._ports: dict[_ObjectKey, set[_RowKey]] = {}
        """By incomplete object, the ports that wait for it."""

    def include(self, failures: Failures) -> None:
        """Also count these failures at the start, such as those of the informer cache."""
        self._sources.append(failures)

    def begin(self) -> bool:
        """Record what has failed when everything is compiled and nothing is written yet. Return whether any has."""
        self.causes = {key for failures in self._sources for key in failures.by_object}
        self.objects = set()
        self._parts = {}
        return bool(self.causes)

    def kept(self, row: _RowKey, undesired: Set[Part], compared: Iterable[Part] | None = None) -> frozenset[Part]:
        """Return the undesired parts of a row that must stay. `compared` limits a comparison to changed members."""
        before = self._parts.get(row)
        if compared is None:
            self._parts[row] = (frozenset(undesired) if before is None else before & undesired) or _NOTHING
        elif before:
            self._parts[row] = before.difference(compared)
        return self._parts.get(row, _NOTHING)

    def forget(self, row: _RowKey) -> None:
        """Forget a row that is neither desired nor present."""
        self._parts.pop(row, None)

    def delays(self, kind: str, key: str, port: _RowKey | None = None) -> bool:
        """Return whether an object's new port, or its status, must wait. `take_released` reports the end of that."""
        if not key or not self.failures.is_incomplete(kind, key):
            return False
        self._ports.setdefault((kind, key), set()).update([port] if port else ())
        return True

    def take_released(self) -> tuple[list[_RowKey], list[_ObjectKey]]:
        """Return the rows and objects to compare again, because their failures ended. The engine must be settled."""
        objects = [key for key in self._ports if not self.failures.is_incomplete(*key)]
        rows = [port for key in objects for port in self._ports.pop(key)]
        self.causes = {key for key in self.causes if any(key in failures.by_object for failures in self._sources)}
        if not self.causes:
            rows += (row for row, parts in self._parts.items() if parts)
            objects += self.objects
            self._parts = {}
            self.objects = set()
        return rows, objects

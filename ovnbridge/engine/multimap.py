"""Multimaps that save memory when a key has one owner or one reader, which is the usual case.

The desired store and the engine have millions of such keys, and a dict per key would dominate the controller's memory.
A single entry is stored directly, and only several entries get a dict.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, KeysView, Mapping
from typing import Any, Generic, TypeVar

K = TypeVar("K", bound=Hashable)
U = TypeVar("U", bound=tuple[str, str])
V = TypeVar("V")
N = TypeVar("N", bound=Hashable)


class _Several(dict[Any, Any]):
    """The values of one key, by unit. It remembers the smallest unit, because each of 1,000 VPCs can desire one row."""

    __slots__ = ("_winner",)

    def __init__(self, values: Mapping[Any, Any]) -> None:
        super().__init__(values)
        self._winner: Any = None

    def put(self, unit: Any, value: Any) -> None:
        self[unit] = value
        if self._winner is not None and unit < self._winner:
            self._winner = unit

    def discard(self, unit: Any) -> None:
        self.pop(unit, None)
        if unit == self._winner:
            self._winner = None

    def winner(self) -> Any:
        if self._winner is None:
            self._winner = min(self)
        return self._winner


class Owners(Generic[K, U, V]):
    """Maps each key to the units that desire it, with each unit's value. The smallest unit key wins."""

    __slots__ = ("_of",)

    def __init__(self) -> None:
        self._of: dict[K, Any] = {}
        """A (unit, value) pair, or `_Several`."""

    def put(self, key: K, unit: U, value: V) -> None:
        """Set a unit's value for a key, in constant time."""
        found = self._of.get(key)
        if found is None or (type(found) is tuple and found[0] == unit):
            self._of[key] = (unit, value)
        elif type(found) is tuple:
            self._of[key] = _Several({found[0]: found[1], unit: value})
        else:
            found.put(unit, value)

    def discard(self, key: K, unit: U) -> None:
        """Remove a unit's value for a key."""
        found = self._of.get(key)
        if type(found) is _Several:
            found.discard(unit)
            if len(found) == 1:
                (self._of[key],) = found.items()
        elif found is not None and found[0] == unit:
            del self._of[key]

    def first(self, key: K) -> V | None:
        """Return the winning value for a key, or None."""
        found = self._of.get(key)
        if found is None:
            return None
        value: V = found[found.winner()] if type(found) is _Several else found[1]
        return value

    def owner(self, key: K) -> U | None:
        """Return the winning unit for a key, or None."""
        found = self._of.get(key)
        if found is None:
            return None
        unit: U = found.winner() if type(found) is _Several else found[0]
        return unit

    def all(self, key: K) -> Mapping[U, V]:
        """Return all values for a key, by unit."""
        found = self._of.get(key)
        if found is None:
            return {}
        return found if isinstance(found, dict) else {found[0]: found[1]}

    def shared(self) -> list[K]:
        """Return the keys that have several units."""
        return [key for key, found in self._of.items() if type(found) is _Several]

    def keys(self) -> KeysView[K]:
        """Return all keys."""
        return self._of.keys()

    def __contains__(self, key: object) -> bool:
        return key in self._of

    def __iter__(self) -> Iterator[K]:
        return iter(self._of)

    def __len__(self) -> int:
        return len(self._of)


class Links(Generic[K, N]):
    """Maps each source to its readers, in insertion order."""

    __slots__ = ("_of",)

    def __init__(self) -> None:
        self._of: dict[K, Any] = {}
        """The single reader, or a dict whose keys are the readers."""

    def add(self, source: K, reader: N) -> bool:
        """Add a reader, and return whether it is the first."""
        found = self._of.get(source)
        if found is None:
            self._of[source] = reader
            return True
        if type(found) is dict:
            found[reader] = None
        elif found != reader:
            self._of[source] = {found: None, reader: None}
        return False

    def discard(self, source: K, reader: N) -> bool:
        """Remove a reader, and return whether it was the last."""
        found = self._of.get(source)
        if type(found) is dict:
            found.pop(reader, None)
            if len(found) == 1:
                (self._of[source],) = found
            return False
        if found is None or found != reader:
            return False
        del self._of[source]
        return True

    def of(self, source: K) -> Iterable[N]:
        """Return the readers of a source."""
        found = self._of.get(source)
        if found is None:
            return ()
        return found if isinstance(found, dict) else (found,)

    def count(self, source: K) -> int:
        """Return the number of readers of a source."""
        found = self._of.get(source)
        return len(found) if isinstance(found, dict) else int(found is not None)

    def has(self, source: K, reader: N) -> bool:
        """Return whether `reader` reads `source`."""
        found = self._of.get(source)
        return reader in found if isinstance(found, dict) else found is not None and found == reader

    def __contains__(self, source: object) -> bool:
        return source in self._of

"""Tracks the keys whose transaction was in flight when the connection broke.

A server restart drops any transaction once, but a row that the server cannot parse breaks the connection every time. A
transaction is therefore retried unchanged at first. After the third disconnect it is bisected, as a rejected one is.
The row that this isolates is deferred, and later sent in a transaction of its own.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ovnbridge.ovsdb.replica import RowKey

_SUSPECT_AFTER: Final = 3


class Losses:
    """Counts the consecutive disconnects during which each key was in flight."""

    def __init__(self) -> None:
        self._times: dict[RowKey, int] = {}
        self._alone: set[RowKey] = set()

    def __bool__(self) -> bool:
        """Return whether any key is tracked."""
        return bool(self._times)

    @property
    def searching(self) -> bool:
        """Whether the cause of a disconnect is still unknown. Only one transaction is in flight meanwhile."""
        return len(self._times) > len(self._alone)

    def count(self, keys: Iterable[RowKey]) -> bool:
        """Count a disconnect for these keys, and return whether they should be bisected."""
        most = 0
        for key in keys:
            self._times[key] = times = self._times.get(key, 0) + 1
            most = max(most, times)
        return most >= _SUSPECT_AFTER

    def isolate(self, key: RowKey) -> None:
        """Mark a key as the cause of the disconnects."""
        self._alone.add(key)

    def alone(self, key: RowKey) -> bool:
        """Return whether a key must be sent in a transaction of its own."""
        return key in self._alone

    def clear(self, key: RowKey) -> None:
        """Forget a key that is committed or has no changes."""
        self._times.pop(key, None)
        self._alone.discard(key)

"""Tracks keys whose transaction was in flight when the connection broke.

Kept for `committer.py`. A server that restarts takes whatever is in flight with it; a row that the server cannot even
read does so each time it is sent. A transaction is therefore tried again as it is, and from the third loss on divided
like a refused one. The key that is left alone with its losses is held, and travels alone from then on.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ovnbridge.ovsdb.replica import RowKey

_PATIENCE: Final = 3


class Losses:
    """How often in a row each key was in flight when the connection ended."""

    def __init__(self) -> None:
        self._times: dict[RowKey, int] = {}
        self._alone: set[RowKey] = set()

    def __bool__(self) -> bool:
        """Whether anything is remembered."""
        return bool(self._times)

    @property
    def searching(self) -> bool:
        """Whether it is open whose fault the losses are: then one transaction is in flight at a time."""
        return len(self._times) > len(self._alone)

    def count(self, keys: Iterable[RowKey]) -> bool:
        """The connection ended with these keys in flight; whether that is enough to suspect them."""
        most = 0
        for key in keys:
            self._times[key] = times = self._times.get(key, 0) + 1
            most = max(most, times)
        return most >= _PATIENCE

    def isolate(self, key: RowKey) -> None:
        """It is this key's fault."""
        self._alone.add(key)

    def alone(self, key: RowKey) -> bool:
        """Whether the key must not be sent with others."""
        return key in self._alone

    def clear(self, key: RowKey) -> None:
        """The key is committed, or there is nothing to commit."""
        self._times.pop(key, None)
        self._alone.discard(key)

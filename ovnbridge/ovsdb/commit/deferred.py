"""Tracks the keys that cannot be committed now: rejected by the database, or waiting for a missing row.

A rejected key is retried after 1 s, 2 s, … 60 s, and a waiting key when the missing row appears. A touch retries either
at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from ovnbridge.former import former_members
from ovnbridge.ovsdb.replica import RowKey

_FIRST_DELAY, _LAST_DELAY = 1.0, 60.0


@former_members(hold="defer")
class Deferred:
    """The rejected and the waiting keys. The committer calls `retry(key)` whenever it diffs a key."""

    def __init__(self, touch: Callable[[RowKey], None]) -> None:
        self.refused: dict[RowKey, str] = {}
        """The database's error for each rejected key."""
        self.waiting: dict[RowKey, tuple[RowKey, ...]] = {}
        """The missing rows that each waiting key refers to."""
        self._touch = touch
        self._failures: dict[RowKey, int] = {}
        self._timers: dict[RowKey, asyncio.TimerHandle] = {}
        self._waiters: dict[RowKey, dict[RowKey, None]] = {}

    def __bool__(self) -> bool:
        """Return whether any key is tracked."""
        return bool(self.refused or self.waiting or self._failures)

    def __contains__(self, key: RowKey) -> bool:
        return key in self.refused or key in self.waiting

    def defer(self, key: RowKey, reason: str) -> float:
        """Record that the database rejected a key. Return the seconds until its retry."""
        self._failures[key] = self._failures.get(key, 0) + 1
        self.refused[key] = reason
        delay = self.delay(key)
        if (timer := self._timers.pop(key, None)) is not None:
            timer.cancel()
        self._timers[key] = asyncio.get_running_loop().call_later(delay, self._touch, key)
        return delay

    def has_failed(self, key: RowKey) -> bool:
        """Return whether a key was rejected since its last commit."""
        return key in self._failures

    def delay(self, key: RowKey) -> float:
        """Return the seconds between a key's last rejection and its retry."""
        return min(_FIRST_DELAY * (1 << min(self._failures[key] - 1, 10)), _LAST_DELAY)

    def wait(self, key: RowKey, missing: Iterable[RowKey]) -> None:
        """Record that a key refers to rows that do not exist."""
        self.waiting[key] = tuple(missing)
        for target in self.waiting[key]:
            self._waiters.setdefault(target, {})[key] = None

    def appeared(self, touched: set[RowKey]) -> None:
        """Touch the keys that wait for any of these changed rows."""
        if self._waiters:
            for target in self._waiters.keys() & touched:
                for key in self._waiters[target]:
                    self._touch(key)

    def retry(self, key: RowKey) -> None:
        """Stop deferring a key for a new attempt. Its failure count is kept until `clear`."""
        if self.refused.pop(key, None) is not None:
            self._timers.pop(key).cancel()
        for target in self.waiting.pop(key, ()):
            waiters = self._waiters.get(target, {})
            waiters.pop(key, None)
            if not waiters:
                self._waiters.pop(target, None)

    def clear(self, key: RowKey) -> None:
        """Reset the failure count of a committed key."""
        self._failures.pop(key, None)

    def stop(self) -> None:
        """Cancel the retries."""
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()

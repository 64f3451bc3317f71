"""Knows whether a process has work left, for `GET /activity`.

The problem: a test that expects a drop must know that its last change is in force, and silence does not prove that.

The invariant: each queue or reconcile loop whose result a packet or an object can show has a `Work` or a `Wakeup`. So
the process has applied all that it has received when `report` lists nothing. Periodic checks do not count, and neither
do retries of what the kernel or a server has rejected.

Example: a watch delivers a NetworkPolicy, and the report lists `reactor`. The reactor queues the ACLs before it rests,
so the report lists `committer of OVN_Northbound`. After the commit it lists nothing, and has one more transaction.
"""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Callable
from typing import Final, Literal

import msgspec


class Report(msgspec.Struct, frozen=True):
    """The state of all work in a process."""

    busy: list[str]
    transactions: int
    """The OVSDB transactions so far. Two idle reports with one number show that nothing was written between them."""


class Work:
    """One kind of work. It is in the report for as long as its owner refers to it."""

    def __init__(self, name: str, is_pending: Callable[[], bool], transactions: Callable[[], int] = lambda: 0) -> None:
        self.name = name
        self.is_pending = is_pending
        self.transactions = transactions
        _ALL.add(self)


class Wakeup(asyncio.Event):
    """The event on which one reconcile loop rests. The loop has work from `set` until it waits again."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._is_waiting = False
        self._task: asyncio.Task[object] | None = None
        self._work = Work(name, self._is_pending)

    async def wait(self) -> Literal[True]:
        """Rest until the event is set."""
        self._task = asyncio.current_task()
        self._is_waiting = True
        try:
            return await super().wait()
        finally:
            self._is_waiting = False

    def _is_pending(self) -> bool:
        is_running = self._task is not None and not self._task.done()
        return is_running and (self.is_set() or not self._is_waiting)


_ALL: Final[weakref.WeakSet[Work]] = weakref.WeakSet()


def report() -> Report:
    """Return what this process is working on."""
    busy = sorted(work.name for work in _ALL if work.is_pending())
    return Report(busy, sum(work.transactions() for work in _ALL))

"""Runs the self-check in a live process: verifies the engine's cache, and finds database rows that have drifted.

`Reactor.self_check` starts it. It blocks the event loop for at most one slice, pauses between slices, and compares only
settled state, so it can run at any time.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, Protocol, TypeVar

import msgspec

from ovnbridge.engine.check import Check, Difference
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.engine import Engine
from ovnbridge.former import former_members
from ovnbridge.observe.log import logger

log = logger(__name__)

T = TypeVar("T")

SLICE: Final = 0.01
"""Seconds of checking before yielding to other tasks."""
REST: Final = 0.02
"""Seconds to pause between slices."""
LOGGED: Final = 20
"""Maximum number of differences that one pass logs in full."""
_LENGTH: Final = 600


class Checked(msgspec.Struct):
    """The results of one self-check, or of all since the process started."""

    passes: int = 0
    things: int = 0
    """Number of queries, units and merged items compared."""
    rows: int = 0
    """Number of rows compared with the database."""
    cpu: float = 0.0
    """CPU time in seconds."""
    differences: Counter[str] = msgspec.field(default_factory=Counter)
    """Wrong cached values by kind ("Query", "Row", "Member", …). Each one indicates a bug."""
    drift: Counter[str] = msgspec.field(default_factory=Counter)
    """Database rows that differed from the desired state with no write pending, by table."""

    def add(self, other: Checked) -> None:
        """Add the results of another pass."""
        self.passes += other.passes
        self.things += other.things
        self.rows += other.rows
        self.cpu += other.cpu
        self.differences += other.differences
        self.drift += other.drift


@former_members(pump="run_slice")
class Checkable(Protocol):
    """The part of the reactor that the self-check uses."""

    engine: Engine

    def run_slice(self) -> bool:
        """Run one slice of the reconcile loop. Return whether work is left."""

    def all_rows(self) -> Iterable[RowKey]:
        """Return the keys of all desired and existing rows, or none if this process is not writing."""

    def under_way(self, row: RowKey) -> bool:
        """Return whether a row is queued or being written."""

    def rows_changed(self, keys: Iterable[RowKey]) -> None:
        """Compare these rows and write the difference."""


class SelfCheck:
    """Runs the self-checks of one reactor, one at a time."""

    def __init__(self, reactor: Checkable) -> None:
        self.total = Checked()
        self.compare: Callable[..., Sequence[Any]] | None = None
        """Returns the changes for a (table, key) without recording the comparison."""
        self._reactor = reactor
        self._one = asyncio.Lock()
        self._cpu = 0.0

    async def run(self) -> Checked:
        """Run one pass, and count, log and repair every difference."""
        async with self._one:
            found, self._cpu = Checked(passes=1), 0.0
            async for count, steps in self._sliced(Check(self._reactor.engine).steps()):
                found.things += count
                for difference in (d for differences in steps for d in differences):
                    found.differences[difference.kind] += 1
                    self._log_difference(difference, found.differences.total())
            async for count, rows in self._sliced(self._drift()):
                found.rows += count
                for row, changes in rows:
                    found.drift[row[0]] += 1
                    self._log_drift(row, changes, found.drift.total())
                self._reactor.rows_changed([row for row, _ in rows])
            found.cpu = self._cpu
            self.total.add(found)
            self._log_pass(found)
        while self._reactor.run_slice():
            await asyncio.sleep(0)
        return found

    def _drift(self) -> Iterator[tuple[RowKey, Sequence[Any]] | None]:
        """Yield once for each row: its changes, or None if it has none or a write to it is under way."""
        if self.compare is not None:
            for row in self._reactor.all_rows():
                changes = () if self._reactor.under_way(row) else self.compare(*row)
                yield (row, changes) if changes else None

    async def _sliced(self, steps: Iterator[T | None]) -> AsyncIterator[tuple[int, list[T]]]:
        """Run `steps` in slices, and yield each slice's number of steps and its findings.

        The engine is settled before each slice, and other tasks run in between.
        """
        more = True
        while more:
            await asyncio.sleep(REST)
            while self._reactor.run_slice():
                await asyncio.sleep(0)
            began, end = time.thread_time(), time.monotonic() + SLICE
            count, found, more = 0, list[T](), False
            for step in steps:
                count += 1
                if step:
                    found.append(step)
                if time.monotonic() >= end:
                    more = True
                    break
            self._cpu += time.thread_time() - began
            yield count, found

    def _log_difference(self, found: Difference, number: int) -> None:
        """Log only the first LOGGED differences. `number` is the position of this one."""
        if number <= LOGGED:
            log.error(
                "self-check repaired a cached value",
                kind=found.kind,
                owner=found.owner,
                kept=_short(found.kept),
                right=_short(found.right),
            )

    def _log_drift(self, row: RowKey, changes: Sequence[Any], number: int) -> None:
        if number <= LOGGED:
            table, key = row
            log.warning("self-check found drift", table=table, key=key, changes=_short(list(changes)))

    def _log_pass(self, found: Checked) -> None:
        wrong = found.differences.total() + found.drift.total()
        log.log(
            logging.ERROR if wrong else logging.INFO,
            "self-check",
            things=found.things,
            rows=found.rows,
            cpu=round(found.cpu, 2),
            differences=dict(found.differences),
            drift=dict(found.drift),
        )


def _short(value: Any) -> str:
    text = repr(value)
    return text if len(text) <= _LENGTH else f"{text[:_LENGTH]}… ({len(text)} characters)"

"""Remembers when something was counted, in bounded memory, so that an answer can be limited to a period. Pure.

A timeline has one cell for each step of time in which something happened, with the first time, the last time and the
sum. Steps begin at 30 seconds. When all timelines together have too many cells, `fit` gives the longest ones longer
steps. So a rare connection keeps its times, and only a busy one is counted more coarsely.

A period takes each cell that it overlaps as a whole. It is exact if its ends are multiples of the step.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from datetime import datetime
from math import inf
from typing import Final, NamedTuple

MAX_CELLS: Final = 300_000
"""The cells of all timelines of one owner. Each takes 24 bytes."""
FIT_EVERY: Final = 10_000
"""The number of additions after which an owner calls `fit`."""
FIRST_STEP: Final = 30
_STEPS: Final = (FIRST_STEP, 60, 300, 900, 1800, 3600, 3 * 3600, 6 * 3600, 86400)
"""Each is a multiple of the one before it. Beyond the last, steps double."""
_FIELDS: Final = 3


class Span(NamedTuple):
    """The first and the last time as seconds since 1970, and the sum of the counts."""

    first: float
    last: float
    total: int


def longer_step(step: int) -> int:
    """Return the step that follows another."""
    return next((longer for longer in _STEPS if longer > step), 2 * step)


class Timeline:
    """Takes counts in any order. An owner has tens of thousands, so the cells share one array."""

    __slots__ = ("_cells", "step")

    def __init__(self) -> None:
        self.step = FIRST_STEP
        self._cells = array("d")

    def __len__(self) -> int:
        return len(self._cells) // _FIELDS

    def add(self, time: datetime, count: int) -> None:
        """Count something at a time."""
        seconds = time.timestamp()
        self._add(seconds, seconds, count)

    def _add(self, first: float, last: float, count: float) -> None:
        cells = self._cells
        start = first - first % self.step
        at = len(cells)
        if at and cells[-_FIELDS] >= start:
            at -= _FIELDS
            if cells[at] >= start + self.step:
                at = _FIELDS * bisect_left(range(0, at, _FIELDS), start, key=cells.__getitem__)
        if at == len(cells) or cells[at] >= start + self.step:
            cells[at:at] = array("d", (first, last, count))
        else:
            cells[at] = min(cells[at], first)
            cells[at + 1] = max(cells[at + 1], last)
            cells[at + 2] += count

    def _overlapping(self, since: datetime | None, until: datetime | None) -> array[float]:
        cells = self._cells
        if since is None and until is None:
            return cells
        firsts = range(0, len(cells), _FIELDS)
        lasts = range(1, len(cells), _FIELDS)
        start = bisect_left(lasts, since.timestamp() if since else -inf, key=cells.__getitem__)
        end = bisect_right(firsts, until.timestamp() if until else inf, key=cells.__getitem__)
        return cells[start * _FIELDS : end * _FIELDS]

    def within(self, since: datetime | None, until: datetime | None) -> Span | None:
        """Return the sum of the cells that overlap a period, or None if there is none."""
        cells = self._overlapping(since, until)
        return Span(cells[0], cells[-2], int(sum(cells[2::_FIELDS]))) if cells else None

    def cells(self, since: datetime | None = None, until: datetime | None = None) -> Iterator[tuple[float, float]]:
        """Yield the first time and the sum of each cell that overlaps a period."""
        cells = self._overlapping(since, until)
        return zip(cells[::_FIELDS], cells[2::_FIELDS], strict=True)

    def coarsen(self) -> None:
        """Join the cells into those of the next step."""
        cells, self._cells = self._cells, array("d")
        self.step = longer_step(self.step)
        for at in range(0, len(cells), _FIELDS):
            self._add(*cells[at : at + _FIELDS])


def fit(timelines: Iterable[Timeline]) -> None:
    """Coarsen the longest timelines until those with several cells have at most `MAX_CELLS`."""
    several = [timeline for timeline in timelines if len(timeline) > 1]
    while sum(map(len, several)) > MAX_CELLS:
        longest = max(map(len, several))
        for timeline in several:
            if 2 * len(timeline) > longest:
                timeline.coarsen()
        several = [timeline for timeline in several if len(timeline) > 1]

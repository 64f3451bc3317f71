"""Delays the writer for an object that needs the same write again right after each write. No I/O.

Such a loop means that another program reverts the write, or that two units revert each other. An object that changes
often for other reasons needs different or less frequent writes, and is not delayed for long.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.kube.lanes import ObjectKey

AT_ONCE: Final = 0.5
"""The seconds after a write within which the next one continues a series."""
FREE: Final = 16
"""The number of writes in a series that are never delayed."""
ENDLESS: Final = 200
"""The length of a series after which every write waits `FIRST_DELAY`, even if the writes differ."""
FIRST_DELAY: Final = 0.25
MAX_DELAY_SECONDS: Final = 30.0
_REMEMBERED: Final = 3.0
"""The seconds for which an object's last write is remembered. The next write of a series must finish within them."""
_COMPARED: Final = 8
"""The number of earlier writes that each write is compared with."""


class _Series:
    __slots__ = ("delay", "ended", "length", "recent")

    def __init__(self) -> None:
        self.length = 0
        self.ended = 0.0
        self.delay = 0.0
        self.recent: deque[object] | None = None


class Repeats:
    """Tracks the series of writes of each object. All times are on the caller's monotonic clock."""

    def __init__(self) -> None:
        self._series: OrderedDict[ObjectKey, _Series] = OrderedDict()
        """Ordered by the time of the last write, oldest first."""
        self._delayed: dict[ObjectKey, _Series] = {}

    def delay(self, key: ObjectKey, now: float, content: Callable[[], object]) -> float:
        """Return the seconds that a write must wait. `content` returns the write without its timestamps."""
        series = self._series.get(key)
        if series is None or now - series.ended > AT_ONCE:
            return 0.0
        if series.length < FREE - _COMPARED:
            return 0.0
        if series.recent is None:
            series.recent = deque(maxlen=_COMPARED)
        write = content()
        repeated = write in series.recent
        series.recent.append(write)
        if series.length < FREE or not (repeated or series.length >= ENDLESS):
            return 0.0
        series.delay = min(max(2 * series.delay, FIRST_DELAY), MAX_DELAY_SECONDS) if repeated else FIRST_DELAY
        self._delayed[key] = self._series.pop(key)
        return series.delay

    def finished(self, key: ObjectKey, started: float, now: float, *, wrote: bool) -> None:
        """Record the end of an object's turn, which began at `started`."""
        delayed = self._delayed.pop(key, None) if self._delayed else None
        if not wrote:
            return
        series = self._series.pop(key, None)
        if delayed is not None or series is None or started - series.ended > AT_ONCE:
            series = delayed or _Series()
        series.length, series.ended = series.length + 1, now
        self._series[key] = series
        while now - next(iter(self._series.values())).ended > _REMEMBERED:
            self._series.popitem(last=False)


former_names(__name__, LONGEST_DELAY="MAX_DELAY_SECONDS")

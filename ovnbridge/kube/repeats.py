"""Slows the writer down for an object that needs the same write again right after each write. No I/O.

Such a loop has two causes: another program undoes the write, or two units undo each other's. An object that changes
often for other reasons needs different writes, or needs them at its own pace, and is not delayed for long.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from ovnbridge.kube.lanes import ObjectKey

AT_ONCE: Final = 0.5
"""Seconds after a write within which the need for another one continues a series."""
FREE: Final = 16
"""Writes of a series that are never delayed."""
ENDLESS: Final = 200
"""Writes of a series after which each waits `FIRST_DELAY`, also if it differs from the earlier ones."""
FIRST_DELAY: Final = 0.25
LONGEST_DELAY: Final = 30.0
_REMEMBERED: Final = 3.0
"""Seconds for which the last write of an object is kept. The next turn of a series must end within them."""
_COMPARED: Final = 8
"""Earlier writes of a series with which a write is compared."""


class _Series:
    __slots__ = ("delay", "ended", "length", "recent")

    def __init__(self) -> None:
        self.length = 0
        self.ended = 0.0
        self.delay = 0.0
        self.recent: deque[object] | None = None


class Repeats:
    """Series of writes by object. All times are of the caller's monotonic clock."""

    def __init__(self) -> None:
        self._series: OrderedDict[ObjectKey, _Series] = OrderedDict()
        """The object that was written longest ago comes first."""
        self._delayed: dict[ObjectKey, _Series] = {}

    def delay(self, key: ObjectKey, now: float, content: Callable[[], object]) -> float:
        """Return the seconds for which a needed write must wait. `content` returns it without its timestamps."""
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
        series.delay = min(max(2 * series.delay, FIRST_DELAY), LONGEST_DELAY) if repeated else FIRST_DELAY
        self._delayed[key] = self._series.pop(key)
        return series.delay

    def finished(self, key: ObjectKey, started: float, now: float, *, wrote: bool) -> None:
        """Note the end of an object's turn, which began at `started`."""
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

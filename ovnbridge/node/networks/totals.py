"""Adds up counters that come and go into totals that only grow.

**The problem.** A total has several sources, such as one OpenFlow flow for each floating IP. A source vanishes when its
gateway fails over. Their plain sum would then fall, and Prometheus would take the rest for new traffic after a reset.

**The invariant.** A total grows by what each source has gained since the last reading. The totals and those readings
are saved together, so a restart of the agent loses nothing, and repeats nothing.

**Example.** Two flows read 70 and 30, and the total is 100. The first vanishes, and the second reaches 35. The total is
105. The first returns and reads 2, which makes 107.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON


class Series(NamedTuple):
    """What a total counts. `via` is the subnet or VPC behind an exit that a VPC can have several of."""

    vpc: str
    unit: str
    direction: str = ""
    exit: str = ""
    via: str = ""


NO_TOTAL: Final = Series("", "")
"""The series of a source that counts for nothing now. If it does later, it then adds only what it gains."""


class Reading(NamedTuple):
    """The present value of one source of a total."""

    source: str
    series: Series
    value: int


class _Saved(msgspec.Struct, frozen=True):
    totals: list[tuple[Series, int]] = []
    readings: list[Reading] = []


class Totals:
    """The totals of this node. Their file is in memory, and goes with the kernel's counters at a reboot."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            self._saved = msgspec.json.decode(path.read_bytes(), type=_Saved)
        except (OSError, *INVALID_JSON):
            self._saved = _Saved()
        self.values = dict(self._saved.totals)
        self._readings = self._saved.readings

    def add(self, readings: Iterable[Reading]) -> set[Series]:
        """Take the readings of all sources, and return the totals that have grown."""
        before = {reading.source: reading.value for reading in self._readings}
        self._readings = [reading for reading in readings if reading.value]
        grown = set()
        for source, series, value in self._readings:
            last = before.get(source, 0)
            gain = value - last if value >= last else value
            if gain and series.vpc:
                self.values[series] = self.values.get(series, 0) + gain
                grown.add(series)
        return grown

    def save(self, exists: Callable[[str], bool]) -> None:
        """Forget the VPCs that are gone, and write the file if anything has changed. Raises OSError."""
        self.values = {series: value for series, value in self.values.items() if exists(series.vpc)}
        saved = _Saved(list(self.values.items()), self._readings)
        if saved != self._saved:
            draft = self._path.with_suffix(".new")
            draft.write_bytes(msgspec.json.encode(saved))
            draft.replace(self._path)
            self._saved = saved

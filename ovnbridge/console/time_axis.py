"""Adds up the timelines of rows into the bars of a time axis. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

import msgspec

from ovnbridge.operations.flows.flow import VERDICTS, FlowFilter, NodeRecords
from ovnbridge.operations.flows.timeline import FIRST_STEP, Timeline, longer_step

MAX_BARS: Final = 200
_LEAST_BARS: Final = 40
"""The axis of a cluster that has just begun to record starts earlier, so that its bars stay narrow."""


class Axis(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/flow-times`. Bar N begins N times `step` seconds after `start`. Counts are by verdict."""

    start: datetime | None = None
    step: int = FIRST_STEP
    counts: dict[str, list[int]] = {}


def axis_of(timelines: Sequence[tuple[str, Timeline]], nodes: Iterable[NodeRecords], wanted: FlowFilter) -> Axis:
    """Return the axis of the wanted period. It spans the nodes' records, so that another filter keeps its scale."""
    times = [moment.timestamp() for node in nodes for moment in (node.since, node.until) if moment is not None]
    for _, timeline in timelines:
        if span := timeline.within(None, None):
            times += (span.first, span.last)
    if not times:
        return Axis()
    last = min(max(times), wanted.until.timestamp()) if wanted.until else max(times)
    earliest = min(*times, max(times) - _LEAST_BARS * FIRST_STEP)
    first = max(earliest, wanted.since.timestamp()) if wanted.since else earliest
    if last < first:
        return Axis()
    step = max((timeline.step for _, timeline in timelines), default=FIRST_STEP)  # a cell must lie within one bar
    while last // step - first // step >= MAX_BARS:
        step = longer_step(step)
    start = first - first % step
    bars = int((last - start) // step) + 1
    counts: dict[str, list[int]] = {verdict: [0] * bars for verdict in VERDICTS}
    for verdict, timeline in timelines:
        if sums := counts.get(verdict):
            for time, count in timeline.cells(wanted.since, wanted.until):
                sums[int((time - start) // step)] += int(count)
    return Axis(start=datetime.fromtimestamp(start, UTC), step=step, counts=counts)

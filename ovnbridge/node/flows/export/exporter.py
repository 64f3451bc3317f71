"""Takes the recorder's new records once a second, and offers them to each sink with the periods that they cover."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from ovnbridge.model.flows.flow import Coverage, Period
from ovnbridge.model.flows.traffic import APPLICATION
from ovnbridge.model.flows.wire import Record
from ovnbridge.node.flows.export.namer import Namer
from ovnbridge.node.flows.export.sink import Sink
from ovnbridge.node.flows.export.templates import Format
from ovnbridge.node.flows.recorder import Recorder
from ovnbridge.observe.metrics import Metrics

_TICK: Final = 1.0
_BATCH: Final = 1000
"""The records that are formatted without a pause for the agent's other work."""
_REUSED_BYTES: Final = 4 << 20
_COVERAGE_SECONDS: Final = 30.0
_DELAY: Final = 2.0
"""ovs-vswitchd can delay a record this long, so the export covers only the time before that."""
_CLOSE_SECONDS: Final = 2.0


class Exporter:
    """Exports the records of one recorder. Without `all_traffic`, it leaves out probes and checks."""

    def __init__(self, recorder: Recorder, namer: Namer, sinks: Mapping[Sink, Format], *, all_traffic: bool) -> None:
        self._recorder, self._namer, self._sinks, self._all_traffic = recorder, namer, sinks, all_traffic
        self._covered_until: float | None = None
        """The end of the last period, or None while the node does not record."""
        self._reported_lost = dict.fromkeys(sinks, 0)
        self._batches: list[list[Record]] = []
        recorder._for_export = []
        # After it has freed a block of this size, glibc reuses the memory of batches. Otherwise each batch gets new
        # pages from the kernel, which costs more than formatting its records.
        bytes(_REUSED_BYTES)

    async def run(self) -> None:
        """Export until cancelled, and then deliver the rest."""
        try:
            while True:
                await asyncio.sleep(_TICK)
                await self._export_new()
                self._cover(closing=False)
        finally:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CLOSE_SECONDS):
                    await self._export_new()
                    self._cover(closing=True)
            await asyncio.gather(*(asyncio.to_thread(sink.close, _CLOSE_SECONDS) for sink in self._sinks))

    async def _export_new(self) -> None:
        records, self._recorder._for_export = self._recorder._for_export or [], []
        if not self._all_traffic:
            records = [record for record in records if record.traffic == APPLICATION]
        self._batches += (records[start : start + _BATCH] for start in range(0, len(records), _BATCH))
        self._namer.start_round()
        while self._batches:  # a batch stays in the list until it is offered, because the task can be cancelled
            await self._offer(self._batches[0])
            del self._batches[0]
            await asyncio.sleep(0)

    async def _offer(self, records: Sequence[Record]) -> None:
        templates = await self._namer.templates(records)
        rendered = {form: form.render(records, own) for form, own in templates.items()}
        for sink, form in self._sinks.items():
            sink.offer(rendered[form], len(records))

    def _cover(self, *, closing: bool) -> None:
        """Write a period when recording starts, when it ends, and at intervals."""
        recorder, now = self._recorder, time.time()
        recording = recorder.started is not None and not recorder.paused
        if self._covered_until is None:
            if recording:
                resumed = recorder.gaps[-1][1] if recorder.gaps else None
                self._covered_until = max(recorder.started or now, resumed or 0)
                self._write_period(self._covered_until, self._covered_until)
            return
        since, until = self._covered_until, max(now - _DELAY, self._covered_until)
        if closing or not recording or until - since >= _COVERAGE_SECONDS:
            self._write_period(since, until)
            self._covered_until = until if recording else None

    def _write_period(self, since: float, until: float) -> None:
        not_received = sum(self._recorder.lost.values())
        for sink, form in self._sinks.items():
            lost = sink.lost + not_received
            period = Period(_moment(since), _moment(until), lost - self._reported_lost[sink])
            self._reported_lost[sink] = lost
            sink.offer(form.coverage(Coverage(period, self._recorder.node_name)), 0)

    async def publish(self, metrics: Metrics) -> None:
        """Replace the samples of the export's metrics."""
        node = self._recorder.node_name
        await metrics.family(
            "ovnbridge_flow_export_records_total",
            "Flow records that a destination of the export took",
            ("node_name", "destination"),
            (((node, sink.name), sink.written) for sink in self._sinks),
            kind="counter",
        )
        await metrics.family(
            "ovnbridge_flow_export_lost_total",
            "Flow records that a destination of the export refused, or for which it was too slow",
            ("node_name", "destination"),
            (((node, sink.name), sink.lost) for sink in self._sinks),
            kind="counter",
        )
        await metrics.family(
            "ovnbridge_flow_export_unnamed_total",
            "Exported flow records that lack names, because the controller did not answer",
            ("node_name",),
            [((node,), self._namer.unnamed)],
            kind="counter",
        )


def _moment(seconds: float) -> datetime:
    return datetime.fromtimestamp(round(seconds, 3), UTC)

"""Takes the recorder's new records once a second, and offers them to each sink with the periods that they cover."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import time
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from ovnbridge.kube.connection import Connection
from ovnbridge.model.flows.flow import Coverage, Period
from ovnbridge.model.flows.traffic import APPLICATION
from ovnbridge.model.flows.wire import Record
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.flows.export.files import RotatedFile, StandardOutput
from ovnbridge.node.flows.export.namer import ControllerClient, Namer
from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Sink
from ovnbridge.node.flows.export.templates import Format, JsonLines, LogRecords
from ovnbridge.node.flows.recorder import Recorder
from ovnbridge.observe.http import HealthServer
from ovnbridge.observe.metrics import Metrics

_TICK: Final = 1.0
_BATCH: Final = 1000
"""The records that are formatted without a pause for the agent's other work."""
_COVERAGE_SECONDS: Final = 30.0
_DELAY: Final = 2.0
"""ovs-vswitchd can delay a record this long, so the export covers only the time before that."""
_CLOSE_SECONDS: Final = 2.0


class Exporter:
    """Exports the records of one recorder. Without `all_traffic`, it leaves out probes and checks."""

    def __init__(self, recorder: Recorder, namer: Namer, sinks: Mapping[Sink, Format], *, all_traffic: bool) -> None:
        self._recorder = recorder
        self._namer = namer
        self._sinks = sinks
        self._all_traffic = all_traffic
        self._covered_until: float | None = None
        """The end of the last period, or None while the node does not record."""
        self._reported_lost = dict.fromkeys(sinks, 0)
        self._batches: list[list[Record]] = []
        recorder.keep_for_export()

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
        records = self._recorder.take_for_export()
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
        recorder = self._recorder
        now = time.time()
        recording = recorder.started is not None and not recorder.paused
        if self._covered_until is None:
            if recording:
                resumed = recorder.gaps[-1][1] if recorder.gaps else None
                self._covered_until = max(recorder.started or now, resumed or 0)
                self._write_period(self._covered_until, self._covered_until)
            return
        since = self._covered_until
        until = max(now - _DELAY, self._covered_until)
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


async def export(
    settings: argparse.Namespace, recorder: Recorder, cluster: ClusterView, connection: Connection, health: HealthServer
) -> None:
    """Export the recorder's records until cancelled. Raises Unusable."""

    def vpc_of(name: str) -> str:
        subnet = cluster.subnets.get(name)
        return (subnet.spec.vpc or settings.cluster_router) if subnet is not None else ""

    sinks = _sinks(settings, recorder.node_name)
    controller = ControllerClient(connection, settings.pod_namespace, settings.flow_export_controller)
    namer = Namer(recorder.node_name, recorder.holders, sinks.values(), controller.names, vpc_of)
    exporter = Exporter(recorder, namer, sinks, all_traffic=settings.flow_export_traffic == "all")
    health.before_scrape(lambda: exporter.publish(health.metrics))
    try:
        await exporter.run()
    finally:
        await controller.close()


def _sinks(settings: argparse.Namespace, node: str) -> dict[Sink, Format]:
    sinks: dict[Sink, Format] = {}
    lines = JsonLines()
    if settings.flow_export_otlp:
        sinks[Sink("otlp", Receiver(settings.flow_export_otlp, node, os.environ))] = LogRecords()
    if settings.flow_export_stdout:
        sinks[Sink("stdout", StandardOutput())] = lines
    if settings.flow_export_dir:
        size = settings.flow_export_file_mib << 20
        files = settings.flow_export_files
        sinks[Sink("file", RotatedFile(Path(settings.flow_export_dir), node, size=size, files=files))] = lines
    return sinks

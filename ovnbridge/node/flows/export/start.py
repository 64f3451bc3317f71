"""Builds the export from the agent's flags."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from ovnbridge.kube.connection import Connection
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.flows.export.exporter import Exporter
from ovnbridge.node.flows.export.files import RotatedFile, StandardOutput
from ovnbridge.node.flows.export.namer import Namer
from ovnbridge.node.flows.export.names import ControllerClient
from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Sink
from ovnbridge.node.flows.export.templates import Format, JsonLines, LogRecords
from ovnbridge.node.flows.recorder import Recorder
from ovnbridge.observe.http import HealthServer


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
        size, files = settings.flow_export_file_mib << 20, settings.flow_export_files
        sinks[Sink("file", RotatedFile(Path(settings.flow_export_dir), node, size=size, files=files))] = lines
    return sinks

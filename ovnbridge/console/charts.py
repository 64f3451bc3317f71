"""Adds up flows for the page's two charts: the edges of the service map, and the bars of the time axis. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

import msgspec

from ovnbridge.model.flows.flow import Endpoint, Flow, port_label
from ovnbridge.operations.flows.flow import VERDICTS, FlowFilter, NodeRecords, Verdict
from ovnbridge.operations.flows.timeline import FIRST_STEP, Timeline, longer_step

_MAX_MAPPED_ADDRESSES: Final = 6
_OTHER_ADDRESSES: Final = "other addresses"
_OTHER_CLIENTS: Final = "other clients"
MAX_BARS: Final = 200
_LEAST_BARS: Final = 40
"""The axis of a cluster that has just begun to record starts earlier, so that its bars stay narrow."""


class Edge(msgspec.Struct, frozen=True):
    """The rows between two workloads or addresses that have one verdict."""

    source: str
    target: str
    verdict: Verdict
    ports: tuple[str, ...]
    packets: int


def port_text(flow: Flow) -> str:
    """Format the destination port as the commands take it, such as `tcp/80`."""
    return port_label(flow.protocol, flow.destination.port)


def workload_text(end: Endpoint) -> str:
    """Name an end by its workload as `namespace/name`, or else by its node or address."""
    name = end.workload or end.pod
    return f"{end.namespace}/{name}" if end.namespace else name or end.address


def edges_of(flows: Sequence[Flow]) -> list[Edge]:
    """Many addresses without a name would fill the map, so they then share one box as sources and one as targets."""
    ends = (end for flow in flows for end in (flow.source, flow.destination))
    are_many = len({end.address for end in ends if _map_name(end) == end.address}) > _MAX_MAPPED_ADDRESSES

    def name(end: Endpoint, shared: str) -> str:
        return shared if are_many and _map_name(end) == end.address else _map_name(end)

    groups: dict[tuple[str, str, Verdict], list[Flow]] = {}
    for flow in flows:
        key = name(flow.source, _OTHER_CLIENTS), name(flow.destination, _OTHER_ADDRESSES), flow.verdict
        groups.setdefault(key, []).append(flow)
    edges = []
    for key, group in groups.items():
        ports = sorted({port_text(flow) for flow in group})
        edges.append(Edge(*key, tuple(ports[:10]), sum(flow.packets for flow in group)))
    return edges


def _map_name(end: Endpoint) -> str:
    if end.workload or end.pod:
        return workload_text(end)
    if end.services:
        return f"Service {end.services[0]}"
    if end.vpn_peer:
        return f"VPN peer {end.vpn_peer}"
    return f"EIP {end.eip}" if end.eip else end.address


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

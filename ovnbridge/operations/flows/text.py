"""Formats flows and the state of the nodes' records as text."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime

from ovnbridge.model.address import host_port
from ovnbridge.model.names import abridged
from ovnbridge.operations.flows.flow import Endpoint, Flow, NodeRecords


def clock(moment: datetime) -> str:
    """Return the time of day in UTC."""
    return moment.strftime("%H:%M:%S")


def name_of(end: Endpoint) -> str:
    """Return the name of an end's pod or node, or else its address."""
    if end.pod:
        return f"{end.namespace}/{end.pod}"
    return f"node/{end.workload}" if end.workload else end.address


def _end(end: Endpoint) -> str:
    place = host_port(end.address, end.port) if end.port else end.address
    return f"{name_of(end)} ({place})" if end.workload else place


def flow_line(flow: Flow) -> str:
    """Format one flow."""
    packets = f", {flow.packets} packets" if flow.packets > 1 else ""
    ends = f"{_end(flow.source)} → {_end(flow.destination)} {flow.protocol}"
    where = f"{flow.direction} on {flow.node} in {flow.vpc or 'a deleted subnet'}{packets}"
    return f"{clock(flow.time)} {flow.verdict:<10} {ends}, {where}. {flow.explanation}"


def shortcomings(nodes: Iterable[NodeRecords]) -> Iterator[str]:
    """Yield a message for each reason why flows may be missing."""
    reasons: dict[str, list[str]] = {}
    for node in nodes:
        if node.reason:
            reasons.setdefault(node.reason, []).append(node.node)
        for gap in node.gaps:
            if gap.end is not None:
                yield f"{node.node} recorded nothing from {clock(gap.start)} to {clock(gap.end)}: too many samples"
        if node.lost:
            yield f"{node.node} has lost {node.lost} records"
    for reason, names in reasons.items():
        yield f"{abridged(names, 5)}: {reason}"

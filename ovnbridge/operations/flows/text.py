"""Formats flows and the state of the nodes' records as text."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from ovnbridge.model.address import host_port
from ovnbridge.model.flows.flow import Endpoint, Flow
from ovnbridge.model.names import abridged
from ovnbridge.operations.flows.flow import NodeRecords

_REMARKS: Final = {
    "probe": " A kubelet's probe.",
    "check": " A check of ovnbridge.",
    "unanswered": " No answer: the client repeated its SYN.",
    "midstream": " Picked up in the middle: the source may be the server.",
}


def clock(moment: datetime) -> str:
    """Return the time of day in UTC."""
    return moment.astimezone(UTC).strftime("%H:%M:%S")


def date_and_time(moment: datetime) -> str:
    """Return the date and the time of day in UTC."""
    return f"{moment.astimezone(UTC):%F %T}"


def is_today(moment: datetime) -> bool:
    """Return whether the time of day in UTC is enough to tell a moment."""
    return moment.astimezone(UTC).date() == datetime.now(UTC).date()


def time_text(moment: datetime, *, dated: bool) -> str:
    """Return the time of day in UTC, after its date if `dated`."""
    return date_and_time(moment) if dated else clock(moment)


def name_of(end: Endpoint) -> str:
    """Return the name of an end's pod or node, or else its address."""
    if end.pod:
        return f"{end.namespace}/{end.pod}"
    return f"node/{end.workload}" if end.workload else end.address


def _endpoint_text(end: Endpoint) -> str:
    place = host_port(end.address, end.port) if end.port else end.address
    frontends = [f"Service {name}" for name in end.services]
    if end.eip:
        frontends.append(f"EIP {end.eip}")
    if end.vpn_peer:
        frontends.append(f"VPN peer {end.vpn_peer}")
    if end.workload:
        return f"{name_of(end)} ({', '.join((place, *frontends))})"
    return f"{', '.join(frontends)} ({place})" if frontends else place


def flow_line(flow: Flow, *, dated: bool = False) -> str:
    """Format one flow."""
    packets = f", {flow.packets} packets" if flow.packets > 1 else ""
    ends = f"{_endpoint_text(flow.source)} → {_endpoint_text(flow.destination)} {flow.protocol}"
    where = f"{flow.direction} on {flow.node} in {flow.vpc or 'a deleted subnet'}{packets}"
    remarks = "".join(_REMARKS.get(word, "") for word in (flow.traffic, flow.handshake))
    return f"{time_text(flow.time, dated=dated)} {flow.verdict:<10} {ends}, {where}. {flow.explanation}{remarks}"


def shortcomings(nodes: Iterable[NodeRecords]) -> Iterator[str]:
    """Yield a message for each reason why flows may be missing."""
    reasons: dict[str, list[str]] = {}
    for node in nodes:
        name = node.node or "a node"
        if node.reason:
            reasons.setdefault(node.reason, []).append(name)
        for gap in node.gaps:
            if gap.end is not None:
                period = f"from {date_and_time(gap.start)} to {date_and_time(gap.end)}"
                yield f"{name} recorded nothing {period}: {gap.reason}"
        if node.more_gaps:
            yield f"{name} has {node.more_gaps} shorter gaps"
        if node.lost:
            yield f"{name} has lost {node.lost} records"
    for reason, names in reasons.items():
        yield f"{abridged(names, 5)}: {reason}"

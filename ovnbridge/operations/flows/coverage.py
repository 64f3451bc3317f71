"""States the period for which an answer has the records of all nodes. Every command and view uses this. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

import msgspec

from ovnbridge.engine.world import World
from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.flows.traffic import APPLICATION
from ovnbridge.model.flows.wire import Ring
from ovnbridge.model.kube import Node
from ovnbridge.model.names import abridged, annotation
from ovnbridge.operations.flows.flow import FlowFilter, NodeRecords
from ovnbridge.operations.flows.text import date_and_time, shortcomings

_ABSENT: Final = "The files have no records of this node."


class Covered(msgspec.Struct, frozen=True, kw_only=True):
    """The period that all nodes with records have in common. `since` and `until` are None if there is none.

    `drops_since` is the start of that period for drops alone. `missing` are the nodes without records.
    """

    since: datetime | None = None
    until: datetime | None = None
    drops_since: datetime | None = None
    nodes: int = 0
    missing: tuple[str, ...] = ()


def ring_of(flow: Flow) -> Ring:
    """Return the ring in which an agent keeps a flow's record."""
    if flow.traffic != APPLICATION:
        return "other"
    return "allowed" if flow.verdict == "allowed" else "dropped"


def note_left_out(left_out: dict[Ring, datetime], flows: Iterable[Flow]) -> None:
    """Raise the time of the newest flow of each ring that an answer lacks."""
    for flow in flows:
        ring = ring_of(flow)
        left_out[ring] = max(flow.time, left_out.get(ring, flow.time))


def shortened(node: NodeRecords, left_out: Mapping[Ring, datetime]) -> NodeRecords:
    """Return a node whose periods begin after the flows that an answer lacks."""
    if node.since is None or not left_out:
        return node

    def later(since: datetime, *rings: Ring) -> datetime:
        return max([since, *(left_out[ring] for ring in rings if ring in left_out)])

    return replace(
        node,
        since=later(node.since, "allowed", "dropped"),
        drops_since=later(node.drops_since or node.since, "dropped"),
        probes_since=later(node.probes_since or node.since, "other"),
    )


def covered(nodes: Sequence[NodeRecords], wanted: FlowFilter) -> Covered:
    """Return the period in which the nodes have all flows that a filter selects."""
    present = [node for node in nodes if _has_records(node)]
    missing = tuple(node.node for node in nodes if not _has_records(node))
    if not present:
        return Covered(missing=missing)
    since = max(_covered_since(node, wanted) for node in present)
    drops_since = max(_covered_since(node, replace(wanted, verdict="dropped")) for node in present)
    until = min((node.until for node in present if node.until is not None), default=None)
    if until is not None and until < since:
        return Covered(nodes=len(present), missing=missing)
    if wanted.verdict == "allowed":
        drops_since = since
    return Covered(since=since, until=until, drops_since=drops_since, nodes=len(present), missing=missing)


def _has_records(node: NodeRecords) -> bool:
    return node.since is not None and node.state in ("recording", "paused")


def _covered_since(node: NodeRecords, wanted: FlowFilter) -> datetime:
    assert node.since is not None
    application = node.since
    if wanted.verdict not in ("", "allowed"):
        application = node.drops_since or node.since
    if wanted.traffic == APPLICATION:
        return application
    probes = node.probes_since or node.since
    return probes if wanted.traffic else max(probes, application)


def with_absent(nodes: Sequence[NodeRecords], world: World) -> tuple[NodeRecords, ...]:
    """Add the nodes of a cluster that have an agent, and of which exported files have no line."""
    known = {node.node for node in nodes}
    with_agent = (name for name in world.keys("Node") if _has_agent(world.get("Node", name)))
    absent = (NodeRecords(node=name, state="off", reason=_ABSENT) for name in sorted(with_agent) if name not in known)
    return (*nodes, *absent)


def _has_agent(node: Node | None) -> bool:
    return node is not None and bool(node.metadata.annotation(annotation("chassis")))


def statements(nodes: Sequence[NodeRecords], wanted: FlowFilter) -> Iterator[str]:
    """Yield the period, and then each reason why flows may be missing."""
    period = covered(nodes, wanted)
    who = f"{period.nodes} of {len(nodes)} nodes" if period.missing else _nodes_text(nodes)
    if period.since is not None:
        end = f" to {date_and_time(period.until)}" if period.until is not None else ""
        yield f"the records of {who} cover the time from {date_and_time(period.since)}{end} UTC"
    elif period.nodes:
        yield f"the records of {who} have no period in common: {abridged(list(_periods(nodes)), 5)}"
    yield from shortcomings(nodes)


def _nodes_text(nodes: Sequence[NodeRecords]) -> str:
    if len(nodes) == 1:
        return nodes[0].node or "one node"
    return f"all {len(nodes)} nodes"


def _periods(nodes: Iterable[NodeRecords]) -> Iterator[str]:
    for node in nodes:
        if node.since is not None and node.until is not None:
            yield f"{node.node or 'a node'} from {date_and_time(node.since)} to {date_and_time(node.until)}"

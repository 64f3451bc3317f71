"""Folds flow records into one row for each connection and verdict."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.console.charts import Axis, Edge, axis_of, edges_of
from ovnbridge.console.viewer import Viewer
from ovnbridge.former import former_names
from ovnbridge.model.flows.flow import Endpoint, Flow, Policy
from ovnbridge.model.flows.wire import Ring
from ovnbridge.operations.flows import timeline
from ovnbridge.operations.flows.coverage import Covered, covered, note_left_out, ring_of, shortened
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowFilter, FlowReader, NodeRecords
from ovnbridge.operations.flows.source import Extent, FlowSource, ReaderSource
from ovnbridge.operations.flows.tally import Tally
from ovnbridge.operations.flows.timeline import Timeline

MAX_KEPT: Final = 20_000
"""The rows of allowed connections in memory, and those of drops. Probes and checks have a tenth of that."""
MAX_ROWS: Final = 300
MAX_EDGES: Final = 150
_SAME_ATTEMPT: Final = timedelta(seconds=3)
_ORDER: Final = {"dropped": 0, "would-drop": 1, "allowed": 2}


class _Key(NamedTuple):
    connection: tuple[object, ...]
    direction: str
    verdict: str


class Latest(msgspec.Struct, frozen=True):
    """What the latest record of a row has in place of the row's time, source port and sum."""

    time: datetime
    source_port: int
    packets: int


class Address(msgspec.Struct, frozen=True):
    """One address of a group, with the sum of its flows and the time of its latest."""

    address: str
    packets: int
    last: datetime


class Group(msgspec.Struct, frozen=True):
    """The outside addresses at one `side` of a row: `source` or `destination`. `busiest` has the first of `count`."""

    side: str
    count: int
    busiest: tuple[Address, ...]


class Row(msgspec.Struct, frozen=True):
    """The latest flow of a connection. Its `packets` is the sum since `first`, over all source ports.

    With a wanted period, `first` and the flow's time and sum are those within the period.
    `egress` has the policies that let the connection leave its source, if the flow is that at its destination.
    """

    flow: Flow
    first: datetime
    egress: tuple[Policy, ...] = ()
    latest: Latest | None = None
    group: Group | None = None


@dataclass(slots=True)
class _Kept:
    """What the flows of one row have added up to. Most flows change only `latest` and the count."""

    flow: Flow
    first: datetime
    latest: Latest
    times: Timeline
    packets: int = 0

    def add(self, flow: Flow) -> None:
        self.packets += flow.packets
        self.times.add(flow.time, flow.packets)
        if flow.time < self.latest.time:
            self.first = min(self.first, flow.time)
            return
        self.latest = Latest(flow.time, flow.source.port, flow.packets)
        if _details(flow) != _details(self.flow):
            self.flow = _compact(flow)

    def row(self) -> Row:
        if (self.flow.time, self.flow.packets) != (self.latest.time, self.packets):
            self.flow = replace(self.flow, time=self.latest.time, packets=self.packets)
        return Row(self.flow, self.first, latest=self.latest)

    def row_within(self, wanted: FlowFilter) -> Row | None:
        """Return the row of a filter's period, or None if it has no flow then."""
        if (wanted.since or self.first) <= self.first and self.latest.time <= (wanted.until or self.latest.time):
            return self.row()
        span = self.times.within(wanted.since, wanted.until)
        if span is None:
            return None
        flow = replace(self.flow, time=datetime.fromtimestamp(span.last, UTC), packets=span.total)
        return Row(flow, datetime.fromtimestamp(span.first, UTC), latest=self.latest)


def _details(flow: Flow) -> tuple[object, ...]:
    """Return what can differ between the flows of a row, apart from `Latest`."""
    source, target = flow.source, flow.destination
    ends = source.labels, source.services, source.eip, target.labels, target.services, target.eip
    return flow.explanation, flow.policies, flow.handshake, flow.node, ends


def verdict_rank(flow: Flow) -> int:
    """Return a number by which drops come first. A verdict of a later release comes before the allowed flows."""
    return _ORDER.get(flow.verdict, _ORDER["would-drop"])


def _drops_first(rows: list[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: (verdict_rank(row.flow), -row.flow.time.timestamp()))


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/flows`, drops first. `counts` has all rows by verdict, also those beyond the limit.

    `omitted` counts the records that precede the period in `covered`, and that the console has not read. The ends
    of a wanted period can add up to `step` seconds to a row.
    """

    rows: tuple[Row, ...]
    edges: tuple[Edge, ...]
    more_edges: int
    counts: dict[str, int]
    nodes: tuple[NodeRecords, ...]
    omitted: int
    covered: Covered = Covered()
    warnings: tuple[str, ...] = ()
    step: int = timeline.FIRST_STEP


class Connections:
    """Reads the source while a viewer requests flows, once for all viewers."""

    def __init__(self, reader: FlowSource | FlowReader) -> None:
        self._source = reader if isinstance(reader, FlowSource) else ReaderSource(reader)
        self._extent = Extent(())
        self._omitted = 0
        self._rows: dict[Ring, dict[_Key, _Kept]] = {"allowed": {}, "dropped": {}, "other": {}}
        self._evicted: dict[Ring, datetime] = {}
        self._added_since_eviction = 0
        self._tally = Tally(timed=True)
        """The same flows by workload, for suggestions. It keeps a connection after its row is evicted."""
        self._lock = asyncio.Lock()

    @property
    def is_export(self) -> bool:
        """Whether the flows come from exported files."""
        return self._source.is_export

    async def refresh(self) -> None:
        """Add the source's new flows. Raises InputError."""
        async with self._lock:
            self._extent = await self._source.read_new(self._add, EVERY_FLOW)
            self._omitted += self._extent.omitted
            if self._added_since_eviction:
                self._evict()

    async def tally(self, viewer: Viewer, period: FlowFilter) -> tuple[Tally, tuple[NodeRecords, ...]]:
        """Return all namespaces' connections in a period, and the nodes' records as the viewer may see them."""
        await self.refresh()
        return self._tally.within(period.since, period.until), self._visible_nodes(viewer)

    async def recent(self, viewer: Viewer, wanted: FlowFilter = EVERY_FLOW) -> list[Row]:
        """Return the rows that a viewer may see, as they may see them."""
        await self.refresh()
        return [row for row, _ in self._visible(viewer, wanted)]

    async def table(
        self, viewer: Viewer, wanted: FlowFilter, arrange: Callable[[list[Row]], list[Row]] = _drops_first
    ) -> Table:
        """Return the table and the map. The filter sees only what the viewer sees, so it reveals no hidden name."""
        await self.refresh()
        visible = list(self._visible(viewer, wanted))
        connections = [row for row, _ in visible]
        edges = edges_of([row.flow for row in _drops_first(connections)])
        rows = arrange(connections)
        nodes = self.nodes(viewer, wanted)
        return Table(
            rows=tuple(rows[:MAX_ROWS]),
            edges=tuple(edges[:MAX_EDGES]),
            more_edges=max(0, len(edges) - MAX_EDGES),
            counts=dict.fromkeys(_ORDER, 0) | Counter(row.flow.verdict for row in rows),
            nodes=nodes,
            omitted=self._omitted,
            covered=covered(nodes, wanted),
            warnings=() if viewer.is_tenant else self._extent.warnings,
            step=max((times.step for _, times in visible), default=timeline.FIRST_STEP),
        )

    async def axis(self, viewer: Viewer, wanted: FlowFilter) -> Axis:
        """Return the counts of the table's rows over time."""
        await self.refresh()
        timelines = [(row.flow.verdict, times) for row, times in self._visible(viewer, wanted)]
        return axis_of(timelines, self.nodes(viewer, wanted), wanted)

    def nodes(self, viewer: Viewer, wanted: FlowFilter = EVERY_FLOW) -> tuple[NodeRecords, ...]:
        """Return the nodes' records as the viewer may see them. Their periods begin after the evicted rows."""
        nodes = (node for node in self._visible_nodes(viewer) if wanted.node in ("", node.node))
        return tuple(shortened(node, self._evicted) for node in nodes)

    def _visible_nodes(self, viewer: Viewer) -> tuple[NodeRecords, ...]:
        return tuple(map(_anonymous, self._extent.nodes)) if viewer.is_tenant else self._extent.nodes

    def _add(self, flow: Flow) -> None:
        """Take flows in any order."""
        self._tally.add(flow)
        rows = self._rows[ring_of(flow)]
        key = _Key(_connection(flow), flow.direction, flow.verdict)
        kept = rows.pop(key, None)
        if kept is None:
            kept = _Kept(_compact(flow), flow.time, Latest(flow.time, flow.source.port, flow.packets), Timeline())
        kept.add(flow)
        rows[key] = kept
        self._added_since_eviction += 1
        if self._added_since_eviction >= timeline.FIT_EVERY:
            self._evict()

    def _evict(self) -> None:
        """Remove the rows that were seen least recently, and limit the timelines of the others."""
        self._added_since_eviction = 0
        for ring, rows in self._rows.items():
            excess = len(rows) - (MAX_KEPT // 10 if ring == "other" else MAX_KEPT)
            if excess > 0:
                oldest = sorted(rows.items(), key=lambda entry: entry[1].latest.time)[:excess]
                note_left_out(self._evicted, [rows.pop(key).row().flow for key, _ in oldest])
        timeline.fit(kept.times for rows in self._rows.values() for kept in rows.values())

    def _visible(self, viewer: Viewer, wanted: FlowFilter) -> Iterator[tuple[Row, Timeline]]:
        """Yield one row for a connection between two pods: that of its destination, which has the final verdict.

        A filter that selects by where the packets were recorded can ask for the row of the source.
        """
        asks_for_source = bool(wanted.direction or wanted.node or wanted.policy)
        at_any_time = replace(wanted, since=None, until=None)
        for rows in self._rows.values():
            for key, kept in rows.items():
                row = kept.row_within(wanted)
                shown = row and _shown(row, viewer, at_any_time)
                if shown is None:
                    continue
                if key.direction == "ingress":
                    egress = self._egress_policies(key, viewer, wanted)
                    yield msgspec.structs.replace(shown, egress=egress), kept.times
                    continue
                arrivals = list(self._arrivals(key, shown, wanted))
                if asks_for_source:
                    arrivals = [arrival for arrival in arrivals if _shown(arrival, viewer, at_any_time)]
                if not arrivals:
                    yield shown, kept.times

    def _arrivals(self, key: _Key, row: Row, wanted: FlowFilter) -> Iterator[Row]:
        """Yield the rows that have the destination's verdict on the packets that an egress row let pass."""
        if key.verdict != "allowed":
            return
        if wanted.until is not None:  # the destination's record can be just after the period
            wanted = replace(wanted, until=row.flow.time + _SAME_ATTEMPT)
        for verdict in _ORDER:
            arrival = self._find(_Key(key.connection, "ingress", verdict), wanted)
            if arrival is not None and arrival.flow.time >= row.flow.time - _SAME_ATTEMPT:
                yield arrival

    def _egress_policies(self, key: _Key, viewer: Viewer, wanted: FlowFilter) -> tuple[Policy, ...]:
        departure = self._find(_Key(key.connection, "egress", "allowed"), wanted)
        policies = departure.flow.policies if departure is not None else ()
        return tuple(policy for policy in policies if viewer.sees(policy.namespace))

    def _find(self, key: _Key, wanted: FlowFilter) -> Row | None:
        same_verdict = self._rows["allowed" if key.verdict == "allowed" else "dropped"]
        kept = same_verdict.get(key) or self._rows["other"].get(key)
        return kept.row_within(wanted) if kept is not None else None


def _shown(row: Row, viewer: Viewer, wanted: FlowFilter) -> Row | None:
    """Return a row as the viewer sees it, or None if they may not see it or the filter does not select it."""
    if not (viewer.sees(row.flow.source.namespace) or viewer.sees(row.flow.destination.namespace)):
        return None
    if viewer.is_tenant:
        row = msgspec.structs.replace(row, flow=for_tenant(row.flow, viewer))
    return row if wanted.matches(row.flow) else None


def for_tenant(flow: Flow, viewer: Viewer) -> Flow:
    """Return a flow with other pods as plain addresses, and without the names of other objects and of the node."""

    def end(given: Endpoint) -> Endpoint:
        services = tuple(filter(viewer.sees_key, given.services))
        if viewer.sees(given.namespace):
            return replace(given, services=services, eip="")
        return Endpoint(address=given.address, port=given.port, services=services)

    visible_policies = tuple(policy for policy in flow.policies if viewer.sees(policy.namespace))
    deciding = flow.source if flow.direction == "egress" else flow.destination
    whole = len(visible_policies) == len(flow.policies) and viewer.sees(deciding.namespace)
    return replace(
        flow,
        node="",
        vpc=flow.vpc if viewer.sees(deciding.namespace) else "",
        source=end(flow.source),
        destination=end(flow.destination),
        policies=visible_policies,
        explanation=flow.explanation if whole else "decided outside your namespaces",
    )


def _connection(flow: Flow) -> tuple[object, ...]:
    """An address can pass to another pod, whose flows then get rows of their own."""
    source = flow.source
    target = flow.destination
    # The two records of a connection between peered VPCs name different VPCs, but the same subnets.
    place = f"{source.subnet} {target.subnet}" if source.subnet and target.subnet else flow.vpc
    pods = f"{source.namespace}/{source.pod} {target.namespace}/{target.pod}"
    return f"{place} {pods} {source.address} {target.address} {flow.protocol}", target.port, flow.traffic


def _compact(flow: Flow) -> Flow:
    """Return a flow that shares its larger parts with earlier ones. A flow from a file has its own copy of each."""
    source = _shared(replace(flow.source, port=0))
    destination = replace(_shared(replace(flow.destination, port=0)), port=flow.destination.port)
    policies, explanation = _shared((flow.policies, flow.explanation))
    return replace(
        flow,
        source=replace(source, port=flow.source.port),
        destination=destination,
        policies=policies,
        explanation=explanation,
    )


@lru_cache(maxsize=4096)
def _shared(value: Any) -> Any:
    return value


def _anonymous(records: NodeRecords) -> NodeRecords:
    return replace(records, node="", reason="")


former_names(
    __name__,
    Edge="ovnbridge.console.charts:Edge",
    port_text="ovnbridge.console.charts:port_text",
    workload_text="ovnbridge.console.charts:workload_text",
    MOST_KEPT="MAX_KEPT",
    MOST_ROWS="MAX_ROWS",
    MOST_EDGES="MAX_EDGES",
)

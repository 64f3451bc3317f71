"""Folds flow records into one row for each connection and verdict, and into the edges of a service map."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, TypeAlias

import msgspec

from ovnbridge.console.viewer import Viewer
from ovnbridge.operations.flows.flow import EVERY_FLOW, Endpoint, Flow, FlowFilter, FlowReader, NodeRecords, Verdict

MOST_KEPT: Final = 20_000
"""The rows in memory. A new row replaces the one that was seen least recently."""
MOST_ROWS: Final = 300
MOST_EDGES: Final = 150
_SAME_ATTEMPT: Final = timedelta(seconds=3)
_ORDER: Final = {"dropped": 0, "would-drop": 1, "allowed": 2}
_Key: TypeAlias = tuple[str, str, str, str, int, str, str]


class Row(msgspec.Struct, frozen=True):
    """The latest flow of a connection. Its `packets` is the sum since `first`, over all source ports."""

    flow: Flow
    first: datetime


class Edge(msgspec.Struct, frozen=True):
    """The rows between two workloads or addresses that have one verdict."""

    source: str
    target: str
    verdict: Verdict
    ports: tuple[str, ...]
    packets: int


class Table(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/flows`, drops first. `counts` has all rows by verdict, also those beyond the limit."""

    rows: tuple[Row, ...]
    edges: tuple[Edge, ...]
    more_edges: int
    counts: dict[str, int]
    nodes: tuple[NodeRecords, ...]
    omitted: int


class Connections:
    """Polls the agents while a viewer requests flows, once for all viewers."""

    def __init__(self, reader: FlowReader) -> None:
        self._reader = reader
        self._rows: dict[_Key, Row] = {}
        self._nodes: tuple[NodeRecords, ...] = ()
        self._cursor = self._omitted = 0
        self._lock = asyncio.Lock()

    async def recent(self, viewer: Viewer) -> list[Row]:
        """Return the rows that a viewer may see, as they may see them."""
        async with self._lock:
            page = await self._reader.read(self._cursor, EVERY_FLOW, MOST_KEPT)
            self._cursor, self._nodes = page.cursor, page.nodes
            self._omitted += page.omitted
            for flow in page.flows:
                self._add(flow)
        return list(self._visible(viewer))

    async def table(self, viewer: Viewer, wanted: FlowFilter) -> Table:
        """Return the table and the map. The filter sees only what the viewer sees, so it reveals no hidden name."""
        rows = [row for row in await self.recent(viewer) if wanted.matches(row.flow)]
        rows.sort(key=lambda row: (_ORDER[row.flow.verdict], -row.first.timestamp()))
        edges = _edges(rows)
        return Table(
            rows=tuple(rows[:MOST_ROWS]),
            edges=tuple(edges[:MOST_EDGES]),
            more_edges=max(0, len(edges) - MOST_EDGES),
            counts={verdict: sum(row.flow.verdict == verdict for row in rows) for verdict in _ORDER},
            nodes=tuple(map(_anonymous, self._nodes)) if viewer.is_tenant else self._nodes,
            omitted=self._omitted,
        )

    def _add(self, flow: Flow) -> None:
        key = _key(flow, flow.direction, flow.verdict)
        known = self._rows.pop(key, None)
        # An address may pass to a pod of another tenant, who must not inherit the count.
        if known is None or _owners(known.flow) != _owners(flow):
            self._rows[key] = Row(flow, flow.time)
        else:
            self._rows[key] = Row(replace(flow, packets=known.flow.packets + flow.packets), known.first)
        if len(self._rows) > MOST_KEPT:
            del self._rows[next(iter(self._rows))]

    def _visible(self, viewer: Viewer) -> Iterator[Row]:
        for row in self._rows.values():
            ends = row.flow.source.namespace, row.flow.destination.namespace
            if any(map(viewer.sees, ends)) and not self._is_decided_later(row.flow):
                yield Row(for_tenant(row.flow, viewer), row.first) if viewer.is_tenant else row

    def _is_decided_later(self, flow: Flow) -> bool:
        """Return whether a flow only says that packets left a pod, and another has their verdict at the destination."""
        if flow.direction != "egress" or flow.verdict != "allowed":
            return False
        later = (self._rows.get(_key(flow, "ingress", verdict)) for verdict in _ORDER)
        return any(row is not None and row.flow.time >= flow.time - _SAME_ATTEMPT for row in later)


def for_tenant(flow: Flow, viewer: Viewer) -> Flow:
    """Return a flow with other pods as plain addresses, and without the names of other policies and of the node."""

    def end(one: Endpoint) -> Endpoint:
        return one if viewer.sees(one.namespace) else Endpoint(address=one.address, port=one.port)

    own = tuple(policy for policy in flow.policies if viewer.sees(policy.namespace))
    deciding = flow.source if flow.direction == "egress" else flow.destination
    whole = len(own) == len(flow.policies) and viewer.sees(deciding.namespace)
    return replace(
        flow,
        node="",
        vpc=flow.vpc if viewer.sees(deciding.namespace) else "",
        source=end(flow.source),
        destination=end(flow.destination),
        policies=own,
        explanation=flow.explanation if whole else "decided outside your namespaces",
    )


def port_text(flow: Flow) -> str:
    """Format the destination port as the commands take it, such as `tcp/80`."""
    return f"{flow.protocol}/{flow.destination.port}" if flow.destination.port else flow.protocol


def workload_text(end: Endpoint) -> str:
    """Name an end by its workload as `namespace/name`, or else by its node or address."""
    name = end.workload or end.pod
    return f"{end.namespace}/{name}" if end.namespace else name or end.address


def _key(flow: Flow, direction: str, verdict: str) -> _Key:
    source, target = flow.source, flow.destination
    # The two records of a connection between peered VPCs name different VPCs, but the same subnets.
    place = f"{source.subnet} {target.subnet}" if source.subnet and target.subnet else flow.vpc
    return place, source.address, target.address, flow.protocol, target.port, direction, verdict


def _owners(flow: Flow) -> tuple[str, str, str, str]:
    return flow.source.namespace, flow.source.pod, flow.destination.namespace, flow.destination.pod


def _anonymous(records: NodeRecords) -> NodeRecords:
    return replace(records, node="", reason="")


def _edges(rows: Iterable[Row]) -> list[Edge]:
    groups: dict[tuple[str, str, Verdict], list[Flow]] = {}
    for flow in (row.flow for row in rows):
        groups.setdefault((workload_text(flow.source), workload_text(flow.destination), flow.verdict), []).append(flow)
    return [
        Edge(*ends, tuple(sorted({port_text(flow) for flow in flows})[:10]), sum(flow.packets for flow in flows))
        for ends, flows in groups.items()
    ]

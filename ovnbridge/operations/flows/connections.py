"""Reduces flows to the connections that got through, for `policy suggest` and `policy diff`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime

from ovnbridge.operations.flows.flow import Endpoint, Flow


@dataclass(frozen=True, kw_only=True)
class Seen:
    """The connections from one source to one port of a destination. `source.port` is 0."""

    source: Endpoint
    destination: Endpoint
    protocol: str
    nodes: frozenset[str]
    """The nodes that recorded them."""
    count: int
    last: datetime

    @property
    def port(self) -> str:
        """The port in the form `tcp/80`, or a protocol without ports."""
        return f"{self.protocol}/{self.destination.port}" if self.destination.port else self.protocol


def passed(flows: Iterable[Flow]) -> list[Seen]:
    """Return the connections that no ACL dropped. One that left its source may still be dropped at its destination."""
    connections: dict[tuple[Endpoint, Endpoint, str], dict[str, Flow]] = {}
    for flow in sorted(flows, key=lambda flow: flow.time):
        # A retransmission can pass after a policy has changed, so the last verdict of each direction counts.
        connections.setdefault((flow.source, flow.destination, flow.protocol), {})[flow.direction] = flow
    groups: dict[tuple[Endpoint, Endpoint, str], list[Iterable[Flow]]] = {}
    for (source, destination, protocol), directions in connections.items():
        if all(flow.verdict != "dropped" for flow in directions.values()):
            groups.setdefault((replace(source, port=0), destination, protocol), []).append(directions.values())
    return [
        Seen(
            source=source,
            destination=destination,
            protocol=protocol,
            nodes=frozenset(flow.node for one in group for flow in one),
            count=len(group),
            last=max(flow.time for one in group for flow in one),
        )
        for (source, destination, protocol), group in groups.items()
    ]

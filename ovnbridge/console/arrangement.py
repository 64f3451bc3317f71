"""Prepares the rows of flows for the page: groups them, sorts them, and lists the values for each filter. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import replace
from ipaddress import ip_address
from typing import Any, Final

import msgspec

from ovnbridge.console.connections import Address, Group, Row, verdict_rank
from ovnbridge.model.flows.flow import Endpoint, Flow
from ovnbridge.operations.sources.files import InputError

MAX_ADDRESSES: Final = 20
"""The addresses that a group lists."""
_MAX_VALUES: Final = 500


def _end_order(end: Endpoint) -> tuple[Any, ...]:
    """Names come before addresses, and 10.0.0.9 comes before 10.0.0.10."""
    name = end.pod or end.workload or ",".join(end.services) or end.eip or end.vpn_peer
    packed = ip_address(end.address).packed
    return not name, end.namespace, name, len(packed), packed


def _reason_order(flow: Flow) -> tuple[Any, ...]:
    return not flow.policies, [(policy.namespace, policy.name, policy.rule) for policy in flow.policies]


_ORDERS: Final[dict[str, Callable[[Flow], Any]]] = {
    "verdict": verdict_rank,
    "source": lambda flow: _end_order(flow.source),
    "destination": lambda flow: _end_order(flow.destination),
    "port": lambda flow: (flow.destination.port, flow.protocol),
    "reason": _reason_order,
    "count": lambda flow: flow.packets,
    "last": lambda flow: flow.time,
}


class Arrangement:
    """`sort` is a column, after `-` for the descending order. `group` is `outside` or empty. Raises InputError."""

    def __init__(self, sort: str, group: str) -> None:
        column = sort.removeprefix("-") or "verdict"
        if column not in _ORDERS:
            raise InputError(f"sort {sort}: give one of {', '.join(_ORDERS)}")
        if group not in ("", "outside"):
            raise InputError(f"group {group}: give outside")
        self._order = _ORDERS[column]
        self._is_descending = sort.startswith("-")
        self._groups = bool(group)

    def apply(self, rows: list[Row]) -> list[Row]:
        """Return the arranged rows. Those that are equal in the column have the latest first."""
        arranged = _grouped(rows) if self._groups else rows
        arranged = sorted(arranged, key=lambda row: row.flow.time, reverse=True)
        return sorted(arranged, key=lambda row: self._order(row.flow), reverse=self._is_descending)


def _grouped(rows: Iterable[Row]) -> list[Row]:
    """Join the rows that differ only in an outside address."""
    others = []
    groups: dict[Hashable, list[Row]] = {}
    for row in rows:
        flow = row.flow
        if _is_outside(flow.source) == _is_outside(flow.destination):
            others.append(row)
            continue
        side, inside = ("source", flow.destination) if _is_outside(flow.source) else ("destination", flow.source)
        ends = side, flow.vpc, inside.namespace, inside.pod, inside.address, flow.protocol, flow.destination.port
        decision = flow.direction, flow.verdict, flow.policies, flow.traffic, flow.handshake
        groups.setdefault((ends, decision), []).append(row)
    return [*others, *map(_joined, groups.values())]


def _is_outside(end: Endpoint) -> bool:
    return not (end.pod or end.workload or end.subnet or end.services or end.eip or end.vpn_peer)


def _joined(rows: list[Row]) -> Row:
    if len(rows) == 1:
        return rows[0]
    latest = max(rows, key=lambda row: row.flow.time)
    side = "source" if _is_outside(latest.flow.source) else "destination"
    busiest = sorted((row.flow for row in rows), key=lambda flow: (flow.packets, flow.time), reverse=True)
    addresses = (Address(getattr(flow, side).address, flow.packets, flow.time) for flow in busiest[:MAX_ADDRESSES])
    return msgspec.structs.replace(
        latest,
        flow=replace(latest.flow, packets=sum(flow.packets for flow in busiest)),
        first=min(row.first for row in rows),
        group=Group(side, len(rows), tuple(addresses)),
    )


def filter_choices(rows: Iterable[Row]) -> dict[str, list[str]]:
    """Return the most frequent values of each filter, sorted. They come from the viewer's rows alone."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for row in rows:
        for name, value in _filter_values(row):
            if value:
                counts[name][value] += 1
    return {name: sorted(value for value, _ in values.most_common(_MAX_VALUES)) for name, values in counts.items()}


def _filter_values(row: Row) -> Iterator[tuple[str, str]]:
    flow = row.flow
    yield from (("vpc", flow.vpc), ("node", flow.node), ("protocol", flow.protocol))
    yield "port", str(flow.destination.port or "")
    for end in (flow.source, flow.destination):
        yield from (("namespace", end.namespace), ("address", end.address))
        yield "pod", f"{end.namespace}/{end.workload}" if end.pod else ""
        yield from (("service", key) for key in end.services)
    for policy in (*flow.policies, *row.egress):
        yield "policy", f"{policy.namespace}/{policy.name}".removeprefix("/")

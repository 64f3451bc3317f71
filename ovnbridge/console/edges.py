"""Folds flows into the edges of a service map. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from ovnbridge.model.flows.flow import Endpoint, Flow, port_label
from ovnbridge.operations.flows.flow import Verdict

_MAX_MAPPED_ADDRESSES: Final = 6
_OTHER_ADDRESSES: Final = "other addresses"
_OTHER_CLIENTS: Final = "other clients"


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
    return f"EIP {end.eip}" if end.eip else end.address

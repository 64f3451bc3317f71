"""The annotation in which the controller remembers a Service's pods (`compile/workloads/served_endpoints.py`).

The Service's owner can edit it. So each reader checks that an address belongs to a pod of the Service's namespace.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Annotated, Final, NamedTuple

import msgspec

from ovnbridge.model.cluster_access import SERVED_ENDPOINTS
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.kube import Service

_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_MAX_ADDRESSES: Final = 1000
_MAX_PORTS: Final = 32


class Served(NamedTuple):
    """One port of an endpoint. `port_name` is that of the Service's port."""

    address: str
    port_name: str
    protocol: str
    port: int


class Record(msgspec.Struct, frozen=True):
    """The content of the annotation. Each port has its name, its protocol and its number."""

    addresses: Annotated[tuple[str, ...], msgspec.Meta(max_length=_MAX_ADDRESSES)] = ()
    ports: Annotated[tuple[tuple[str, str, int], ...], msgspec.Meta(max_length=_MAX_PORTS)] = ()


def record_of(service: Service) -> Record:
    """Return a Service's record, which is empty if the annotation is absent or malformed."""
    text = service.metadata.annotation(SERVED_ENDPOINTS)
    try:
        return msgspec.json.decode(text, type=Record) if text else Record()
    except INVALID_JSON:
        return Record()


def record_text(endpoints: Collection[Served]) -> str:
    """Return the annotation for some endpoints."""
    hosts = sorted({endpoint.address for endpoint in endpoints})
    ports = sorted({(endpoint.port_name, endpoint.protocol, endpoint.port) for endpoint in endpoints})
    return msgspec.json.encode(Record(tuple(hosts[:_MAX_ADDRESSES]), tuple(ports[:_MAX_PORTS]))).decode()


def combined(service: Service, hosts: Collection[str], ports: Iterable[tuple[str, str, int]]) -> Iterator[Served]:
    """Yield each host with each port that the Service declares."""
    declared = {(port.name, port.protocol) for port in service.spec.ports or () if port.protocol in _PROTOCOLS}
    for name, protocol, number in ports:
        if (name, protocol) in declared and 0 < number < 65536:
            yield from (Served(host, name, protocol, number) for host in hosts)

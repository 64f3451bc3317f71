"""Computes the valid backends of UDP Services. `node/dataplane/conntrack.py` deletes entries that lead to others.

As with kube-proxy, a client keeps any serving endpoint, including a terminating one, regardless of traffic policies. It
also keeps its entry while the Service has no endpoints. These rows are needed even if kube-proxy runs, because it knows
neither when OVN's flows change nor the addresses of load balancer rules.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.model.address import host_family, host_port, shortest
from ovnbridge.model.kernel import ANY_ADDRESS
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge.model.service import (
    OTHER_PROXY,
    SlicePort,
    cluster_addresses,
    given_addresses,
    outer_addresses,
    service_of,
    slice_ports,
)
from ovnbridge.node.compile.access import aliases, records
from ovnbridge.node.compile.rows import udp_service
from ovnbridge.node.compile.vpc_services import access_vpc

_Dialled: TypeAlias = tuple[str, int]
"""A Service's address and port. A node port has `ANY_ADDRESS`."""
_WITH_UDP: Final = filtered_index(
    "udp-services", "Service", lambda service: any(port.protocol == "UDP" for port in service.spec.ports or ())
)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    for dialled, serving in _backends(reader, key):
        yield from udp_service(*dialled, serving)


@memoised
def serving_aliases(reader: Reader) -> frozenset[tuple[_Dialled, str]]:
    """Return each address and port of a UDP Service with each alias that serves it."""
    keys = reader.by(_WITH_UDP.name, "") if records.is_in_use(reader) else ()
    return frozenset(pair for key in keys for pair in reader.query(_serving_aliases_of, key))


@memoised
def _serving_aliases_of(reader: Reader, key: str) -> frozenset[tuple[_Dialled, str]]:
    of_service = set(_udp_aliases(reader, key).values())
    return frozenset((dialled, alias) for dialled, serving in _backends(reader, key) for alias in serving & of_service)


def _backends(reader: Reader, key: str) -> Iterator[tuple[_Dialled, set[str]]]:
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY):
        return
    ports = [port for port in service.spec.ports or () if port.protocol == "UDP"]
    addresses = [*cluster_addresses(service), *given_addresses(service), *outer_addresses(service)]
    if not (ports and addresses):
        return
    udp_ports = _udp_ports(reader, key)
    alias_of = _udp_aliases(reader, key) if access_vpc(reader, service) else {}
    for port in ports:
        for family, anywhere in ANY_ADDRESS.items():
            serving = _serving(udp_ports, family, port.name)
            if not serving:
                continue
            serving |= {alias_of[endpoint] for endpoint in serving if endpoint in alias_of}
            for address in addresses:
                if host_family(address) == family:
                    yield (shortest(address), port.port), serving
            if port.node_port:
                yield (anywhere, port.node_port), serving


def _udp_aliases(reader: Reader, key: str) -> dict[str, str]:
    """Return the aliases of a Service's UDP endpoints in a VPC. The entry for an endpoint on another node has that."""
    found = reader.query(aliases.of_service, key).items()
    return {host_port(one.address, one.port): str(alias) for one, alias in found if one.protocol == "udp"}


def _udp_ports(reader: Reader, key: str) -> list[SlicePort]:
    """Return the UDP ports of a Service's EndpointSlices."""
    ports = []
    for name in reader.by("service-slices", key):
        endpoint_slice = merged_slice(reader, name)
        if endpoint_slice is not None:
            ports += [port for port in slice_ports(endpoint_slice) if port.protocol == "UDP"]
    return ports


def _serving(ports: list[SlicePort], family: int, name: str) -> set[str]:
    """Return the endpoints of a Service's port that may keep their clients."""
    endpoints = set()
    for port in ports:
        if port.family == family and port.name == name:
            endpoints |= {host_port(shortest(host), number) for host, number in (*port.ready, *port.last)}
    return endpoints


FEATURE: Final = Feature(
    name="service-senders",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("service-senders", "Service", _service),),
    indexes=(Index("service-slices", "EndpointSlice", service_of), GRANTS, _WITH_UDP),
)

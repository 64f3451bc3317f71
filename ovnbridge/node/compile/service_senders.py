"""Computes the valid backends of UDP Services. `node/dataplane/conntrack.py` deletes entries that lead to others.

As with kube-proxy, a client keeps any serving endpoint, including a terminating one, regardless of traffic policies. It
also keeps its entry while the Service has no endpoints. These rows are needed even if kube-proxy runs, because it knows
neither when OVN's flows change nor the addresses of load balancer rules.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import host_family, host_port, shortest
from ovnbridge.model.kernel import ANY_ADDRESS
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge.model.service import (
    OTHER_PROXY,
    cluster_addresses,
    given_addresses,
    outer_addresses,
    service_of,
    slice_ports,
)
from ovnbridge.node.compile.rows import udp_service


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY):
        return
    ports = [port for port in service.spec.ports or () if port.protocol == "UDP"]
    addresses = [*cluster_addresses(service), *given_addresses(service), *outer_addresses(service)]
    if not (ports and addresses):
        return
    slices = (reader.get(EndpointSlice, name) for name in reader.by("service-slices", key))
    found = [port for one in slices if one is not None for port in slice_ports(one) if port.protocol == "UDP"]
    for port in ports:
        for family, anywhere in ANY_ADDRESS.items():
            mine = [one for one in found if (one.family, one.name) == (family, port.name)]
            serving = {host_port(shortest(host), number) for one in mine for host, number in (*one.ready, *one.last)}
            if not serving:
                continue
            for address in addresses:
                if host_family(address) == family:
                    yield from udp_service(shortest(address), port.port, serving)
            if port.node_port:
                yield from udp_service(anywhere, port.node_port, serving)


FEATURE: Final = Feature(
    name="service-senders",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("service-senders", "Service", _service),),
    indexes=(Index("service-slices", "EndpointSlice", service_of), GRANTS),
)

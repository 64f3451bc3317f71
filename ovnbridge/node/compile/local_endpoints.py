"""Lists the endpoints of Services with `externalTrafficPolicy: Local`, whose replies must return to their own node.

Only that node can undo its DNAT. If OVN sends the replies elsewhere, `outgoing` masquerades the client, so that they
are addressed to the node. `outgoing` knows the subnets with a gateway node. For NAT rules and gateway pods, the
controller names the endpoints in the Service's annotation `MASQUERADED`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.kube import EndpointSlice, Pod, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, POD, SERVICE
from ovnbridge.model.service import (
    EVERY_ENDPOINT,
    MASQUERADED,
    Destination,
    destinations,
    keeps_client_address,
    service_of,
)
from ovnbridge.node.compile.endpoints import approved_slice, is_out_of_reach
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.rows import element, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family

HERE: Final = "endpoints-here"
ELSEWHERE: Final = "endpoints-elsewhere"
DIVERTED: Final = "endpoints-diverted"
"""The name prefixes of the sets of endpoints: on this node, on other nodes, and on this node with `MASQUERADED`."""
_PODS: Final = "pods-by-namespace-and-ip"


def _sets(reader: Reader, _: str) -> Iterator[Item]:
    if options(reader).primary:
        for name in (HERE, ELSEWHERE, DIVERTED):
            for ending, word in FAMILIES:
                yield nft_set(f"{name}{ending}", f"typeof {word} daddr . meta l4proto . th dport;")


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not keeps_client_address(service) or not options(reader).primary:
        return
    if is_out_of_reach(reader, service):  # The sets have no VPC in their keys.
        return
    masqueraded = set(service.metadata.annotation(MASQUERADED).split(","))
    slices = (reader.query(approved_slice, name) for name in reader.by("service-slices", key))
    for endpoint in destinations(filter(None, slices)):
        if endpoint.node != options(reader).node_name:
            yield _member(ELSEWHERE, endpoint)
            continue
        yield _member(HERE, endpoint)
        is_listed = not masqueraded.isdisjoint((EVERY_ENDPOINT, str(endpoint)))
        # A namespace's users can write the annotation and the endpoints, which must not affect the pods of another.
        if is_listed and reader.any(_PODS, f"{service.metadata.namespace} {endpoint.address}"):
            yield _member(DIVERTED, endpoint)


def _member(name: str, endpoint: Destination) -> Item:
    return member(f"{name}{family(endpoint.address)}", element(endpoint.address, endpoint.protocol, endpoint.port))


def _namespace_and_ips(pod: Pod) -> list[str]:
    return [f"{pod.metadata.namespace} {entry.ip}" for entry in pod.status.pod_ips or ()]


FEATURE: Final = Feature(
    name="local-endpoints",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice), Kind(POD, Pod)),
    units=(Unit("local-endpoint-sets", OPTIONS, _sets), Unit("local-endpoints", "Service", _service)),
    indexes=(Index("service-slices", "EndpointSlice", service_of), Index(_PODS, "Pod", _namespace_and_ips)),
)

"""Names the endpoints of `externalTrafficPolicy: Local` that cannot see their outside clients' addresses.

Only the endpoint's node can undo its DNAT. If OVN sends the replies another way, they would leave with the pod's
address. So the node masquerades such clients (`node/compile/local_endpoints.py`), and the Service gets an event.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.limits import events, replies
from ovnbridge.compile.options import options
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import CENTRALIZED, active_gateways, has_gateways, subnet_view, subnets_of_vpc
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model import address
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.names import abridged
from ovnbridge.model.service import EVERY_ENDPOINT, MASQUERADED, Destination, destinations, keeps_client_address

_MAX_LISTED: Final = 1000
"""With more endpoints, the annotation stands for all. The API server limits its size."""


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None:
        return
    slices: list[EndpointSlice] = []
    if keeps_client_address(service) and vpc_of_service(reader, key) == options(reader).cluster_router:
        slices += filter(None, (permitted_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, key)))
    endpoints = set(destinations(slices))
    diverted = dict(_diverted(reader, slices))
    if diverted or service.metadata.annotation(MASQUERADED):
        yield Annotations("Service", key, {MASQUERADED: _listed(set(diverted), endpoints)})
    takers = {*diverted.values(), *_gateway_nodes(reader, endpoints)}
    if takers:
        message = (
            "endpoints see a node's join address in place of an outside client's, because their replies would leave"
            f" through {abridged(sorted(takers))}: use pods that leave through their own node"
        )
        yield events.failure("Service", key, message)


def _listed(diverted: set[Destination], endpoints: set[Destination]) -> str | None:
    if not diverted:
        return None
    if diverted == endpoints or len(diverted) > _MAX_LISTED:
        return EVERY_ENDPOINT
    return ",".join(sorted(map(str, diverted)))


def _diverted(reader: Reader, slices: list[EndpointSlice]) -> Iterator[tuple[Destination, str]]:
    """Yield each endpoint whose replies a router policy takes, with the policy's owner."""
    pods = {}
    for endpoint in (endpoint for endpoint_slice in slices for endpoint in endpoint_slice.endpoints or ()):
        if endpoint.target_ref and endpoint.addresses:
            pods[endpoint.addresses[0]] = f"{endpoint.target_ref.namespace}/{endpoint.target_ref.name}"
    vpc = options(reader).cluster_router
    for server in destinations(slices):
        pod = pods.get(server.address, "")
        if way := replies.way_out(reader, replies.Server(vpc, server.address, server.protocol, server.port, pod)):
            yield server, way.owner


def _gateway_nodes(reader: Reader, endpoints: set[Destination]) -> Iterator[str]:
    """Describe the centralized gateways that are not on an endpoint's node. The agents know these by themselves."""
    if not endpoints:
        return
    for name, cidr_block in reader.query(_centralized_subnets):
        nodes = {endpoint.node for endpoint in endpoints if address.contains(cidr_block, endpoint.address)}
        if any(reader.query(active_gateways, name) != (node,) for node in nodes):
            yield f"the gateway node of subnet {name}"


@memoised
def _centralized_subnets(reader: Reader) -> tuple[tuple[str, str], ...]:
    """Return the name and the `cidrBlock` of each subnet with a centralized gateway."""
    opts = options(reader)
    views = filter(
        None, (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, opts.cluster_router))
    )
    centralized = (view for view in views if has_gateways(view, opts) and view.gateway_type == CENTRALIZED)
    return tuple((view.name, view.cidr_block) for view in centralized)


UNIT: Final = Unit("service-limits", "Service", _service)

"""Decides whether a Service is offered to other VPCs, and publishes its endpoints if clients dial those."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.access import records, replies, sharing
from ovnbridge.compile.indexes import NAMESPACES_BY_SUBNET
from ovnbridge.compile.messages import Message, Text, fairly_shared
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs import cluster_access, cluster_dns
from ovnbridge.compile.workloads import open_endpoints, served_endpoints
from ovnbridge.compile.workloads.moving import is_moving, services_of
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.access_messages import FORMER, OPEN_ENDPOINTS, OpenEndpoint
from ovnbridge.model.cluster_access import EXPORTED_TO, MAX_OPEN_ENDPOINTS, SERVED_ENDPOINTS, is_open_to_platform
from ovnbridge.model.kube import Service
from ovnbridge.model.service import cluster_addresses, outer_addresses

REMEMBERING: Final = filtered_index(
    "services-with-served-endpoints", "Service", lambda service: service.metadata.annotation(SERVED_ENDPOINTS)
)
_FULL: Final = "other VPCs do not reach the endpoints, because the list of all shared ones is full: share fewer"


def is_offered(reader: Reader, service: Service) -> bool:
    """Return whether a node may open a Service to a pod of another VPC, and replace that pod's address."""
    meta = service.metadata
    if meta.annotation(EXPORTED_TO) or meta.key in reader.query(cluster_dns.shared_services):
        return True
    if not any(cluster_addresses(service)):
        return False
    grants = reader.query(records.platform_grants).values()
    return reader.query(is_moving, meta.namespace) or any(is_open_to_platform(service, grant) for grant in grants)


def may_be_offered(reader: Reader) -> Iterator[str]:
    """Yield the keys of all offered Services, and of few others."""
    yield from reader.query(cluster_dns.shared_services)
    yield from reader.by(sharing.EXPORTED.name, "")
    for subnet in reader.by(records.MOVING.name, ""):
        for namespace in reader.by(NAMESPACES_BY_SUBNET, subnet):
            yield from services_of(reader, namespace)
    if reader.query(records.platform_grants):
        yield from reader.keys("Service")


@memoised
def _offered_endpoints(reader: Reader, key: str) -> tuple[OpenEndpoint, ...]:
    service = reader.get(Service, key)
    return reader.query(open_endpoints.of_service, key) if service is not None and is_offered(reader, service) else ()


@memoised
def _text(reader: Reader, most_bytes: int) -> Text:
    if not cluster_access.any_asks(reader):
        return Text("")
    if not open_endpoints.is_translated_by_another(reader):
        keys = [*reader.query(cluster_dns.shared_services), *reader.by(sharing.EXPORTED.name, "")]
    else:
        keys = reader.keys("Service")
    by_namespace: dict[str, list[Service]] = {}
    for key in dict.fromkeys(keys):
        if reader.query(_offered_endpoints, key) and (service := reader.get(Service, key)) is not None:
            by_namespace.setdefault(service.metadata.namespace, []).append(service)
    if not by_namespace:
        return Text("")
    refused: list[Event] = []
    text = fairly_shared(
        [_within_limit(reader, services, refused) for services in by_namespace.values()], most_bytes, _FULL
    )
    return Text(text.value, (*(event for event in text.warnings if not event.key.endswith(FORMER)), *refused))


def _within_limit(reader: Reader, services: list[Service], refused: list[Event]) -> dict[str, list[OpenEndpoint]]:
    """Return the endpoints of a namespace's Services, the older ones first. Add a warning for each without room."""
    published: dict[str, list[OpenEndpoint]] = {}
    remaining = MAX_OPEN_ENDPOINTS
    for service in sorted(services, key=lambda found: (found.metadata.creation_timestamp, found.metadata.name)):
        key = service.metadata.key
        endpoints = reader.query(_offered_endpoints, key)
        if len(endpoints) > remaining:
            refused.append(_too_many(key))
        else:
            former = {served.address for served in reader.query(served_endpoints.former, key)}
            for endpoint in endpoints:
                published.setdefault(key + FORMER if endpoint.address in former else key, []).append(endpoint)
            remaining -= len(endpoints)
    return published


def _too_many(key: str) -> Event:
    message = (
        f"other VPCs do not reach the endpoints, because a namespace may share {MAX_OPEN_ENDPOINTS:,} ports of"
        " endpoints, counting each port of each pod: share fewer"
    )
    return Event("Service", key, "Warning", "EndpointsNotPublished", message)


def _has_outside_clients(reader: Reader, service: Service) -> bool:
    """Return whether nodes lead a node port or an outer address of a Service into a custom VPC."""
    if not any(port.node_port for port in service.spec.ports or ()) and not any(outer_addresses(service)):
        return False
    return reader.query(cluster_access.has_access, vpc_of_service(reader, service.metadata.key))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None:
        return
    is_used = reader.query(cluster_access.any_asks)
    offered = is_used and is_offered(reader, service)
    has_other_clients = offered or (is_used and _has_outside_clients(reader, service))
    yield from served_endpoints.remembered(reader, service, is_needed=has_other_clients)
    if offered and open_endpoints.is_dialled_by_endpoint(reader, service):
        yield from open_endpoints.set_members(reader, key)
        if open_endpoints.is_too_large(reader, key):
            yield _too_many(key)


@memoised
def _is_in_use(reader: Reader) -> bool:
    return cluster_access.any_asks(reader) or reader.any(REMEMBERING.name, "")


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    """Lead the packets for open endpoints to the link, whichever way out the VPC has."""
    hops = {link.version: link.node for link in reader.query(cluster_access.routed_links, name)}
    for version, match, addresses in open_endpoints.matches(reader, name):
        yield addresses
        yield router_policy(name, priorities.PLATFORM, match, "reroute", (hops[version],), {replies.MARK: name})


MESSAGE: Final = Message(OPEN_ENDPOINTS, _text, is_for_old_agents=False)
UNITS: Final = (
    Unit("offered-endpoints", "Service", _service, _is_in_use),
    Unit("routes-to-endpoints", "Vpc", _vpc, cluster_access.any_asks),
)

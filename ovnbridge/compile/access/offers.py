"""Decides whether a Service is offered to other VPCs, and publishes its endpoints if clients dial those."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.access import records, sharing
from ovnbridge.compile.access.replies import MARK
from ovnbridge.compile.messages import Message, Text, fairly_shared
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.vpcs import cluster_access, cluster_dns
from ovnbridge.compile.workloads import open_endpoints
from ovnbridge.compile.workloads.moving import is_moving
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.access_messages import OPEN_ENDPOINTS, OpenEndpoint
from ovnbridge.model.cluster_access import EXPORTED_TO, is_open_to_platform
from ovnbridge.model.kube import Service
from ovnbridge.model.service import cluster_addresses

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


def _offered_endpoints(reader: Reader, key: str) -> tuple[OpenEndpoint, ...]:
    """Memoised query."""
    service = reader.get(Service, key)
    return reader.query(open_endpoints.of_service, key) if service is not None and is_offered(reader, service) else ()


def _text(reader: Reader, most_bytes: int) -> Text:
    """Memoised query."""
    if not cluster_access.any_asks(reader):
        return Text("")
    if not open_endpoints.is_translated_by_another(reader):
        keys = [*reader.query(cluster_dns.shared_services), *reader.by(sharing.EXPORTED.name, "")]
    else:
        keys = reader.keys("Service")
    by_namespace: dict[str, dict[str, tuple[OpenEndpoint, ...]]] = {}
    for key in keys:
        if endpoints := reader.query(_offered_endpoints, key):
            by_namespace.setdefault(key.partition("/")[0], {})[key] = endpoints
    return fairly_shared(by_namespace.values(), most_bytes, _FULL) if by_namespace else Text("")


def _service(reader: Reader, key: str) -> Iterator[Item]:
    if reader.query(_offered_endpoints, key):
        yield from open_endpoints.set_members(reader, key)


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    """Lead the packets for open endpoints to the link, whichever way out the VPC has."""
    hops = {link.version: link.node for link in reader.query(cluster_access.routed_links, name)}
    for version, match, addresses in open_endpoints.matches(reader, name):
        yield addresses
        yield router_policy(name, priorities.PLATFORM, match, "reroute", (hops[version],), {MARK: name})


MESSAGE: Final = Message(OPEN_ENDPOINTS, _text, is_for_old_agents=False)
UNITS: Final = (
    Unit("offered-endpoints", "Service", _service, cluster_access.any_asks),
    Unit("routes-to-endpoints", "Vpc", _vpc, cluster_access.any_asks),
)

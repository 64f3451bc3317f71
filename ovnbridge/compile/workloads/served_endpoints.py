"""Lists the endpoints at which a Service may have open connections.

**The problem.** Rows for a Service's clients in other VPCs apply to each packet. If they followed the endpoints for new
connections, a failed probe or a new selector would end the connections of a server that still runs.

**The invariant.** Those rows follow all endpoints that the EndpointSlices list, ready or not, and the *former* ones:
pods that a slice has listed, and that still have their address. The Service's annotation remembers them. Its owner can
edit that, but only a pod of the namespace counts, and no node chooses a former endpoint for a new connection.

**Example.** A selector changes from blue to green. The annotation has both pods until the blue one is deleted.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE, SLICES_BY_SERVICE
from ovnbridge.compile.lease import lease_of
from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.items import Annotations
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import SERVED_ENDPOINTS
from ovnbridge.model.kube import Service
from ovnbridge.model.served_endpoints import Served, combined, record_of, record_text


@memoised
def ports_by_address(reader: Reader, namespace: str) -> dict[str, list[str]]:
    """Return the names of a namespace's IP objects, which are those of their switch ports."""
    ports: dict[str, list[str]] = {}
    for name in reader.by(IPS_BY_NAMESPACE, namespace):
        if (lease := lease_of(reader, name)) is not None:
            for host in filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address)):
                ports.setdefault(host, []).append(name)
    return ports


@memoised
def listed(reader: Reader, key: str) -> frozenset[Served]:
    """Return the endpoints in a Service's slices, ready or not."""
    service = reader.get(Service, key)
    if service is None:
        return frozenset()
    found: set[Served] = set()
    for endpoint_slice in filter(None, (merged_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, key))):
        firsts = (endpoint.addresses[0] for endpoint in endpoint_slice.endpoints or () if endpoint.addresses)
        ports = [(port.name or "", port.protocol or "TCP", port.port or 0) for port in endpoint_slice.ports or ()]
        found.update(combined(service, [address.shortest(host) for host in firsts if address.host_family(host)], ports))
    return frozenset(found)


@memoised
def former(reader: Reader, key: str) -> frozenset[Served]:
    """Return the endpoints that have left a Service's slices, and whose pods still exist."""
    service = reader.get(Service, key)
    if service is None or not (record := record_of(service)).addresses:
        return frozenset()
    unlisted = set(record.addresses) - {endpoint.address for endpoint in reader.query(listed, key)}
    if not unlisted:
        return frozenset()
    pods = reader.query(ports_by_address, service.metadata.namespace)
    return frozenset(combined(service, [host for host in unlisted if host in pods], record.ports))


def remembered(reader: Reader, service: Service, *, is_needed: bool) -> Iterator[Annotations]:
    """Yield the annotation of a Service, or its removal."""
    key = service.metadata.key
    text = _text(reader, service) if is_needed else None
    if text or service.metadata.annotation(SERVED_ENDPOINTS):
        yield Annotations("Service", key, {SERVED_ENDPOINTS: text})


def _text(reader: Reader, service: Service) -> str | None:
    key = service.metadata.key
    pods = reader.query(ports_by_address, service.metadata.namespace)
    endpoints = [endpoint for endpoint in reader.query(listed, key) if endpoint.address in pods]
    endpoints += reader.query(former, key)
    return record_text(endpoints) if endpoints else None

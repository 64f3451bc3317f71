"""Publishes the hand-written endpoints that `permissions.py` permits. With strict tenancy, nodes serve no others."""

from __future__ import annotations

import zlib
from typing import Final

from ovnbridge.compile.indexes import SLICES_BY_SERVICE, SUBNETS_BY_NAMESPACE
from ovnbridge.compile.messages import Message, Text, fairly_shared
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.workloads.tenancy import restricted
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.address import contains, host_family, prefixes
from ovnbridge.model.cluster_access import counts_only_in_vpc
from ovnbridge.model.grants import APPROVED_ENDPOINTS
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.service import (
    API_SERVICE,
    MANAGED_BY,
    SLICE_CONTROLLER,
    cluster_addresses,
    is_hand_written,
    service_of,
)

_FULL: Final = "nodes do not serve the hand-written endpoints, because the list of all such is full: use a selector"
_CANDIDATES: Final = "services-with-hand-written-slices"
_SHARDS: Final = 64
"""A change reads only the Services of the namespaces with the same hash."""


def _entry(service: str) -> tuple[str, str]:
    return str(zlib.crc32(service.partition("/")[0].encode()) % _SHARDS), service


def _of_slice(endpoint_slice: EndpointSlice) -> list[tuple[str, str]]:
    is_foreign = endpoint_slice.metadata.label(MANAGED_BY) != SLICE_CONTROLLER
    return [_entry(key) for key in service_of(endpoint_slice) if is_foreign]


def _of_service(service: Service) -> list[tuple[str, str]]:
    return [] if service.spec.selector else [_entry(service.metadata.key)]


@memoised
def _approved(reader: Reader, key: str) -> tuple[str, ...]:
    service = reader.get(Service, key)
    if service is None or key == API_SERVICE or not any(cluster_addresses(service)):
        return ()
    if not reader.query(restricted, service.metadata.namespace):
        return ()
    hosts: set[str] = set()
    for name in reader.by(SLICES_BY_SERVICE, key):
        endpoint_slice = permitted_slice(reader, name)
        if endpoint_slice is not None and is_hand_written(endpoint_slice, service):
            hosts.update(host for endpoint in endpoint_slice.endpoints or () for host in endpoint.addresses[:1])
    private = _private_cidrs(reader, service.metadata.namespace)
    return tuple(
        sorted(host for host in filter(host_family, hosts) if not any(contains(cidr, host) for cidr in private))
    )


def _private_cidrs(reader: Reader, namespace: str) -> list[str]:
    """Return the CIDRs that need no approval. A node leads into a custom VPC only to the namespace's own pods."""
    subnets = filter(None, (reader.query(described, name) for name in reader.by(SUBNETS_BY_NAMESPACE, namespace)))
    private = (subnet for subnet in subnets if counts_only_in_vpc(subnet, options(reader).cluster_router))
    return [cidr for subnet in private for cidr in prefixes(subnet.spec.cidr_block)]


@memoised
def _by_namespace(reader: Reader, shard: int) -> tuple[dict[str, tuple[str, ...]], ...]:
    """Return the approvals of each namespace by Service."""
    approvals: dict[str, dict[str, tuple[str, ...]]] = {}
    for key in reader.by(_CANDIDATES, str(shard)):
        if hosts := reader.query(_approved, key):
            approvals.setdefault(key.partition("/")[0], {})[key] = hosts
    return tuple(approvals.values())


@memoised
def _text(reader: Reader, most_bytes: int) -> Text:
    if options(reader).tenancy != STRICT:
        return Text("")
    namespaces = (approvals for shard in range(_SHARDS) for approvals in reader.query(_by_namespace, shard))
    return fairly_shared(namespaces, most_bytes, _FULL)


MESSAGE: Final = Message(APPROVED_ENDPOINTS, _text, is_for_old_agents=False)
FEATURE: Final = Feature(
    name="endpoint-approvals",
    indexes=(Catalogue(_CANDIDATES, "EndpointSlice", _of_slice), Catalogue(_CANDIDATES, "Service", _of_service)),
)

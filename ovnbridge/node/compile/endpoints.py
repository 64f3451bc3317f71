"""Tells the units which endpoints of a Service count, and in which VPC they are.

A tenant can write any address into an EndpointSlice while the webhook is down, and any VPC into its Service's
annotation. With strict tenancy, a node therefore serves a hand-written endpoint only once the controller has approved
it (`compile/services/approvals.py`). An address in the namespace's own subnet of a custom VPC needs no approval,
and places the Service in that VPC.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, IndexName
from ovnbridge.model.address import contains, prefixes
from ovnbridge.model.cluster_access import SUBNET_RECORD, SubnetAccess, decoded, is_unrouted
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import APPROVED_ENDPOINTS
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.service import API_SERVICE, VPC_NOTE, is_hand_written, service_of
from ovnbridge.node.compile.options import message, options

_BOUND: Final[IndexName[tuple[str, str]]] = IndexName("unrouted-cidrs-by-namespace")
_UNROUTED: Final = "unrouted-cidrs"
"""Index: by VPC, the CIDRs of its overlay subnets. The key "" lists the VPCs that have any."""


@memoised
def approved_slice(reader: Reader, key: str) -> EndpointSlice | None:
    """Return an EndpointSlice with each machine once, and no endpoint that lacks an approval."""
    found = merged_slice(reader, key)
    if found is None or not reader.query(needs_approvals):
        return found
    (service,) = service_of(found) or ("",)
    if not _is_restricted(reader, service) or not is_hand_written(found, reader.get(Service, service)):
        return found
    private = _private_cidrs(reader, found.metadata.namespace)

    def counts(host: str) -> bool:
        return any(contains(cidr, host) for _, cidr in private) or host in reader.query(_approved_addresses, service)

    endpoints = found.endpoints or ()
    kept = tuple(endpoint for endpoint in endpoints if all(map(counts, endpoint.addresses[:1])))
    return found if kept == endpoints else replace(found, endpoints=kept)


@memoised
def needs_approvals(reader: Reader) -> bool:
    """Return whether the controller publishes approvals."""
    return bool(message(reader, APPROVED_ENDPOINTS))


def _is_restricted(reader: Reader, service: str) -> bool:
    return service != API_SERVICE and not reader.query(published_grants, service.partition("/")[0]).unrestricted


@memoised
def _approved_addresses(reader: Reader, service: str) -> frozenset[str]:
    return reader.query(_approvals).get(service, frozenset())


@memoised
def _approvals(reader: Reader) -> Mapping[str, frozenset[str]]:
    try:
        return msgspec.json.decode(message(reader, APPROVED_ENDPOINTS), type=dict[str, frozenset[str]])
    except INVALID_JSON:
        return {}


def endpoint_addresses(reader: Reader, service: str) -> Iterator[str]:
    """Yield the addresses of a Service's endpoints that count."""
    for key in reader.by("service-slices", service):
        endpoint_slice = reader.query(approved_slice, key)
        if endpoint_slice is not None:
            for endpoint in endpoint_slice.endpoints or ():
                yield from endpoint.addresses or ()


def service_vpc(reader: Reader, service: Service) -> str:
    """Return the VPC of a Service's endpoints, or "" before the controller has named one."""
    meta = service.metadata
    annotated = meta.annotation(VPC_NOTE)
    bound = _private_cidrs(reader, meta.namespace)
    if bound and not _is_restricted(reader, meta.key):
        bound = []
    bound += moving_cidrs(reader, meta.namespace)
    if not bound:
        return annotated
    hosts = list(endpoint_addresses(reader, meta.key))
    around = [vpc for vpc, cidr in bound if any(contains(cidr, host) for host in hosts)]
    return around[0] if around and annotated not in around else annotated


def _private_cidrs(reader: Reader, namespace: str) -> list[tuple[str, str]]:
    """Return the custom VPC and the CIDR of each overlay subnet that lists a namespace."""
    return [(vpc, cidr) for vpc, cidr in reader.by(_BOUND, namespace) if vpc != options(reader).cluster_router]


def moving_cidrs(reader: Reader, namespace: str) -> list[tuple[str, str]]:
    """Return the VPC and the CIDR of each subnet that a namespace is entering or leaving."""
    return reader.by(_BOUND, f"moving {namespace}")


def _unrouted(subnet: Subnet) -> Iterator[tuple[str, str]]:
    spec = subnet.spec
    if spec.vpc and is_unrouted(subnet):
        yield "", spec.vpc
        yield from ((spec.vpc, cidr) for cidr in prefixes(spec.cidr_block))


@memoised
def has_custom_vpc(reader: Reader) -> bool:
    """Return whether a custom VPC has a subnet to which nodes have no route."""
    return any(vpc != options(reader).cluster_router for vpc in reader.by(_UNROUTED, ""))


def is_out_of_reach(reader: Reader, service: Service) -> bool:
    """Return whether a Service is in a custom VPC, and this node cannot reach its endpoints.

    A Service without endpoints counts too, so that the rules are in place before kube-proxy sees the first one.
    """
    vpc = service_vpc(reader, service)
    cidrs = reader.by(_UNROUTED, vpc) if vpc not in ("", options(reader).cluster_router) else []
    if not cidrs:
        return False
    hosts = list(endpoint_addresses(reader, service.metadata.key))
    return not hosts or any(contains(cidr, host) for cidr in cidrs for host in hosts)


def _cidrs_by_namespace(subnet: Subnet) -> Iterator[tuple[str, tuple[str, str]]]:
    if record := decoded(subnet.metadata.annotation(SUBNET_RECORD), SubnetAccess):
        for namespace in record.moving:
            yield from ((f"moving {namespace}", (record.vpc, cidr)) for cidr in record.cidrs)
    if subnet.spec.vpc and is_unrouted(subnet):
        for namespace in subnet.spec.namespaces:
            yield from ((namespace, (subnet.spec.vpc, cidr)) for cidr in prefixes(subnet.spec.cidr_block))


BOUND_CIDRS: Final = _BOUND.catalogue("Subnet", _cidrs_by_namespace)
UNROUTED_CIDRS: Final = Catalogue(_UNROUTED, "Subnet", _unrouted)

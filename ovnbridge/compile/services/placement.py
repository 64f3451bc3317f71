"""Determines the VPC of a Service, and the switch port of an endpoint's pod.

VPCs have separate address spaces, so an endpoint's address does not identify its VPC. A Service's VPC comes from its
backend pods, then from its annotations, then from its namespace.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SLICES_BY_SERVICE, SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import options
from ovnbridge.compile.services.permissions import permitted_service, permitted_slice
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.router import vpc_of_namespace
from ovnbridge.compile.workloads.holder import holder
from ovnbridge.compile.workloads.moving import is_moving
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.items import Annotations, Fault, Item, warning
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Endpoint, Pod, Service
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.service import DERIVED_NOTE, VPC_NOTE, named_vpc, of_rule, serves

ROUTER_NOTE: Final = annotation("logical_router")
SWITCH_NOTE: Final = annotation("logical_switch")
_API_SERVER: Final = "default/kubernetes"
_SAMPLED_ENDPOINTS: Final = 8
"""Number of endpoints per slice whose pods are looked up. One is not enough: a slice can list deleted pods."""


class PodPort(NamedTuple):
    """A pod's logical switch port, with its subnet and VPC."""

    name: str
    subnet: str
    vpc: str


class Placement(NamedTuple):
    """A Service's VPC, or "" if it is served in none. `fault` reports an annotation that names a missing object."""

    vpc: str
    fault: Fault | None = None


def vpc_of_service(reader: Reader, key: str) -> str:
    """Return the VPC of a Service, or "" if it currently has none."""
    return reader.query(placement, key).vpc


def reported(reader: Reader, service: Service) -> Iterator[Item]:
    """Yield the annotations that record a Service's VPC, or a warning if the user's annotation has no effect."""
    key = service.metadata.key
    vpc, fault = reader.query(placement, key)
    if fault is not None:
        yield warning("Service", key, "NoSuchVpc", fault)
    elif vpc == named_vpc(service):
        yield Annotations("Service", key, {DERIVED_NOTE: None})
    elif vpc:
        yield Annotations("Service", key, {VPC_NOTE: vpc, DERIVED_NOTE: vpc})


@memoised
def placement(reader: Reader, key: str) -> Placement:
    """Return the VPC placement of a Service."""
    service = permitted_service(reader, key)
    default = options(reader).cluster_router
    if service is None or key == _API_SERVER:
        return Placement(default)
    meta = service.metadata
    given = of_rule(service)
    # Only a cluster IP is unique across VPCs, so a rule's address does not fall back to the default VPC.
    otherwise = "" if given else default
    router = meta.annotation(ROUTER_NOTE)
    if given and router:
        return _in_named_vpc(reader, ROUTER_NOTE, router, otherwise)
    if reader.query(is_moving, meta.namespace) and (vpcs := reader.query(serving_by_vpc, key)):
        return Placement(min(vpcs, key=lambda vpc: (vpc == default, vpc)))
    endpoints = _sampled_endpoints(reader, key)
    for endpoint in endpoints:
        if port := endpoint_port(reader, meta.namespace, endpoint):
            return Placement(port.vpc)
    annotated = _annotated_placement(reader, service, otherwise)
    if annotated is not None:
        return annotated
    namespace_vpc = _namespace_vpc(reader, meta.namespace)
    if any(endpoint.target_ref is not None and endpoint.target_ref.kind == "Pod" for endpoint in endpoints):
        # Its pods are deleted or use the host network. In the default VPC, a deleted one's address is another's.
        is_inside = not given and _has_endpoint_in(reader, key, namespace_vpc)
        return Placement(namespace_vpc if is_inside else otherwise)
    around: set[str] = set()
    if given:
        for endpoint in endpoints:
            around.update(_vpcs_around(reader, meta.namespace, endpoint))
    return Placement(around.pop() if len(around) == 1 else namespace_vpc)


@memoised
def serving_by_vpc(reader: Reader, service: str) -> dict[str, set[str]]:
    """Return the addresses of a Service's ready pods, or else of those that still serve, by VPC."""
    ready: dict[str, set[str]] = {}
    terminating: dict[str, set[str]] = {}
    for found in filter(None, (permitted_slice(reader, key) for key in reader.by(SLICES_BY_SERVICE, service))):
        for endpoint in found.endpoints or ():
            is_ready = serves(endpoint)
            if is_ready is not None and (port := endpoint_port(reader, found.metadata.namespace, endpoint)):
                (ready if is_ready else terminating).setdefault(port.vpc, set()).add(endpoint.addresses[0])
    return ready or terminating


def _has_endpoint_in(reader: Reader, service: str, vpc: str) -> bool:
    """Return whether any endpoint of a Service has an address in a subnet of a custom VPC."""
    if vpc == options(reader).cluster_router:
        return False
    slices = filter(None, (permitted_slice(reader, key) for key in reader.by(SLICES_BY_SERVICE, service)))
    hosts = [host for found in slices for endpoint in found.endpoints or () for host in endpoint.addresses]
    views = filter(None, (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc)))
    return any(address.contains(view.cidr_block, host) for view in views for host in hosts)


def _annotated_placement(reader: Reader, service: Service, otherwise: str) -> Placement | None:
    """Return the placement that a Service's annotations specify, or None."""
    for key, vpc in ((VPC_NOTE, named_vpc(service)), (ROUTER_NOTE, service.metadata.annotation(ROUTER_NOTE))):
        if vpc:
            return _in_named_vpc(reader, key, vpc, otherwise)
    subnet = service.metadata.annotation(SWITCH_NOTE)
    if not subnet:
        return None
    view = reader.query(subnet_view, subnet)
    if view is None:
        return _missing_object(SWITCH_NOTE, f"Subnet {subnet!r}", otherwise)
    return Placement(view.vpc)


def vpc_exists(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC exists. A subnet with pods can name one that does not."""
    return vpc == options(reader).cluster_router or reader.get(Vpc, vpc) is not None


def _in_named_vpc(reader: Reader, key: str, vpc: str, otherwise: str) -> Placement:
    if vpc_exists(reader, vpc):
        return Placement(vpc)
    return _missing_object(key, f"Vpc {vpc!r}", otherwise)


def _missing_object(key: str, named: str, otherwise: str) -> Placement:
    effect = f"the Service is in Vpc {otherwise}" if otherwise else "no pod reaches the Service"
    message = f"annotation {key} names {named}, which does not exist, so {effect}: create it, or change the annotation"
    return Placement(otherwise, Fault(f"metadata.annotations[{key}]", message, waits=True))


def _sampled_endpoints(reader: Reader, service: str) -> list[Endpoint]:
    """Return the first endpoints of each of a Service's slices."""
    endpoints: list[Endpoint] = []
    for key in reader.by(SLICES_BY_SERVICE, service):
        endpoint_slice = permitted_slice(reader, key)
        if endpoint_slice is not None and endpoint_slice.endpoints:
            endpoints += endpoint_slice.endpoints[:_SAMPLED_ENDPOINTS]
    return endpoints


def _namespace_vpc(reader: Reader, namespace: str) -> str:
    """Return the custom VPC of the namespace's first subnet, or else the VPC that the namespace is bound to."""
    views = (reader.query(subnet_view, name) for name in reader.query(namespace_subnets, namespace)[:1])
    custom = (view.vpc for view in views if view is not None and view.vpc != options(reader).cluster_router)
    return next(custom, "") or reader.query(vpc_of_namespace, namespace)


def _vpcs_around(reader: Reader, namespace: str, endpoint: Endpoint) -> Iterator[str]:
    """Yield the VPCs in which the namespace uses a subnet that contains the endpoint's address."""
    if not endpoint.addresses:
        return
    for name in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace):
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn and address.contains(view.cidr_block, endpoint.addresses[0]):
            yield view.vpc


def endpoint_port(reader: Reader, namespace: str, endpoint: Endpoint) -> PodPort | None:
    """Return the switch port of an endpoint's pod, or None if the endpoint is not a pod on an OVN network."""
    target = endpoint.target_ref
    if target is None or target.kind != "Pod" or not endpoint.addresses:
        return None
    return reader.query(_pod_port, target.namespace or namespace, target.name, endpoint.addresses[0])


@memoised
def _pod_port(reader: Reader, namespace: str, name: str, host: str) -> PodPort | None:
    """Return the pod's port that has this address, or else the port of its first network."""
    owners = _port_names(reader, namespace, name)
    ips = (lease_of(reader, owner) for owner in owners)
    leases = [ip for ip in ips if ip is not None]
    candidates = [lease for lease in leases if host in (lease.spec.v4_ip_address, lease.spec.v6_ip_address)]
    if not candidates:
        candidates = [lease for lease in leases if lease.metadata.name == owners[0]]
    if not candidates:
        return None
    lease = candidates[0]
    view = reader.query(subnet_view, lease.spec.subnet)
    if view is None or not view.is_ovn:
        return None
    return PodPort(lease.metadata.name, view.name, view.vpc)


def _port_names(reader: Reader, namespace: str, name: str) -> list[str]:
    """Return the names of a pod's ports, that of its first network first."""
    pod = reader.get(Pod, f"{namespace}/{name}")
    if pod is None:
        return [port_name(name, namespace)]  # A StatefulSet pod's IP object outlives the pod.
    if pod.spec.host_network:
        return []
    nets, _ = pod_nets(reader, pod)
    return [port_name(holder(reader, pod)[0], namespace, net.provider) for net in nets]

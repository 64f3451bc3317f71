"""Service → the VPC whose pods reach it, and an endpoint → the port of its pod.

VPCs have separate address spaces, so an endpoint's address alone does not say in which VPC it is. The pods behind a
Service decide, else its annotations, else its namespace.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SLICES_BY_SERVICE, SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import options
from ovnbridge.compile.services.permissions import permitted_service, permitted_slice
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs.router import vpc_of_namespace
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.compile.workloads.sticky import holder
from ovnbridge.engine.items import Annotations, Fault, Item, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Endpoint, EndpointSlice, Pod, Service
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.service import DERIVED_NOTE, VPC_NOTE, named_vpc, of_rule

ROUTER_NOTE: Final = annotation("logical_router")
SWITCH_NOTE: Final = annotation("logical_switch")
_API_SERVER: Final = "default/kubernetes"
_ASKED: Final = 8
"""Endpoints of each slice whose pods are looked up. More than one, because a slice may still list deleted pods."""


class PodPort(NamedTuple):
    """A pod's logical switch port, and where it is."""

    name: str
    subnet: str
    vpc: str


class Placement(NamedTuple):
    """A Service's VPC, "" when it gets entries in none. `fault`: an annotation that names something missing."""

    vpc: str
    fault: Fault | None = None


def vpc_of_service(reader: Reader, key: str) -> str:
    """The VPC of a Service, "" when it has none at present."""
    return reader.query(placement, key).vpc


def reported(reader: Reader, service: Service) -> Iterator[Item]:
    """The annotations that show a Service's VPC, or the warning that says why its own annotation has no effect."""
    key = service.metadata.key
    vpc, fault = reader.query(placement, key)
    if fault is not None:
        yield warning("Service", key, "NoSuchVpc", fault)
    elif vpc == named_vpc(service):
        yield Annotations("Service", key, {DERIVED_NOTE: None})
    elif vpc:
        yield Annotations("Service", key, {VPC_NOTE: vpc, DERIVED_NOTE: vpc})


def placement(reader: Reader, key: str) -> Placement:
    """Where a Service belongs (memoised question)."""
    service, default = permitted_service(reader, key), options(reader).cluster_router
    if service is None or key == _API_SERVER:
        return Placement(default)
    meta, given = service.metadata, of_rule(service)
    # A cluster IP is unique in the cluster. A given address may be somebody else's in another VPC.
    otherwise = "" if given else default
    if given and (router := meta.annotation(ROUTER_NOTE)):
        return _existing(reader, ROUTER_NOTE, router, otherwise)
    endpoints = [one for found in _slices(reader, key) for one in (found.endpoints or ())[:_ASKED]]
    for endpoint in endpoints:
        if port := endpoint_port(reader, meta.namespace, endpoint):
            return Placement(port.vpc)
    if (named := _annotated(reader, service, otherwise)) is not None:
        return named
    if any(one.target_ref is not None and one.target_ref.kind == "Pod" for one in endpoints):
        return Placement(otherwise)  # its pods are gone, or on the host network
    own = _namespace_vpc(reader, meta.namespace)
    around = {vpc for one in endpoints for vpc in _own_vpcs(reader, meta.namespace, one)} if given else set()
    return Placement(around.pop() if len(around) == 1 else own)


def _annotated(reader: Reader, service: Service, otherwise: str) -> Placement | None:
    """The VPC that a Service's annotations name."""
    for note, vpc in ((VPC_NOTE, named_vpc(service)), (ROUTER_NOTE, service.metadata.annotation(ROUTER_NOTE))):
        if vpc:
            return _existing(reader, note, vpc, otherwise)
    if not (subnet := service.metadata.annotation(SWITCH_NOTE)):
        return None
    view = reader.query(subnet_view, subnet)
    return Placement(view.vpc) if view is not None else _missing(SWITCH_NOTE, f"Subnet {subnet!r}", otherwise)


def _existing(reader: Reader, note: str, vpc: str, otherwise: str) -> Placement:
    if vpc == options(reader).cluster_router or reader.get(Vpc, vpc) is not None:
        return Placement(vpc)
    return _missing(note, f"Vpc {vpc!r}", otherwise)


def _missing(note: str, what: str, otherwise: str) -> Placement:
    effect = f"the Service is in Vpc {otherwise}" if otherwise else "no pod reaches the Service"
    message = f"annotation {note} names {what}, which does not exist, so {effect}: create it, or change the annotation"
    return Placement(otherwise, Fault(f"metadata.annotations[{note}]", message, waits=True))


def _slices(reader: Reader, service: str) -> Iterator[EndpointSlice]:
    found = (permitted_slice(reader, key) for key in reader.by(SLICES_BY_SERVICE, service))
    return (one for one in found if one is not None)


def _namespace_vpc(reader: Reader, namespace: str) -> str:
    """The custom VPC of the namespace's first subnet, else the VPC that the namespace is bound to."""
    views = (reader.query(subnet_view, name) for name in reader.query(namespace_subnets, namespace)[:1])
    custom = (view.vpc for view in views if view is not None and view.vpc != options(reader).cluster_router)
    return next(custom, "") or reader.query(vpc_of_namespace, namespace)


def _own_vpcs(reader: Reader, namespace: str, endpoint: Endpoint) -> Iterator[str]:
    """VPCs in which the pods of a rule's namespace share a subnet with an address that the rule lists."""
    for name in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace) if endpoint.addresses else ():
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn and address.contains(view.cidr_block, endpoint.addresses[0]):
            yield view.vpc


def endpoint_port(reader: Reader, namespace: str, endpoint: Endpoint) -> PodPort | None:
    """The port of the pod behind an endpoint of a slice in this namespace. None when it is no pod in OVN."""
    target = endpoint.target_ref
    if target is None or target.kind != "Pod" or not endpoint.addresses:
        return None
    return reader.query(_pod_port, target.namespace or namespace, target.name, endpoint.addresses[0])


def _pod_port(reader: Reader, namespace: str, name: str, host: str) -> PodPort | None:
    """The pod's port that has this address, else that of its first network (memoised question)."""
    pod = reader.get(Pod, f"{namespace}/{name}")
    if pod is None:
        owners = [port_name(name, namespace)]  # the lease of a StatefulSet's pod outlives it
    else:
        nets = () if pod.spec.host_network else pod_nets(reader, pod)[0]
        owners = [port_name(holder(reader, pod)[0], namespace, net.provider) for net in nets]
    leases = [lease for owner in owners if (lease := lease_of(reader, owner)) is not None]
    having = [lease for lease in leases if host in (lease.spec.v4_ip_address, lease.spec.v6_ip_address)]
    lease = next(iter(having or [one for one in leases if one.metadata.name == owners[0]]), None)
    view = reader.query(subnet_view, lease.spec.subnet) if lease is not None else None
    if lease is None or view is None or not view.is_ovn:
        return None
    return PodPort(lease.metadata.name, view.name, view.vpc)

"""Allocates an address for a LoadBalancer Service and selects the node that announces it.

The address comes from the Subnet or IPPool in the Service's annotations, or else from `--service-address-pool`. It is
written to the Service's status. Nodes without kube-proxy announce and serve it (`node/compile/service_address.py`). A
Service with another `loadBalancerClass` is ignored. An address that another controller has written is never replaced.

Kube-OVN writes the subnet's annotation when another program, such as MetalLB, assigns an address. So does this module,
for underlay subnets. `DERIVED_NOTE` tells that value from a user's request.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.addresses.claim import REFUSED, claimed
from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import options
from ovnbridge.compile.services.lb_pod import served_by_pod
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.services.service import subnets_around
from ovnbridge.compile.subnets.spec import NO_EFFECT, described
from ovnbridge.compile.subnets.view import node_ready, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.workloads.tenancy import balancer_fault, private_pool_problem
from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Event, Fault, Item, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model.address import host_family, split
from ovnbridge.model.cluster_access import CLUSTER_ACCESS
from ovnbridge.model.crd.address import IP, IPPool
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import EndpointSlice, LoadBalancerIngress, LoadBalancerStatus, Node, Service, ServiceStatus
from ovnbridge.model.names import ROUTED_FROM_NODES, annotation
from ovnbridge.model.resource import ENDPOINT_SLICE, IP_POOL, NODE, SERVICE, SUBNET
from ovnbridge.model.service import ANNOUNCED_BY, balancer_addresses

CLASS: Final = "kubeovn.io/pool"
"""The `loadBalancerClass` of this feature. A Service without a class is also served if a pool applies to it."""
SUBNET_NOTE: Final = annotation("service_external_ip_from_subnet")
DERIVED_NOTE: Final = "ovnbridge.io/derived-subnet"
"""Repeats `SUBNET_NOTE` when the controller wrote that one. Only a different value of `SUBNET_NOTE` is a request."""
POOL_NOTE: Final = annotation("ip_pool")
_ASSIGNED_NOTE: Final = "ovnbridge.io/assigned-addresses"
"""Lists the controller's own addresses before it writes them to the status, which tells them from those of others."""
_METALLB_PREFIXES: Final = ("metallb.io/", "metallb.universe.tf/")


def _service(reader: Reader, key: str) -> Iterator[Item]:
    """Allocate a LoadBalancer Service's address, unless another controller has assigned one."""
    service = reader.get(Service, key)
    if service is None:
        return
    meta = service.metadata
    owner = f"lb.{meta.name}.{meta.namespace}"
    balanced = service.spec.type == "LoadBalancer" and not served_by_pod(reader, service)
    lease = lease_of(reader, owner) if balanced else None
    foreign = _foreign_addresses(service, lease) if balanced else []
    subnet = _underlay_around(reader, service) if foreign else ""
    yield from _derived_subnet_annotations(service, subnet)
    if foreign:
        yield from _release_to_other(service, foreign)
        return
    if not balanced or service.spec.load_balancer_class not in (None, CLASS):
        return
    if lease is None and _is_for_metallb(service):
        return
    if lease is not None and (problem := private_lease_problem(reader, lease)):
        yield warning("Service", key, REFUSED, Fault("metadata.annotations", problem))
        yield from _withdraw(reader, service, lease)
    else:
        yield from _assign(reader, service, owner, lease)


def _withdraw(reader: Reader, service: Service, lease: IP) -> Iterator[Item]:
    """Take a Service's address away. The IP object is the reason for these writes, so it stays until they are done."""
    meta = service.metadata
    yield Annotations("Service", meta.key, {ANNOUNCED_BY: None})
    yield Status("Service", meta.key, ServiceStatus(load_balancer=LoadBalancerStatus(ingress=())))
    if _in_status(service):
        owner = lease.metadata.name
        kept = AddressRequest(subnets=(lease.spec.subnet,), mode=Mode.KEEP, pod=owner, namespace=meta.namespace)
        yield from claimed(reader, ("Service", meta.key), owner, kept).items


def _assign(reader: Reader, service: Service, owner: str, lease: IP | None) -> Iterator[Item]:
    meta = service.metadata
    key = meta.key
    request = _request(reader, service)
    if isinstance(request, Fault):
        yield warning("Service", key, REFUSED, request)
        if lease is None:
            return
        request = AddressRequest(subnets=(lease.spec.subnet,), mode=Mode.KEEP)
    if request is None:
        return
    owned_request = replace(request, pod=owner, namespace=meta.namespace)
    claim = claimed(reader, ("Service", key), owner, owned_request)
    yield from claim.items
    if claim.lease is None:
        return
    yield from _unreachable_vpc(reader, key)
    assigned = [host for host in (claim.lease.v4, claim.lease.v6) if host]
    # The previous addresses stay in the annotation until they have left the status.
    recorded = ",".join(sorted({*assigned, *_in_status(service)}))
    announcer = _announcer(reader, service) or None
    yield Annotations("Service", key, {_ASSIGNED_NOTE: recorded, ANNOUNCED_BY: announcer})
    if set(assigned) <= _assigned_addresses(service):
        ingress = tuple(LoadBalancerIngress(ip=host, ip_mode="VIP") for host in assigned)
        yield Status("Service", key, ServiceStatus(load_balancer=LoadBalancerStatus(ingress=ingress)))


def private_lease_problem(reader: Reader, lease: IP) -> str:
    """Return why a Service loses an address that a release up to 0.4.0 has given it, or ""."""
    spec = lease.spec
    given = options(reader).service_address_pool
    pool = reader.query(pool_facts, given)
    if spec.subnet == (pool.subnet if pool is not None else given):
        return ""
    hosts = filter(None, (spec.v4_ip_address, spec.v6_ip_address))
    return min((private_pool_problem(reader, spec.namespace, spec.subnet, host) for host in hosts), default="")


def _unreachable_vpc(reader: Reader, key: str) -> Iterator[Item]:
    """Yield a warning if the Service is in a custom VPC that nodes, which serve its address, cannot reach."""
    vpc = vpc_of_service(reader, key)
    if vpc and vpc != options(reader).cluster_router and not reader.query(_nodes_reach, vpc):
        message = (
            f"only pods of vpc {vpc} reach the LoadBalancer address, because nodes have no route into that VPC:"
            f" use a RouterLBRule or an OvnDnatRule for clients outside, or annotate the Vpc with {CLUSTER_ACCESS}=true"
        )
        yield warning("Service", key, NO_EFFECT, Fault("spec.type", message, waits=True))


@memoised
def _nodes_reach(reader: Reader, vpc: str) -> bool:
    """Return whether a custom VPC has a subnet whose pods nodes can reach."""
    if reader.query(has_access, vpc):
        return True
    subnets = filter(None, (reader.query(described, name) for name in reader.query(subnets_of_vpc, vpc)))
    return any(subnet.spec.vlan or subnet.metadata.annotation(ROUTED_FROM_NODES) == "true" for subnet in subnets)


def _in_status(service: Service) -> list[str]:
    return [entry.ip or "a host name" for entry in service.status.load_balancer.ingress or ()]


def _assigned_addresses(service: Service) -> set[str]:
    return set(filter(None, service.metadata.annotation(_ASSIGNED_NOTE).split(",")))


def _foreign_addresses(service: Service, lease: IP | None) -> list[str]:
    """Return the entries of a Service's status that another controller, such as MetalLB, has written."""
    assigned = _assigned_addresses(service)
    if lease is not None:
        assigned.update(split(lease.spec.ip_address))
    elif not assigned and service.metadata.annotation(ANNOUNCED_BY):
        return []  # Release 0.2.0 assigned the address, and its IP object is lost.
    return [entry for entry in _in_status(service) if entry not in assigned]


def _is_for_metallb(service: Service) -> bool:
    """Return whether MetalLB is about to assign the address, as to a Service that was restored from a backup."""
    annotation_names = service.metadata.all_annotations()
    has_its_annotation = any(name.startswith(_METALLB_PREFIXES) for name in annotation_names)
    asks_for_ours = service.spec.load_balancer_class == CLASS or service.metadata.annotation(POOL_NOTE)
    return has_its_annotation and not asks_for_ours


def _release_to_other(service: Service, foreign: list[str]) -> Iterator[Item]:
    """Stop announcing a Service that had an address of this controller. Without a claim, that address is released."""
    meta = service.metadata
    if not (meta.annotation(_ASSIGNED_NOTE) or meta.annotation(ANNOUNCED_BY)):
        return
    message = (
        f"another controller assigned {', '.join(foreign)}, so ovnbridge released its own address. "
        f"To use ovnbridge's pool, create the Service with the loadBalancerClass {CLASS}"
    )
    yield Event("Service", meta.key, "Warning", "AddressAssignedByOther", message)
    yield Annotations("Service", meta.key, {_ASSIGNED_NOTE: None, ANNOUNCED_BY: None})


def _underlay_around(reader: Reader, service: Service) -> str:
    """Return the first underlay subnet that contains one of a Service's LoadBalancer addresses, or ""."""
    for host in balancer_addresses(service):
        for name in reader.query(subnets_around, host):
            view = reader.query(subnet_view, name)
            if view is not None and view.vlan:
                return name
    return ""


def _requested_subnet(service: Service) -> str:
    value = service.metadata.annotation(SUBNET_NOTE)
    return "" if value == service.metadata.annotation(DERIVED_NOTE) else value


def _derived_subnet_annotations(service: Service, subnet: str) -> Iterator[Item]:
    """Yield the annotations that name the subnet of another program's address. A request for another one stays."""
    key = service.metadata.key
    if _requested_subnet(service) not in ("", subnet):
        if service.metadata.annotation(DERIVED_NOTE):
            yield Annotations("Service", key, {DERIVED_NOTE: None})
    elif subnet or service.metadata.annotation(DERIVED_NOTE):
        yield Annotations("Service", key, {SUBNET_NOTE: subnet or None, DERIVED_NOTE: subnet or None})


def _request(reader: Reader, service: Service) -> AddressRequest | Fault | None:
    """Return a Service's address request, an error, or None if no pool applies and it has no class."""
    wanted = service.spec.load_balancer_ip or ""
    if wanted and host_family(wanted) is None:
        return Fault("spec.loadBalancerIP", f"loadBalancerIP {wanted!r} is not an address")
    given = options(reader).service_address_pool
    pool = service.metadata.annotation(POOL_NOTE)
    subnet = _requested_subnet(service)
    if not (pool or subnet):  # The flag can name a Subnet or an IPPool.
        if reader.query(described, given) is not None:
            subnet = given
        else:
            pool = given
    if pool:
        config = reader.query(pool_facts, pool)
        if config is None:
            return Fault("metadata.annotations", f"IPPool {pool!r} does not exist or is not valid", waits=True)
        subnet = config.subnet
    if subnet:
        fault = balancer_fault(reader, service, subnet, pool)
        return fault or AddressRequest(subnets=(subnet,), pool=pool, addresses=(wanted,) if wanted else ())
    if service.spec.load_balancer_class != CLASS:
        return None
    message = f"no address pool: set a subnet in the annotation {SUBNET_NOTE}, or an IPPool in {POOL_NOTE}"
    return Fault("spec.loadBalancerClass", message, waits=True)


def _announcer(reader: Reader, service: Service) -> str:
    """Return the ready node that announces the address. Rendezvous hashing keeps the choice stable and spreads
    Services.

    With `externalTrafficPolicy: Local`, nodes that have a ready endpoint are preferred.
    """
    ready = [name for name in reader.query(node_names) if reader.query(node_ready, name)]
    if service.spec.external_traffic_policy == "Local":
        near = reader.query(_nodes_with_endpoints, service.metadata.key)
        ready = [name for name in ready if name in near] or ready

    def score(node_name: str) -> bytes:
        return hashlib.blake2s(f"{service.metadata.key} {node_name}".encode()).digest()

    return max(ready, key=score, default="")


@memoised
def _nodes_with_endpoints(reader: Reader, service: str) -> frozenset[str]:
    """Return the nodes on which a Service has a ready endpoint."""
    nodes = set()
    for key in reader.by(SLICES_BY_SERVICE, service):
        endpoint_slice = merged_slice(reader, key)
        if endpoint_slice is None:
            continue
        for endpoint in endpoint_slice.endpoints or ():
            if endpoint.node_name and endpoint.conditions.ready is not False:
                nodes.add(endpoint.node_name)
    return frozenset(nodes)


FEATURE = Feature(
    name="service-address",
    kinds=(
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(IP_POOL, IPPool),
        Kind(SUBNET, Subnet),
        Kind(NODE, Node),
    ),
    units=(Unit("service-address", "Service", _service),),
    writes=(Write(SERVICE, ("patch",), status=True),),
)

"""Reports the imports of a VPC, and the grants of a Service, that have no effect.

The nodes enforce both (`node/compile/access/grants.py`). A Service of another VPC is open to a pod if the Service's
annotation lists the pod's namespace, and the pod's VPC imports the Service. The default VPC needs no import.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import (
    NAMESPACES_BY_SUBNET,
    SLICES_BY_SERVICE,
    SUBNETS_IN_USE_BY_NAMESPACE,
)
from ovnbridge.compile.options import options
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.spec import NO_EFFECT
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.access_options import is_service_key
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.vpcs.cluster_ranges import Use, overlapping
from ovnbridge.compile.workloads import open_endpoints, served_endpoints
from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.items import Fault, Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLUSTER_ACCESS, EXPORTED_TO, HOST_SERVICES, IMPORTS, entries, is_exported_to
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace, Service
from ovnbridge.model.service import cluster_addresses, slice_ports

IMPORT_FAILED: Final = "ImportFailed"
_IMPORTING: Final = filtered_index("importing-vpcs", "Vpc", lambda vpc: vpc.metadata.annotation(IMPORTS))
EXPORTED: Final = filtered_index(
    "exported-services", "Service", lambda service: service.metadata.annotation(EXPORTED_TO)
)


@memoised
def import_problems(reader: Reader, name: str) -> tuple[str, ...]:
    """Return why imports of a VPC with cluster access do not work yet.

    A missing Service and a missing grant have one message, so that a tenant learns nothing of another's Services.
    """
    namespaces: set[str] = set()
    for subnet in reader.query(subnets_of_vpc, name):
        namespaces.update(reader.by(NAMESPACES_BY_SUBNET, subnet))
    problems = []
    for key in reader.query(cluster_access.imports, name):
        service = reader.get(Service, key)
        is_exported = service is not None and bool(service.metadata.annotation(EXPORTED_TO))
        if is_exported and namespaces:  # Before the first pod, the VPC's namespaces are not known.
            is_exported = service is not None and any(is_exported_to(service, space) for space in namespaces)
        if service is None or not is_exported:
            advice = f"ask its owner to list your namespace in its annotation {EXPORTED_TO}"
            problems.append(f"Service {key} does not exist, or is not shared with this network: {advice}")
        elif problem := _export_problem(reader, service):
            problems.append(f"Service {key} cannot be imported: {problem}")
    return tuple(problems)


def _export_problem(reader: Reader, service: Service) -> str:
    if service.spec.type == "ExternalName" or not service.spec.ports:
        return "only a Service with ports and endpoints of its own can be shared"
    vpc = vpc_of_service(reader, service.metadata.key)
    if vpc not in ("", options(reader).cluster_router) and not reader.query(has_access, vpc):
        return f"its Vpc needs the annotation {CLUSTER_ACCESS}"
    return reader.query(_endpoint_problem, service.metadata.key)


@memoised
def _endpoint_problem(reader: Reader, key: str) -> str:
    """Return why an importer does not reach an endpoint of a Service, or ""."""
    service = reader.get(Service, key)
    if service is None:
        return ""
    slices = filter(None, (merged_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, key)))
    ports = (port for found in slices for port in slice_ports(found))
    hosts = {address.shortest(backend.address) for port in ports for backend in port.ready}
    pods = hosts.intersection(reader.query(served_endpoints.ports_by_address, service.metadata.namespace))
    uses = {used.use for host in hosts - pods for used in overlapping(reader, host)}
    if uses & {Use.NODE, Use.HOST_NETWORK} and not open_endpoints.may_lead_anywhere(reader, key):
        return f"it leads to the nodes' network, so an administrator must list it in {HOST_SERVICES} of its Namespace"
    opened = {endpoint.address for endpoint in reader.query(open_endpoints.of_service, key)}
    if open_endpoints.is_dialled_by_endpoint(reader, service) and pods - opened:
        return "its clients dial its pods, so those need an overlay subnet whose CIDR is unique in the cluster"
    return ""


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    vpc = reader.get(Vpc, name)
    given = entries(vpc.metadata.annotation(IMPORTS)) if vpc is not None else ()
    if not given:
        return
    field = f"metadata.annotations[{IMPORTS}]"
    faults = [
        annotation_fault(IMPORTS, f"{entry!r} in annotation {IMPORTS} imports nothing: write namespace/name")
        for entry in given
        if not is_service_key(entry)
    ]
    if name == options(reader).cluster_router:
        faults.append(annotation_fault(IMPORTS, f"the default VPC needs no imports: remove annotation {IMPORTS}"))
    elif not reader.query(has_access, name):
        faults.append(Fault(field, f"annotation {IMPORTS} has no effect without {CLUSTER_ACCESS}=true", yields=True))
    else:
        faults += [Fault(field, problem, waits=True) for problem in reader.query(import_problems, name)]
    if faults:
        yield warning("Vpc", name, IMPORT_FAILED, *faults)


def _exported_service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    namespaces = entries(service.metadata.annotation(EXPORTED_TO)) if service is not None else ()
    if service is None or not namespaces:
        return
    problems = []
    if problem := _export_problem(reader, service):
        problems.append(f"annotation {EXPORTED_TO} has no effect: {problem}")
    elif vpc_of_service(reader, key) != options(reader).cluster_router:
        for namespace in namespaces:
            problems += _default_vpc_problems(reader, service, namespace)
    if problems:
        field = f"metadata.annotations[{EXPORTED_TO}]"
        yield warning("Service", key, NO_EFFECT, *(Fault(field, problem, yields=True) for problem in problems))


def _default_vpc_problems(reader: Reader, service: Service, namespace: str) -> Iterator[str]:
    """Yield the subnets of a namespace whose packets reach no node that knows their pod."""
    for name in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace):
        view = reader.query(subnet_view, name)
        if view is None or not view.is_ovn or view.vpc != options(reader).cluster_router:
            continue
        if not any(cluster_addresses(service)):
            yield f"the pods of {namespace} in subnet {name} reach a headless Service only as a NetworkClass's platform"
        elif not view.logical:
            yield f"the pods of {namespace} in the underlay subnet {name} do not reach the Service: use a LoadBalancer"


def _host_services(reader: Reader, name: str) -> Iterator[Item]:
    namespace = reader.get(Namespace, name)
    listed = entries(namespace.metadata.annotation(HOST_SERVICES)) if namespace is not None else ()
    if missing := [service for service in listed if reader.get(Service, f"{name}/{service}") is None]:
        message = f"{missing[0]!r} in annotation {HOST_SERVICES} is no Service of the namespace: write its name"
        yield warning("Namespace", name, "InvalidGrant", Fault("metadata.annotations", message, waits=True))


UNITS: Final = (
    Unit("host-services", "Namespace", _host_services, lambda reader: bool(open_endpoints.host_services(reader))),
    Unit("vpc-imports", "Vpc", _vpc, lambda reader: reader.any(_IMPORTING.name, "")),
    Unit("service-export", "Service", _exported_service, lambda reader: reader.any(EXPORTED.name, "")),
)
INDEXES: Final = (_IMPORTING, EXPORTED)

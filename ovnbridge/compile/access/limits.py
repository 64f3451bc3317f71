"""Tells the owner of a VPC's Service what the nodes do not serve of it. The nodes enforce these limits themselves."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.nodes.node import listening_ports
from ovnbridge.compile.options import options
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.workloads import moving, served_endpoints
from ovnbridge.compile.workloads.tenancy import restricted
from ovnbridge.engine.admission import CONFLICT, Check, Denial, Request
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.cluster_access import MAX_DESTINATIONS, MAX_SERVICE_PORTS, beyond_port_limit
from ovnbridge.model.kube import Service
from ovnbridge.model.names import abridged
from ovnbridge.model.service import chosen_node_ports, cluster_addresses


@memoised
def _beyond_limit(reader: Reader, namespace: str) -> frozenset[str]:
    return beyond_port_limit(
        filter(None, (reader.get(Service, key) for key in reader.by(moving.SERVICES.name, namespace)))
    )


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not any(cluster_addresses(service)) or not _is_in_custom_vpc(reader, key):
        return
    namespace = service.metadata.namespace
    if key in reader.query(_beyond_limit, namespace):
        message = (
            f"only the pods of its VPC reach the Service, because nodes serve {MAX_SERVICE_PORTS:,} ports of one"
            " namespace's Services: remove some ports"
        )
        yield Event("Service", key, "Warning", "TooManyPorts", message)
    elif len(reader.query(served_endpoints.listed, key)) > MAX_DESTINATIONS:
        message = f"nodes use only the first {MAX_DESTINATIONS:,} ports of its endpoints: split the Service"
        yield Event("Service", key, "Warning", "TooManyPorts", message)
    if taken := _taken_ports(reader, service):
        yield Event("Service", key, "Warning", "NodePortInUse", _in_use(taken))


def _taken_ports(reader: Reader, service: Service) -> set[str]:
    chosen = chosen_node_ports(service)
    is_tenants = bool(chosen) and reader.query(restricted, service.metadata.namespace)
    return chosen & reader.query(listening_ports) if is_tenants else set()


def _in_use(ports: set[str]) -> str:
    return f"a node's own process listens on {abridged(sorted(ports))}, and keeps it: choose another node port"


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a further port that is taken. kube-proxy would bind a health check port while its daemon restarts."""
    if isinstance(request.value, Service) and _is_in_custom_vpc(reader, request.key):
        before = chosen_node_ports(request.old) if isinstance(request.old, Service) else set()
        if taken := _taken_ports(reader, request.value) - before:
            yield Denial("spec.ports", _in_use(taken), CONFLICT)


def _is_in_custom_vpc(reader: Reader, key: str) -> bool:
    return vpc_of_service(reader, key) not in ("", options(reader).cluster_router)


UNIT: Final = Unit("service-beyond-limits", "Service", _service, cluster_access.any_asks)
CHECK: Final = Check("Service", _check)

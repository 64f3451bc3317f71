"""Leads the default VPC's pods to their own node for the Services that custom VPCs grant to them.

Only a pod's own node knows the pod behind a source address, and so only it can admit the connection. A centralized
gateway, an egress gateway or a NAT rule would send the packet elsewhere. One router policy for each node comes first.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.access import records, sharing
from ovnbridge.compile.indexes import SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.nodes import groups
from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import options
from ovnbridge.compile.rows import address_set, router_policy
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access, cluster_dns
from ovnbridge.compile.workloads import open_endpoints
from ovnbridge.compile.workloads.moving import is_moving
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import EVERYONE, EXPORTED_TO, entries, is_open_to_platform
from ovnbridge.model.kube import Service
from ovnbridge.model.names import node_group
from ovnbridge.model.service import cluster_addresses


def _set_name(version: int) -> str:
    """Return the name of the set of granted cluster IPs. No Kubernetes name has an underscore."""
    return f"granted_services_v{version}"


@memoised
def _may_have_grants(reader: Reader) -> bool:
    has_grant = any(reader.any(index.name, "") for index in (sharing.EXPORTED, records.PLATFORMS, records.MOVING))
    return has_grant and cluster_access.any_asks(reader)


def _sets(reader: Reader, _: str) -> Iterator[Item]:
    for version in reader.query(cluster_access.node_families):
        yield address_set(_set_name(version), {"selects": "Services that VPCs grant to the default VPC"})


def _node(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(node_view, name)
    for version, hop in zip((4, 6), address.split(view.join if view is not None else "")):
        if hop:
            match = f"ip{version}.src == ${node_group(name)}_ip{version} && ip{version}.dst == ${_set_name(version)}"
            ids = {"node": name, "address-family": str(version)}
            own_pods = groups.from_node(reader, name, match)
            yield router_policy(
                options(reader).cluster_router, priorities.CLUSTER_ACCESS, own_pods, "reroute", {hop}, ids
            )


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not any(cluster_addresses(service)) or not _is_granted(reader, service):
        return
    if reader.query(cluster_access.has_access, vpc_of_service(reader, key)):
        dialled = (endpoint.address for endpoint in reader.query(open_endpoints.of_service, key) if endpoint.vpc)
        for host in (*cluster_addresses(service), *dialled):
            if (version := address.family(host)) in reader.query(cluster_access.node_families):
                yield Member("Address_Set", _set_name(version or 0), "addresses", address.shortest(host))


def _is_granted(reader: Reader, service: Service) -> bool:
    namespaces = entries(service.metadata.annotation(EXPORTED_TO))
    return (
        EVERYONE in namespaces
        or any(reader.query(_uses_default_vpc, namespace) for namespace in namespaces)
        or any(is_open_to_platform(service, grant) for grant in reader.query(records.platform_grants).values())
        or service.metadata.key in reader.query(cluster_dns.shared_services)
        or reader.query(is_moving, service.metadata.namespace)
    )


@memoised
def _uses_default_vpc(reader: Reader, namespace: str) -> bool:
    views = (reader.query(subnet_view, name) for name in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace))
    return any(view is not None and view.vpc == options(reader).cluster_router for view in views)


UNITS: Final = (
    Unit("granted-services", "Options", _sets, _may_have_grants),
    Unit("granted-services-of-node", "Node", _node, _may_have_grants),
    Unit("granted-service", "Service", _service, _may_have_grants),
)

"""Tells the agents the nodes of the endpoints that name none, as those of a hand-written EndpointSlice do.

A node hands a connection into a VPC to the endpoint's node, and it does not watch the pods of other nodes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.cluster_access import ENDPOINT_NODES
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.service import cluster_addresses, service_of

_MAX_LISTED: Final = 1000
"""The API server limits the size of annotations. An EndpointSlice has at most as many endpoints."""


def _addresses_without_node(endpoint_slice: EndpointSlice) -> list[tuple[str, str]]:
    endpoints = (endpoint for endpoint in endpoint_slice.endpoints or () if not endpoint.node_name)
    hosts = [endpoint.addresses[0] for endpoint in endpoints if endpoint.addresses]
    return [(key, host) for key in service_of(endpoint_slice) for host in filter(address.host_family, hosts)]


_WITHOUT_NODE: Final = Catalogue("endpoints-without-node", "EndpointSlice", _addresses_without_node)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None:
        return
    listed = ",".join(sorted(_entries(reader, service))[:_MAX_LISTED])
    if listed or service.metadata.annotation(ENDPOINT_NODES):
        yield Annotations("Service", key, {ENDPOINT_NODES: listed or None})


def _entries(reader: Reader, service: Service) -> Iterator[str]:
    """Yield `ADDRESS=NODE` for each such endpoint that is a pod of the Service's namespace and VPC."""
    key = service.metadata.key
    hosts = set(map(address.shortest, reader.by(_WITHOUT_NODE.name, key)))
    if not hosts or not any(cluster_addresses(service)):
        return
    vpc = vpc_of_service(reader, key)
    if not reader.query(cluster_access.has_access, vpc):
        return
    for name in reader.by(IPS_BY_NAMESPACE, service.metadata.namespace):
        lease = lease_of(reader, name)
        if lease is None or not lease.spec.node_name:
            continue
        view = reader.query(subnet_view, lease.spec.subnet)
        if view is not None and view.vpc == vpc:
            for host in hosts.intersection((lease.spec.v4_ip_address, lease.spec.v6_ip_address)):
                yield f"{host}={lease.spec.node_name}"


UNIT: Final = Unit("endpoint-nodes", "Service", _service, cluster_access.any_asks)
INDEXES: Final = (_WITHOUT_NODE,)

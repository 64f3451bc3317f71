"""Opens a Service to the pods of other VPCs that may use it.

The client's node decides, because only it knows the pod behind a source address. `filters` looks every packet up in
these sets, so a connection ends when its element goes.

| the client is in | it needs |
|---|---|
| a custom VPC | the Service in `--shared-services`; or both the Service's grant to its namespace and its VPC's import |
| the default VPC | the Service's grant to its namespace; or an administrator's grant on its namespace |
| a namespace that moves between VPCs | nothing, for the Services of that namespace |
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import EVERYONE, EXPORTED_TO, entries, is_exported_to, is_open_to_platform
from ovnbridge.model.kube import Service
from ovnbridge.model.service import cluster_addresses
from ovnbridge.node.compile.access import links, marks, open_endpoints, records
from ovnbridge.node.compile.rows import element, member
from ovnbridge.node.compile.subnets import family
from ovnbridge.node.compile.vpc_services import access_vpc

_DEFAULT_ZONE = 0


def service(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the elements that admit a Service's clients."""
    found = reader.get(Service, key)
    facts = reader.query(records.facts)
    if found is None or facts is None:
        return
    is_in_vpc = any(cluster_addresses(found)) and bool(access_vpc(reader, found))
    is_shared = key in facts.shared_services
    is_open = is_in_vpc and (is_shared or is_exported_to(found, EVERYONE))
    clients = [*_importing_pods(reader, found), *_moving_pods(reader, found)]
    if is_in_vpc:
        clients += _pods_of_default_vpc(reader, found, facts.platforms)
    for cluster_ip in cluster_addresses(found):
        if key in facts.host_services:
            yield member(marks.TO_HOSTS.holding(cluster_ip), element(cluster_ip))
        if is_shared:
            yield member(marks.SHARED.holding(cluster_ip), element(cluster_ip))
        if is_open:
            yield member(marks.OPEN.holding(cluster_ip), element(cluster_ip))
        for zone, host in clients:
            if family(host) == family(cluster_ip):
                yield member(marks.GRANTED.holding(cluster_ip), element(zone, host, cluster_ip))
    if reader.query(open_endpoints.is_published, key):
        zones = links.zones(reader) if is_shared else []
        zones += [_DEFAULT_ZONE] if is_open else []
        yield from open_endpoints.admit(reader, key, zones, clients)


def _pods_of_default_vpc(reader: Reader, found: Service, grants: Mapping[str, str]) -> Iterator[tuple[int, str]]:
    granted = [namespace for namespace, grant in grants.items() if is_open_to_platform(found, grant)]
    for namespace in (*entries(found.metadata.annotation(EXPORTED_TO)), *granted):
        yield from ((_DEFAULT_ZONE, host) for vpc, host in reader.query(records.attachments_in, namespace) if not vpc)


def _moving_pods(reader: Reader, found: Service) -> Iterator[tuple[int, str]]:
    namespace = found.metadata.namespace
    vpcs = records.moving_between(reader, namespace)
    if not vpcs or not any(cluster_addresses(found)):
        return
    for vpc, host in reader.query(records.attachments_in, namespace):
        if not vpc:
            yield _DEFAULT_ZONE, host
        elif vpc in vpcs and (way := reader.query(links.way_into, vpc)) is not None:
            yield way.zone, host


def _importing_pods(reader: Reader, found: Service) -> Iterator[tuple[int, str]]:
    """Yield the zone and address of each local pod whose VPC imports a Service that admits its namespace."""
    for vpc in records.importers(reader, found.metadata.key):
        way = reader.query(links.way_into, vpc)
        if way is None:
            continue
        namespaces = {name for subnet in reader.query(records.vpc_records, vpc) for name in subnet.namespaces}
        for namespace in namespaces:
            if is_exported_to(found, namespace):
                pods = reader.query(records.attachments_in, namespace)
                yield from ((way.zone, host) for pod_vpc, host in pods if pod_vpc == vpc)

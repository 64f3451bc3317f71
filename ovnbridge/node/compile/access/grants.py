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

from collections.abc import Iterable, Iterator, Mapping

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import EVERYONE, EXPORTED_TO, entries, is_exported_to, is_open_to_platform
from ovnbridge.model.kube import Service
from ovnbridge.model.service import cluster_addresses
from ovnbridge.node.compile.access import ingress, links, marks, open_endpoints, records
from ovnbridge.node.compile.access.records import Client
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
    sets = {marks.TO_HOSTS: key in facts.host_services, marks.SHARED: is_shared, marks.OPEN: is_open}
    for cluster_ip in cluster_addresses(found):
        yield from (member(name.holding(cluster_ip), element(cluster_ip)) for name, has_it in sets.items() if has_it)
        for client in clients:
            if family(client.address) == family(cluster_ip):
                yield member(marks.GRANTED.holding(cluster_ip), element(client.zone, client.address, cluster_ip))
    # The default VPC is admitted as a whole, unless a policy tells its pods apart.
    is_open_to_each = is_open and ingress.is_restricted(reader, found)
    if is_open_to_each:
        clients += _pods_of(reader, reader.query(records.local_namespaces))
    yield from ingress.close_cluster_ips(reader, found, clients)
    if reader.query(open_endpoints.is_published, key):
        zones = links.zones(reader) if is_shared else []
        zones += [_DEFAULT_ZONE] if is_open and not is_open_to_each else []
        yield from open_endpoints.admit(reader, key, zones, clients)


def _pods_of_default_vpc(reader: Reader, found: Service, grants: Mapping[str, str]) -> Iterator[Client]:
    granted = [namespace for namespace, grant in grants.items() if is_open_to_platform(found, grant)]
    return _pods_of(reader, (*entries(found.metadata.annotation(EXPORTED_TO)), *granted))


def _pods_of(reader: Reader, namespaces: Iterable[str]) -> Iterator[Client]:
    """Yield those pods that are in the default VPC."""
    for namespace in namespaces:
        yield from reader.query(records.clients_in, namespace, "", _DEFAULT_ZONE)


def _moving_pods(reader: Reader, found: Service) -> Iterator[Client]:
    namespace = found.metadata.namespace
    vpcs = records.moving_between(reader, namespace)
    if not vpcs or not any(cluster_addresses(found)):
        return
    yield from _pods_of(reader, [namespace])
    for vpc in vpcs:
        if (way := reader.query(links.way_into, vpc)) is not None:
            yield from reader.query(records.clients_in, namespace, vpc, way.zone)


def _importing_pods(reader: Reader, found: Service) -> Iterator[Client]:
    """Yield each local pod whose VPC imports a Service that admits its namespace."""
    for vpc in records.importers(reader, found.metadata.key):
        way = reader.query(links.way_into, vpc)
        if way is None:
            continue
        namespaces = {name for subnet in reader.query(records.vpc_records, vpc) for name in subnet.namespaces}
        for namespace in namespaces:
            if is_exported_to(found, namespace):
                yield from reader.query(records.clients_in, namespace, vpc, way.zone)

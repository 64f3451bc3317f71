"""Yields the ACLs at both ends, and puts each denied pod into the port group of the Service's port."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from itertools import product
from typing import Final

from ovnbridge.compile.access import records
from ovnbridge.compile.access.client_policies import verdicts
from ovnbridge.compile.access.client_policies.verdicts import Client, Server
from ovnbridge.compile.access.offers import is_offered
from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import options
from ovnbridge.compile.policies import arrivals
from ovnbridge.compile.policies.sets import any_policy, leased_ports, subnet_place
from ovnbridge.compile.policies.tiers import ADMIN, MIDDLE, POLICY_ALLOW, has_tiers, tier
from ovnbridge.compile.rows import acl, port_group
from ovnbridge.compile.selector import Labels
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.vpcs import cluster_access, cluster_dns
from ovnbridge.compile.workloads import moving, open_endpoints
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.cluster_access import EVERYONE, EXPORTED_TO, entries, is_open_to_platform
from ovnbridge.model.kube import Pod, Service, ServicePort
from ovnbridge.model.ovn import Ref

_FIRST: Final = 32762
"""Ahead of every policy's ACLs."""
_EXPORTS: Final = Index("services-by-grantee", "Service", lambda found: entries(found.metadata.annotation(EXPORTED_TO)))
_Port = tuple[str, int]
"""The name of a Service's port, and an IP version."""


@memoised
def is_needed(reader: Reader) -> bool:
    """Return whether the cluster has both a policy and a VPC with cluster access."""
    return cluster_access.any_asks(reader) and reader.query(any_policy)


def _group(*parts: object) -> str:
    return f"other_vpcs.h{hashlib.blake2s(repr(parts).encode(), digest_size=12).hexdigest()}"


# -- The Service


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or not is_offered(reader, service):
        return
    endpoints = reader.query(verdicts.endpoints, key)
    for port in service.spec.ports or ():
        behind = [endpoint for endpoint in endpoints if endpoint.service_port == port.name]
        behind = [endpoint for endpoint in behind if endpoint.server.protocol == port.protocol]
        if not behind:
            continue
        for host, number in _dialled(reader, service, port):
            version = address.family(host)
            group = _group(key, port.name, version)
            yield port_group(group, {"selects": f"pods of other VPCs that port {port.port} of Service {key} denies"})
            match = f"inport == @{group} && ip{version}.dst == {host} && {port.protocol.lower()}.dst == {number}"
            yield acl(Ref("Port_Group", group), "from-lport", _FIRST, match, "drop", ids={"parent": group})
        for endpoint in sorted(behind, key=lambda endpoint: (endpoint.switch_port, endpoint.server.port)):
            yield from _admit_checked(reader, key, endpoint)


def _dialled(reader: Reader, service: Service, port: ServicePort) -> Iterator[tuple[str, int]]:
    """Yield each address and port at which a node admits the clients of a Service's port."""
    yield from ((host, port.port) for host in cluster_dns.addresses_in_vpcs(reader, service))
    for endpoint in reader.query(open_endpoints.of_service, service.metadata.key):
        if endpoint.port_name == port.name:
            yield endpoint.address, endpoint.port


def _admit_checked(reader: Reader, key: str, endpoint: verdicts.Endpoint) -> Iterator[Item]:
    """Exempt checked connections from an endpoint's policies. Security groups and subnet ACLs still apply."""
    server = endpoint.server
    exemptions = []
    if server.ingress.admin and has_tiers(reader):
        exemptions.append((ADMIN, _FIRST, "pass"))
    if server.ingress.namespaced is not None:
        exemptions.append((tier(reader, MIDDLE), POLICY_ALLOW, "allow-related"))
    for number, priority, action in exemptions:
        group = _group(key, server.vpc, server.protocol, server.port, action)
        yield port_group(group, {"selects": f"endpoints of Service {key} at port {server.port}"})
        yield Member("Port_Group", group, "ports", Ref("Logical_Switch_Port", endpoint.switch_port))
        for is_checked in arrivals.matches(reader, server.vpc):
            match = f"outport == @{group} && {is_checked} && {server.protocol.lower()}.dst == {server.port}"
            yield acl(Ref("Port_Group", group), "to-lport", priority, match, action, tier=number, ids={"parent": group})


# -- The clients


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    pod = reader.get(Pod, key)
    if pod is None:
        return
    for port, vpc in _switch_ports(reader, pod):
        for service in reader.query(_services_for, vpc, pod.metadata.namespace):
            if reader.query(servers_of, service) != frozenset():
                client = (pod.metadata.namespace, verdicts.labels_of(pod), pod.spec.node_name)
                own_vpc = vpc if _is_own(reader, service, vpc) else None
                for name, version in reader.query(_denying_ports, service, *client, own_vpc):
                    yield Member("Port_Group", _group(service, name, version), "ports", port)


def _deny_all(reader: Reader, key: str, _last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the fallback of `_pod`. The servers admit whatever the client's port lets pass."""
    pod = reader.get(Pod, key)
    if pod is None:
        return
    for port, vpc in _switch_ports(reader, pod):
        for name in reader.query(_services_for, vpc, pod.metadata.namespace):
            for served, version in _all_ports(reader, name):
                yield Member("Port_Group", _group(name, served, version), "ports", port)


def _all_ports(reader: Reader, key: str) -> tuple[_Port, ...]:
    service = reader.get(Service, key)
    names = [port.name for port in service.spec.ports or ()] if service is not None else []
    return tuple(product(names, (4, 6)))


def _switch_ports(reader: Reader, pod: Pod) -> Iterator[tuple[Ref, str]]:
    """Yield each port of a pod with its VPC, which is "" for the default one."""
    if pod.spec.host_network or not alive(pod):
        return
    for _, port, lease in leased_ports(reader, pod):
        yield port, reader.query(subnet_place, lease.spec.subnet).vpc


@memoised
def _services_for(reader: Reader, vpc: str, namespace: str) -> tuple[str, ...]:
    """Return the Services of other VPCs that a node may open to a namespace's pods in a VPC."""
    keys = list(reader.query(cluster_dns.shared_services))
    if vpc and not reader.query(cluster_access.has_access, vpc):
        return ()
    if vpc:
        keys += reader.query(cluster_access.imports, vpc)
    else:
        keys += (*reader.by(_EXPORTS.name, namespace), *reader.by(_EXPORTS.name, EVERYONE))
        if grant := reader.query(records.platform_grants).get(namespace):
            keys += (found.metadata.key for found in reader.all(Service) if is_open_to_platform(found, grant))
    foreign = (key for key in keys if not _is_own(reader, key, vpc))
    return tuple(dict.fromkeys((*foreign, *moving.services_of(reader, namespace))))


def _is_own(reader: Reader, service: str, vpc: str) -> bool:
    return vpc_of_service(reader, service) == (vpc or options(reader).cluster_router)


@memoised
def servers_of(reader: Reader, service: str) -> frozenset[tuple[str, Server]] | None:
    """Return the servers by the name of the Service's port. One more replica reruns no client.

    None means that their policies cannot be evaluated. The Service's unit reports that. The clients must not fail with
    it, because they belong to other tenants.
    """
    found = reader.get(Service, service)
    if found is None or not is_offered(reader, found):
        return frozenset()
    try:
        endpoints = reader.query(verdicts.endpoints, service)
    except Exception:  # noqa: BLE001 - the Service's unit records it
        return None
    return frozenset((endpoint.service_port, endpoint.server) for endpoint in endpoints)


@memoised
def _denying_ports(
    reader: Reader, service: str, namespace: str, labels: Labels, node: str, own_vpc: str | None
) -> tuple[_Port, ...]:
    """Return a Service's ports that are closed to such pods.

    A moving namespace's Service is in the pod's `own_vpc`, whose servers judge the pod itself, and has others too.
    """
    servers = reader.query(servers_of, service)
    if servers is None:
        return _all_ports(reader, service)
    denying = set()
    for name, server in servers:
        if server.vpc == own_vpc:
            continue
        sources = address.split(",".join(_seen_sources(reader, server.vpc, node)))
        for version, source in zip((4, 6), sources):
            if not source or not verdicts.admits(reader, server, Client(namespace, labels, source)):
                denying.add((name, version))
    return tuple(sorted(denying))


def _seen_sources(reader: Reader, vpc: str, node: str) -> tuple[str, ...]:
    """In the default VPC, a client has its node's join addresses. Before it has a node, any stands for those."""
    view = reader.query(node_view, node) if not vpc else None
    if view is not None and view.join:
        return tuple(view.join.split(","))
    return tuple(source.partition("/")[0] for source in reader.query(arrivals.sources, vpc))


FEATURE: Final = Feature(
    name=arrivals.UNIT,
    units=(
        Unit(arrivals.UNIT, "Service", _service, is_needed),
        Unit("client-of-other-vpcs", "Pod", _pod, is_needed, _deny_all),
    ),
    indexes=(verdicts.POLICIES, _EXPORTS),
    not_in_kube_ovn=(),
)

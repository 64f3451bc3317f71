"""Finds the endpoints of a shared Service that its clients dial themselves.

**The problem.** A grant opens a cluster IP. A headless Service has none, and Cilium replaces it with an endpoint before
Open vSwitch sees the packet.

**The invariant.** In these two cases, a grant also opens the address and port of each endpoint. A Service's owner can
write any address. So an endpoint counts only if it is a pod of the Service's namespace whose address is unique in the
cluster, or if an administrator has shared the Service.

**Example.** A tenant imports the headless Service of a mesh, whose pod has 10.16.0.9. The tenant's router sends
`ip4.dst == 10.16.0.9 && tcp.dst == 8086` to the link, and the node admits the granted pods to that port.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.delays import WAITING_ROWS
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.options import options, options_of
from ovnbridge.compile.rows import address_set
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access, cluster_dns, platform
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.compile.workloads import served_endpoints
from ovnbridge.compile.workloads.platform_pods import is_behind_default_router
from ovnbridge.compile.workloads.served_endpoints import ports_by_address
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.access_messages import OpenEndpoint
from ovnbridge.model.cluster_access import HOST_SERVICES, MAX_OPEN_ENDPOINTS, entries
from ovnbridge.model.kube import Namespace, Service
from ovnbridge.model.service import cluster_addresses

WITH_HOST_SERVICES: Final = filtered_index(
    "namespaces-with-host-services", "Namespace", lambda namespace: namespace.metadata.annotation(HOST_SERVICES)
)


@memoised
def host_services(reader: Reader) -> tuple[str, ...]:
    """Return the Services that an administrator lets lead to the nodes' own ports."""
    keys: list[str] = []
    for name in reader.by(WITH_HOST_SERVICES.name, ""):
        if (namespace := reader.get(Namespace, name)) is not None:
            keys += (f"{name}/{service}" for service in entries(namespace.metadata.annotation(HOST_SERVICES)))
    return tuple(keys)


def may_lead_anywhere(reader: Reader, service: str) -> bool:
    """Return whether an administrator answers for a Service's endpoints."""
    return service in reader.query(cluster_dns.shared_services) or service in reader.query(host_services)


def is_translated_by_another(reader: Reader) -> bool:
    """Return whether a program may replace each cluster IP before OVN sees it."""
    return options_of(reader, AccessOptions).share_endpoints or not options(reader).enable_lb


def is_dialled_by_endpoint(reader: Reader, service: Service) -> bool:
    """Return whether a Service's packets may reach OVN with the address of an endpoint."""
    is_headless = not any(cluster_addresses(service))
    return service.spec.type != "ExternalName" and (is_headless or is_translated_by_another(reader))


@memoised
def of_service(reader: Reader, key: str) -> tuple[OpenEndpoint, ...]:
    """Return the endpoints that a grant of this Service opens, the former ones too."""
    service = reader.get(Service, key)
    if service is None or not is_dialled_by_endpoint(reader, service) or is_too_large(reader, key):
        return ()
    opened = []
    for host, name, protocol, number in reader.query(served_endpoints.listed, key) | reader.query(
        served_endpoints.former, key
    ):
        if place := _place(reader, key, host):
            opened.append(OpenEndpoint(host, protocol, number, name, *place))
    return tuple(sorted(opened))


def is_too_large(reader: Reader, key: str) -> bool:
    """Return whether one Service has more ports of endpoints than its whole namespace may open."""
    return len(reader.query(served_endpoints.listed, key)) > MAX_OPEN_ENDPOINTS


def _place(reader: Reader, service: str, host: str) -> tuple[str, str] | None:
    """Return `OpenEndpoint.vpc` and `OpenEndpoint.node`, or None if the endpoint stays closed."""
    for name in reader.query(ports_by_address, service.partition("/")[0]).get(host, ()):
        lease = lease_of(reader, name)
        view = reader.query(subnet_view, lease.spec.subnet) if lease is not None else None
        if lease is None or view is None or not lease.spec.node_name:
            continue
        if is_behind_default_router(reader, view.name):
            return "", ""
        if reader.query(cluster_access.has_access, view.vpc):
            return (view.vpc, lease.spec.node_name) if reader.query(platform.identifies_endpoints, view.name) else None
    return ("", "") if may_lead_anywhere(reader, service) else None


# -- In the client's VPC


def _set_name(service: str, version: int | None) -> str:
    return f"open_endpoints.h{hashlib.blake2s(service.encode(), digest_size=8).hexdigest()}.v{version}"


def set_members(reader: Reader, service: str) -> Iterator[Item]:
    """Yield the addresses for the sets of `matches`."""
    for endpoint in reader.query(of_service, service):
        yield Member("Address_Set", _set_name(service, address.family(endpoint.address)), "addresses", endpoint.address)


def matches(reader: Reader, vpc: str) -> Iterator[tuple[int, str, Row]]:
    """Yield the family, the match and the address set of the endpoints that a VPC reaches through its link."""
    for service in cluster_access.foreign_services(reader, vpc):
        for link in reader.query(cluster_access.routed_links, vpc):
            for ports in reader.query(_ports, service):
                ids = {"selects": f"endpoints of Service {service}", WAITING_ROWS: service}
                row = address_set(_set_name(service, link.version), ids)
                yield link.version, f"ip{link.version}.dst == ${row.key} && {ports}", row


@memoised
def _ports(reader: Reader, key: str) -> tuple[str, ...]:
    """Return a match for each protocol.

    A new match makes ovn-northd recompute. So it has the declared ports too, which stay when the last endpoint goes.
    """
    service = reader.get(Service, key)
    if service is None or not is_dialled_by_endpoint(reader, service):
        return ()
    ports = {(endpoint.protocol, endpoint.port) for endpoint in reader.query(of_service, key)}
    for port in service.spec.ports or ():
        if not isinstance(port.target_port, str):
            ports.add((port.protocol, port.target_port or port.port))
    if len(ports) > MAX_OPEN_ENDPOINTS:
        return ()
    numbers: dict[str, list[str]] = {"TCP": [], "UDP": [], "SCTP": []}
    for protocol, number in ports:
        if protocol in numbers and 0 < number < 65536:
            numbers[protocol].append(str(number))
    return tuple(f"{name.lower()}.dst == {{{', '.join(sorted(listed))}}}" for name, listed in numbers.items() if listed)

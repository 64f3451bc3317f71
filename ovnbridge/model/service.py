"""Extracts a Service's addresses, and selects its backends from EndpointSlices as kube-proxy does.

Both the controller's load balancers and the node agent's rules use these functions.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.model.address import host_family, host_port, shortest
from ovnbridge.model.kube import SERVICE_NAME, Endpoint, EndpointSlice, Service

AFFINITY_SECONDS: Final = 10800
"""The Kubernetes default of `timeoutSeconds`."""
OTHER_PROXY: Final = "service.kubernetes.io/service-proxy-name"
"""Label of a Service that another proxy implements."""
HEADLESS: Final = "service.kubernetes.io/headless"
"""Label of Services and EndpointSlices that no proxy serves."""
MANAGED_BY: Final = "endpointslice.kubernetes.io/managed-by"
SLICE_CONTROLLER: Final = "endpointslice-controller.k8s.io"
"""The label and its value on the slices that Kubernetes fills from a selector."""
API_SERVICE: Final = "default/kubernetes"
ANNOUNCED_BY: Final = "ovn.kubernetes.io/announced_by"
"""Annotation of a LoadBalancer Service: the node that announces its address."""
NAME_SERVER: Final = "ovn.kubernetes.io/name_server"
"""Annotation of a VpcDns pod: the DNS server's address in the VPC."""
RESOLVING: Final = "ovn.kubernetes.io/resolving"
"""Annotation of a Node: its VpcDns pods from which that address answers queries (`namespace/name,…`)."""
SWITCH_VIP_NOTE: Final = "ovn.kubernetes.io/switch_lb_vip"
ROUTER_VIP_NOTE: Final = "ovn.kubernetes.io/router_lb_vip"
GIVEN_VIPS: Final = (SWITCH_VIP_NOTE, ROUTER_VIP_NOTE)
"""The annotations that have the addresses of a load balancer rule's Service."""
VPC_NOTE: Final = "ovn.kubernetes.io/vpc"
DERIVED_NOTE: Final = "ovn.kubernetes.io/vpc_derived"
"""Repeats `VPC_NOTE` when the controller wrote that one. Only a different value of `VPC_NOTE` is an input."""
MASQUERADED: Final = "ovnbridge.io/masqueraded-endpoints"
"""Annotation of a Service: the comma-separated `Destination`s whose outside clients the nodes masquerade."""
EVERY_ENDPOINT: Final = "all"
"""The value of `MASQUERADED` that stands for all endpoints."""
FAMILIES: Final = {"IPv4": 4, "IPv6": 6}


class Backend(NamedTuple):
    """The address and port of a Service backend."""

    address: str
    port: int

    def __str__(self) -> str:
        return host_port(self.address, self.port)


class SlicePort(NamedTuple):
    """One port of an EndpointSlice with its backends, in the slice's order.

    `last` are the terminating backends that still serve. They are used only if the Service has no ready endpoint.
    """

    family: int
    name: str
    protocol: str
    ready: tuple[Backend, ...]
    last: tuple[Backend, ...]


def slice_ports(found: EndpointSlice, node: str = "") -> tuple[SlicePort, ...]:
    """Return the ports of an EndpointSlice, with all its endpoints or only those on `node`."""
    family = FAMILIES.get(found.address_type)
    if family is None:  # An FQDN slice has no addresses.
        return ()
    ready: list[str] = []
    last: list[str] = []
    for endpoint in found.endpoints or ():
        if endpoint.addresses and node in ("", endpoint.node_name) and (good := serves(endpoint)) is not None:
            (ready if good else last).append(endpoint.addresses[0])
    return tuple(
        SlicePort(
            family,
            port.name or "",
            port.protocol or "TCP",
            tuple(Backend(address, port.port) for address in ready),
            tuple(Backend(address, port.port) for address in last),
        )
        for port in found.ports or ()
        if port.port
    )


class Destination(NamedTuple):
    """One port of an endpoint, ready or not. `protocol` is in lower case."""

    address: str
    protocol: str
    port: int
    node: str

    def __str__(self) -> str:
        return f"{host_port(self.address, self.port)}/{self.protocol}"


def destinations(slices: Iterable[EndpointSlice], nodes: Mapping[str, str] | None = None) -> Iterator[Destination]:
    """Yield each port of each endpoint that is on a node. `nodes` has, by address, those that a slice omits."""
    for found in slices:
        ports = [((port.protocol or "TCP").lower(), port.port) for port in found.ports or () if port.port]
        for endpoint in found.endpoints or ():
            if not (endpoint.addresses and host_family(endpoint.addresses[0])):
                continue
            host = shortest(endpoint.addresses[0])
            if node := endpoint.node_name or (nodes or {}).get(host):
                yield from (Destination(host, protocol, number, node) for protocol, number in ports)


def serves(endpoint: Endpoint) -> bool | None:
    """Return True for a ready endpoint, False for a terminating one that still serves, and None for any other."""
    conditions = endpoint.conditions
    if conditions.ready is not False:
        return True
    return False if conditions.terminating and conditions.serving is not False else None


def by_port(ports: Iterable[SlicePort]) -> dict[tuple[str, str], list[SlicePort]]:
    """Group ports by name and protocol, so that a Service with many is not searched for each."""
    grouped: dict[tuple[str, str], list[SlicePort]] = {}
    for port in ports:
        grouped.setdefault((port.name, port.protocol), []).append(port)
    return grouped


def chosen(ports: Iterable[SlicePort], family: int, name: str, protocol: str) -> set[Backend]:
    """Return the ready backends of a Service port, or if there are none, the terminating ones that still serve."""
    mine = [port for port in ports if (port.family, port.name, port.protocol) == (family, name, protocol)]
    return {found for port in mine for found in port.ready} or {found for port in mine for found in port.last}


def outer_addresses(service: Service) -> Iterator[str]:
    """Yield a Service's external addresses: its `externalIPs` and LoadBalancer addresses."""
    yield from (ip for ip in service.spec.external_ips or () if host_family(ip))
    yield from balancer_addresses(service)


def balancer_addresses(service: Service) -> Iterator[str]:
    """Yield the LoadBalancer addresses, except those with `ipMode: Proxy`."""
    if service.spec.type == "LoadBalancer":
        found = (entry.ip for entry in service.status.load_balancer.ingress or () if entry.ip_mode != "Proxy")
        yield from (ip for ip in found if host_family(ip))


def cluster_addresses(service: Service) -> Iterator[str]:
    """Yield a Service's cluster IPs. A headless or ExternalName Service has none."""
    spec = service.spec
    if spec.type != "ExternalName":
        yield from (ip for ip in spec.cluster_ips or (spec.cluster_ip,) if host_family(ip))


def named_vpc(service: Service) -> str:
    """Return the `VPC_NOTE` annotation if a user or Kube-OVN wrote it, otherwise ""."""
    value = service.metadata.annotation(VPC_NOTE)
    return "" if value == service.metadata.annotation(DERIVED_NOTE) else value


def of_rule(service: Service) -> bool:
    """Return whether a Service gets its addresses from an annotation, as a load balancer rule's Service does."""
    return any(map(service.metadata.annotation, GIVEN_VIPS))


def given_addresses(service: Service) -> Iterator[str]:
    """Return the addresses in the annotation of a load balancer rule's Service."""
    given = next(filter(None, map(service.metadata.annotation, GIVEN_VIPS)), "")
    return (vip for part in given.split(",") if host_family(vip := part.strip()))


def affinity_seconds(service: Service) -> int:
    """Return a Service's session affinity timeout, or 0 if it has no session affinity."""
    if service.spec.session_affinity != "ClientIP":
        return 0
    config = service.spec.session_affinity_config
    return (config and config.client_ip and config.client_ip.timeout_seconds) or AFFINITY_SECONDS


def by_asked_node(service: Service) -> bool:
    """Return whether a Service has a NodePort with `externalTrafficPolicy: Local`."""
    if service.spec.external_traffic_policy != "Local":
        return False
    return any(port.node_port for port in service.spec.ports or ())


def port_text(protocol: str, number: int) -> str:
    """Return a port in the form `TCP/31000`, in which nodes report it."""
    return f"{protocol}/{number}"


def chosen_node_ports(service: Service) -> set[str]:
    """Return the node ports and the health check port of a Service, as `port_text`."""
    ports = [(port.protocol, port.node_port) for port in service.spec.ports or ()]
    ports.append(("TCP", service.spec.health_check_node_port))
    return {port_text(protocol, number) for protocol, number in ports if number}


def keeps_client_address(service: Service) -> bool:
    """Return whether nodes forward a Service's outside clients to their own endpoints, without SNAT."""
    if service.spec.external_traffic_policy != "Local" or service.metadata.label(OTHER_PROXY):
        return False
    return by_asked_node(service) or any(outer_addresses(service))


def service_of(found: EndpointSlice) -> tuple[str, ...]:
    """Return the World key of a slice's Service, as index keys."""
    name = found.metadata.label(SERVICE_NAME)
    return (f"{found.metadata.namespace}/{name}",) if name else ()


def is_hand_written(found: EndpointSlice, service: Service | None) -> bool:
    """Return whether a user chose a slice's addresses. Kubernetes rewrites its own while the Service has a selector."""
    has_selector = service is not None and bool(service.spec.selector) and service.spec.type != "ExternalName"
    return not (has_selector and found.metadata.label(MANAGED_BY) == SLICE_CONTROLLER)

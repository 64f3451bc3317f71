"""What a Service means: its addresses, and the backends of its ports from EndpointSlices, chosen as kube-proxy does.

Functions of decoded objects, for the units that write load balancers of OVN and for those that write a node's rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ovnbridge.model.address import host_family, host_port
from ovnbridge.model.kube import SERVICE_NAME, Endpoint, EndpointSlice, Service

AFFINITY_SECONDS: Final = 10800
"""What Kubernetes fills in for `timeoutSeconds`."""
OTHER_PROXY: Final = "service.kubernetes.io/service-proxy-name"
"""Label of Services that somebody else serves."""
HEADLESS: Final = "service.kubernetes.io/headless"
"""Label of Services and EndpointSlices that no proxy serves."""
ANNOUNCED_BY: Final = "ovn.kubernetes.io/announced_by"
"""Annotation of a Service of type LoadBalancer: the node that answers for its address."""
NAME_SERVER: Final = "ovn.kubernetes.io/name_server"
"""Annotation of a VpcDns' pods: the address in the VPC at which they resolve names."""
RESOLVING: Final = "ovn.kubernetes.io/resolving"
"""Annotation of a Node: those of these pods there that got an answer from the address (`namespace/name,…`)."""
SWITCH_VIP_NOTE: Final = "ovn.kubernetes.io/switch_lb_vip"
ROUTER_VIP_NOTE: Final = "ovn.kubernetes.io/router_lb_vip"
GIVEN_VIPS: Final = (SWITCH_VIP_NOTE, ROUTER_VIP_NOTE)
"""Annotations with the addresses of Services that were made for load-balancer rules."""
VPC_NOTE: Final = "ovn.kubernetes.io/vpc"
DERIVED_NOTE: Final = "ovn.kubernetes.io/vpc_derived"
"""Repeats `VPC_NOTE` when the controller wrote that one. Only a different value of `VPC_NOTE` is an input."""
FAMILIES: Final = {"IPv4": 4, "IPv6": 6}


class Backend(NamedTuple):
    """Where a connection may go."""

    address: str
    port: int

    def __str__(self) -> str:
        return host_port(self.address, self.port)


class SlicePort(NamedTuple):
    """One port of a slice with its backends, in the slice's order.

    `last` are those that end and still answer: they serve while no other endpoint of the Service is ready.
    """

    family: int
    name: str
    protocol: str
    ready: tuple[Backend, ...]
    last: tuple[Backend, ...]


def slice_ports(found: EndpointSlice, node: str = "") -> tuple[SlicePort, ...]:
    """The ports of an EndpointSlice, with all its endpoints or those on one node."""
    family = FAMILIES.get(found.address_type)
    if family is None:  # slices of names (FQDN) have no addresses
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


def serves(endpoint: Endpoint) -> bool | None:
    """True: ready; False: ends, and answers until then; None: does not answer."""
    conditions = endpoint.conditions
    if conditions.ready is not False:
        return True
    return False if conditions.terminating and conditions.serving is not False else None


def chosen(ports: Iterable[SlicePort], family: int, name: str, protocol: str) -> set[Backend]:
    """Backends of one port of a Service: those that are ready, else those that still answer."""
    mine = [port for port in ports if (port.family, port.name, port.protocol) == (family, name, protocol)]
    return {found for port in mine for found in port.ready} or {found for port in mine for found in port.last}


def outer_addresses(service: Service) -> Iterator[str]:
    """Addresses from outside the cluster that lead to a Service: `externalIPs` and those of its load balancer."""
    yield from (ip for ip in service.spec.external_ips or () if host_family(ip))
    yield from balancer_addresses(service)


def balancer_addresses(service: Service) -> Iterator[str]:
    """Addresses that a load balancer hands on as they are."""
    if service.spec.type == "LoadBalancer":
        found = (entry.ip for entry in service.status.load_balancer.ingress or () if entry.ip_mode != "Proxy")
        yield from (ip for ip in found if host_family(ip))


def cluster_addresses(service: Service) -> Iterator[str]:
    """Cluster IPs; none of a headless Service, nor of one that is a name."""
    spec = service.spec
    if spec.type != "ExternalName":
        yield from (ip for ip in spec.cluster_ips or (spec.cluster_ip,) if host_family(ip))


def named_vpc(service: Service) -> str:
    """The value of `VPC_NOTE` that a user or Kube-OVN wrote, or ""."""
    value = service.metadata.annotation(VPC_NOTE)
    return "" if value == service.metadata.annotation(DERIVED_NOTE) else value


def of_rule(service: Service) -> bool:
    """Whether an annotation gives the Service its addresses, as for a SwitchLBRule or RouterLBRule."""
    return any(map(service.metadata.annotation, GIVEN_VIPS))


def given_addresses(service: Service) -> Iterator[str]:
    """The addresses that such an annotation gives."""
    given = next(filter(None, map(service.metadata.annotation, GIVEN_VIPS)), "")
    return (vip for part in given.split(",") if host_family(vip := part.strip()))


def affinity_seconds(service: Service) -> int:
    """For how long a client that is silent keeps its endpoint; 0 without session affinity."""
    if service.spec.session_affinity != "ClientIP":
        return 0
    config = service.spec.session_affinity_config
    return (config and config.client_ip and config.client_ip.timeout_seconds) or AFFINITY_SECONDS


def by_asked_node(service: Service) -> bool:
    """Whether a node port leads to endpoints of the node that is asked."""
    return service.spec.external_traffic_policy == "Local" and any(port.node_port for port in service.spec.ports or ())


def service_of(found: EndpointSlice) -> tuple[str, ...]:
    """World key of the Service that a slice belongs to, for an index."""
    name = found.metadata.label(SERVICE_NAME)
    return (f"{found.metadata.namespace}/{name}",) if name else ()

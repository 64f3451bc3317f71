"""Implements Services for host processes and external clients when `--kube-proxy-replacement` is set.

Pods use OVN's load balancers (`compile/services/service.py`). `service_chains` builds the rules, and
`outgoing` masquerades the packets that they mark. `node/dataplane/health_ports.py` answers the health checks of
external load balancers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import family
from ovnbridge.model.kernel import HEALTH_PORT
from ovnbridge.model.kube import EndpointSlice, Node, Service, ServiceCIDR
from ovnbridge.model.resource import ENDPOINT_SLICE, NODE, SERVICE, SERVICE_CIDR
from ovnbridge.model.service import (
    OTHER_PROXY,
    cluster_addresses,
    port_text,
    service_of,
)
from ovnbridge.node.compile import service_chains
from ovnbridge.node.compile.endpoints import is_out_of_reach
from ovnbridge.node.compile.host_port_rights import has_listener
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.rows import (
    chain,
    disjoint,
    health_port,
)
from ovnbridge.node.compile.service_chains import MASQUERADE, PROTOCOLS, PortRules
from ovnbridge.node.compile.subnets import keyword
from ovnbridge.node.compile.vpc_services import access_vpc

_HEALTH_PORT: Final = 10256
"""kube-proxy's health port, where cloud load balancers check whether the node accepts connections."""
_LEAVES: Final = "ToBeDeletedByClusterAutoscaler"
"""The taint of a node that should receive no new connections."""


def _shared(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the maps, and the base chains that the first packet of each connection traverses."""
    yield from service_chains.maps("")
    cidrs = list(options(reader).service_cidrs)
    for service_cidr in reader.all(ServiceCIDR):
        cidrs += service_cidr.spec.cidrs
    redirect = [*_from_non_pods(cidrs), *service_chains.lookups("")]
    yield chain("services-incoming", redirect, hook="nat prerouting -105")
    yield chain("services-own", redirect, hook="nat output -105")
    yield chain("services-refused-incoming", service_chains.rejects(""), hook="filter prerouting -110")
    yield chain("services-refused-own", service_chains.rejects(""), hook="filter output -110")


def _node(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    if node is not None:
        leaves = node.metadata.deleting or any(taint.key == _LEAVES for taint in node.spec.taints or ())
        yield health_port(_HEALTH_PORT, "", 0 if leaves else 1)


def _from_non_pods(cidrs: Iterable[str]) -> Iterator[str]:
    """Yield rules that masquerade non-pod clients of cluster IPs, so that replies return through this node."""
    for number in (4, 6):
        word = keyword(number)
        if of_family := [cidr for cidr in cidrs if family(cidr) == number]:
            yield f"{word} daddr {{ {', '.join(disjoint(of_family))} }} {word} saddr != @subnets{number} {MASQUERADE}"


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY):
        return
    is_in_vpc = is_out_of_reach(reader, service)
    if is_in_vpc and not access_vpc(reader, service):
        return
    everywhere, here = service_chains.endpoints(reader, key)
    check_port = service.spec.health_check_node_port
    # A tenant's health check must not take the port of a daemon that restarts.
    if check_port and not (is_in_vpc and has_listener(reader, port_text("TCP", check_port))):
        first = next(map(family, cluster_addresses(service)), 0)
        ready = {backend.address for port in here if port.family == first for backend in port.ready}
        yield health_port(check_port, key, len(ready))
    if is_in_vpc:
        return  # `access/services.py` has its rules.
    for port in service.spec.ports or ():
        if port.protocol in PROTOCOLS:
            for number in (4, 6):
                rules = PortRules(service, port, number)
                rules.admits_vpcs = service_chains.admits_this_node(reader, service, number)
                yield from rules.items(everywhere, here)


FEATURE = Feature(
    name="service",
    kinds=(
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(NODE, Node),
        Kind(SERVICE_CIDR, ServiceCIDR, optional=True),
    ),
    units=(
        Unit("service-rules", OPTIONS, _shared),
        Unit("service-health", OPTIONS, _node),
        Unit("service", "Service", _service),
    ),
    indexes=(Index("service-slices", "EndpointSlice", service_of), GRANTS),
    owns={HEALTH_PORT: lambda row: True},
)

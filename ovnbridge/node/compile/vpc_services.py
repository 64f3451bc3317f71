"""Rejects connections through this node to the Services and host ports of custom VPCs.

The node has no route into such a VPC. If it translated a node port or a Service's address to a pod's address, the
packet would reach the pod or host with that address in the default VPC or on the physical network. The rules run
before any translation, so they also stop kube-proxy's. In a VPC with cluster access, `access/services.py` takes over.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.former import former_names
from ovnbridge.model.address import shortest
from ovnbridge.model.cluster_access import beyond_port_limit
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import EndpointSlice, Pod, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE, SUBNET
from ovnbridge.model.service import OTHER_PROXY, cluster_addresses, outer_addresses, service_of
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import guards, host_port_rights, own_ports, stops
from ovnbridge.node.compile.access import records
from ovnbridge.node.compile.endpoints import BOUND_CIDRS, UNROUTED_CIDRS, has_custom_vpc, is_out_of_reach
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.pod_interfaces import private_subnet
from ovnbridge.node.compile.rows import PORT, chain, element, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family

_ADDRESSES: Final = "vpc-services"
_ALL_PORTS: Final = "vpc-cluster-ips"
"""The cluster IPs of the Services beyond their namespace's limit, whose ports must cost a node nothing."""
_NODE_PORTS: Final = "vpc-node-ports"
_BY_NAMESPACE: Final = Index("services-by-namespace", "Service", lambda service: (service.metadata.namespace,))
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")


def access_vpc(reader: Reader, service: Service) -> str:
    """Return a Service's VPC if this node reaches its endpoints through cluster access, otherwise ""."""
    vpc = records.vpc_of_service(reader, service) if records.is_in_use(reader) else ""
    if not vpc or is_beyond_limit(reader, service):
        return ""
    return vpc if is_out_of_reach(reader, service) else ""


def is_beyond_limit(reader: Reader, service: Service) -> bool:
    """Return whether the older Services of a namespace have all the ports for which a node keeps rules."""
    return service.metadata.key in reader.query(_beyond_limit, service.metadata.namespace)


@memoised
def _beyond_limit(reader: Reader, namespace: str) -> frozenset[str]:
    return beyond_port_limit(
        filter(None, (reader.get(Service, key) for key in reader.by(_BY_NAMESPACE.name, namespace)))
    )


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    rules = ["ct state != new return"]
    for ending, word in FAMILIES:
        yield nft_set(f"{_ADDRESSES}{ending}", f"typeof {word} daddr . {PORT};")
        rules += stops.reject(Reason.OUT_OF_REACH, f"{word} daddr . {PORT} @{_ADDRESSES}{ending}")
        yield nft_set(f"{_ALL_PORTS}{ending}", f"typeof {word} daddr;")
        rules += stops.reject(Reason.OUT_OF_REACH, f"{word} daddr @{_ALL_PORTS}{ending}")
    yield nft_set(_NODE_PORTS, f"typeof {PORT};")
    rules += stops.reject(Reason.OUT_OF_REACH, f"{PORT} @{_NODE_PORTS} fib daddr type local")
    for name, hook in (("incoming", "prerouting"), ("own", "output")):
        yield guards.guarding(chain(f"vpc-services-{name}", rules, hook=f"filter {hook} -110"), *guards.proxied(reader))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY) or not is_out_of_reach(reader, service):
        return
    if access_vpc(reader, service):
        return
    addresses = [shortest(address) for address in outer_addresses(service)]
    cluster_ips = [shortest(address) for address in cluster_addresses(service)]
    if is_beyond_limit(reader, service):
        yield from (member(f"{_ALL_PORTS}{family(address)}", address) for address in cluster_ips)
    else:
        addresses += cluster_ips
    for port in own_ports.with_free_node_ports(reader, service).spec.ports or ():
        if port.protocol not in _PROTOCOLS:
            continue
        protocol = port.protocol.lower()
        for address in addresses:
            yield member(f"{_ADDRESSES}{family(address)}", element(address, protocol, port.port))
        if port.node_port:
            yield member(_NODE_PORTS, element(protocol, port.node_port))


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    """Reject the host ports of a pod that the node cannot reach. The portmap plug-in would lead them to a twin."""
    pod = reader.get(Pod, key)
    ports = own_ports.free_host_ports(reader, pod) if pod is not None and options(reader).primary else []
    subnet = private_subnet(reader, key) if ports else ""
    if not subnet or reader.query(records.subnet_record, subnet) is not None:
        return
    for port in ports:
        if port.protocol not in _PROTOCOLS:
            continue
        is_bound = port.host_ip not in host_port_rights.ANY_ADDRESS
        for host in (port.host_ip,) if is_bound else ("127.0.0.1", *reader.query(host_port_rights.own_addresses)):
            yield member(f"{_ADDRESSES}{family(host)}", element(host, port.protocol.lower(), port.host_port))


FEATURE: Final = Feature(
    name="vpc-services",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice), Kind(SUBNET, Subnet)),
    units=(
        Unit("vpc-service-rules", OPTIONS, _rules, needed=has_custom_vpc),
        Unit("vpc-service", "Service", _service, needed=has_custom_vpc),
        Unit("vpc-host-ports", "Pod", _pod, needed=has_custom_vpc),
    ),
    indexes=(
        UNROUTED_CIDRS,
        Index("service-slices", "EndpointSlice", service_of),
        _BY_NAMESPACE,
        GRANTS,
        BOUND_CIDRS,
    ),
)


former_names(__name__, is_unrouted="ovnbridge.model.cluster_access:is_unrouted")

"""Compiles a Service into VIP entries of its VPC's load balancers, through which pods reach it.

`vpcs/load_balancers.py` defines the rows, and the switches refer to them. A Service has one entry per address and port.
The node agent handles traffic from hosts and external clients.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile.indexes import LOCAL_NODE_PORT_SERVICES, SLICES_BY_SERVICE, TOPOLOGY_SERVICES
from ovnbridge.compile.options import PROTOCOLS, TIMEOUT, Options, options, unknown
from ovnbridge.compile.services import health_checks as lb_health
from ovnbridge.compile.services import topology as service_topology
from ovnbridge.compile.services.permissions import permitted_service, permitted_slice
from ovnbridge.compile.services.placement import ROUTER_NOTE as ROUTER_NOTE
from ovnbridge.compile.services.placement import reported, vpc_of_service
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import load_balancers as vpc_lb
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.ovn import Ref
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE
from ovnbridge.model.service import (
    AFFINITY_SECONDS,
    OTHER_PROXY,
    ROUTER_VIP_NOTE,
    Backend,
    SlicePort,
    affinity_seconds,
    by_asked_node,
    chosen,
    cluster_addresses,
    given_addresses,
    of_rule,
    outer_addresses,
    service_of,
    slice_ports,
)
from ovnbridge.model.service import GIVEN_VIPS as GIVEN_VIPS
from ovnbridge.model.service import SWITCH_VIP_NOTE as SWITCH_VIP_NOTE
from ovnbridge.model.service import VPC_NOTE as VPC_NOTE


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service, opts = _addressed_service(reader, key), options(reader)
    if service is None:
        return
    yield from reported(reader, service)
    if not (vpc := vpc_of_service(reader, key)):
        return
    vips = {vip: address.host_family(vip) or 4 for vip in _addresses(service)}
    session = service.spec.session_affinity == "ClientIP"
    slices = [port for found in reader.by(SLICES_BY_SERVICE, key) for port in reader.query(_slice_ports, found)]
    by_node = service_topology.vips(reader, service, vips)
    node_ports, timed = reader.query(_node_port_balancers, key), reader.query(_timed_balancers, key)
    yield from (balancer.row(reader) for balancer in reader.query(_per_node_balancers, key))
    outer = reader.query(_outer_balancers, key)
    yield from (balancer.row(reader) for balancer in node_ports | timed | outer)
    inner = {*cluster_addresses(service)}
    for port in service.spec.ports or ():
        protocol = port.protocol.lower()
        if protocol not in PROTOCOLS:
            continue
        usual = vpc_lb.balancer_of(key, vpc, protocol, opts, session=session)
        if of_rule(service):  # The health checks of a rule are rows of the standard load balancer.
            usual = opts.load_balancer(vpc, protocol, session)
        row = next((balancer.name for balancer in timed if balancer.protocol == protocol), usual)
        serving = {
            family: ",".join(sorted(map(str, chosen(slices, family, port.name, port.protocol))))
            for family in sorted({*vips.values()})
        }
        served = {vip: family for vip, family in vips.items() if serving[family]}  # The node rejects the others.
        outer_row = next((balancer.name for balancer in outer if balancer.protocol == protocol), row)
        for vip, family in served.items():
            if vip not in by_node:
                name = row if vip in inner else outer_row
                yield Member("Load_Balancer", name, "vips", str(Backend(vip, port.port)), entry=serving[family])
        if not served and vpc != opts.cluster_router:
            yield _placeholder(row)
        for balancer in node_ports:
            if balancer.protocol == protocol:
                if not any(serving.values()):
                    yield _placeholder(balancer.name)
                yield from service_topology.node_ports(reader, service, port, balancer.name)
        if by_node:
            yield from service_topology.entries(
                reader, service, port, vpc, {vip: by_node[vip] for vip in served if vip in by_node}
            )
        if of_rule(service):
            mine = {str(Backend(vip, port.port)): serving[family] for vip, family in served.items()}
            router = vpc_lb.OtherBalancer(vpc, vpc_lb.ROUTER, protocol, session)
            yield from _rule_items(reader, service, row, router, mine)


def _placeholder(balancer: str) -> Member:
    """Return an unused VIP entry. OVN stops NAT for the open connections of a switch that has no VIP left."""
    return Member("Load_Balancer", balancer, "vips", "127.0.0.1:9", entry="127.0.0.1:9")


def _balanced_service(reader: Reader, key: str) -> Service | None:
    """Return the Service if it has addresses and a VPC, and so gets load balancer entries."""
    service = _addressed_service(reader, key)
    return service if service is not None and vpc_of_service(reader, key) else None


def _addressed_service(reader: Reader, key: str) -> Service | None:
    """Return the Service if it has addresses that OVN should serve."""
    service = permitted_service(reader, key)
    if service is None or not options(reader).enable_lb or unknown(reader, "EndpointSlice"):
        return None
    return None if service.metadata.label(OTHER_PROXY) or not any(_addresses(service)) else service


def _per_node_balancers(reader: Reader, key: str) -> frozenset[vpc_lb.NearBalancer | vpc_lb.LocalBalancer]:
    """Return the load balancers with per-node backends that a Service uses. Memoised query."""
    service = _balanced_service(reader, key)
    vips = service_topology.vips(reader, service, _addresses(service)) if service is not None else {}
    if service is None or not vips:
        return frozenset()
    vpc = vpc_of_service(reader, key)
    protocols = {port.protocol.lower() for port in service.spec.ports or ()} & {*PROTOCOLS}
    return frozenset(
        service_topology.balancer(reader, service, vpc, protocol, vip, local=local)
        for protocol in protocols
        for vip, local in vips.items()
    )


def _node_port_balancers(reader: Reader, key: str) -> frozenset[vpc_lb.OtherBalancer]:
    """Return the load balancers for a Service's NodePorts on node addresses. Memoised query."""
    service, vpc = _balanced_service(reader, key), options(reader).cluster_router
    if service is None or not by_asked_node(service) or vpc_of_service(reader, key) != vpc:
        return frozenset()
    protocols = {port.protocol.lower() for port in service.spec.ports or () if port.node_port} & {*PROTOCOLS}
    session = service.spec.session_affinity == "ClientIP"
    return frozenset(vpc_lb.OtherBalancer(vpc, vpc_lb.NODE_PORTS, protocol, session) for protocol in protocols)


def _timed_balancers(reader: Reader, key: str) -> frozenset[vpc_lb.OtherBalancer]:
    """Return the load balancers of a Service with a non-default session affinity timeout. Memoised query."""
    service = _balanced_service(reader, key)
    if service is None or options(reader).session_affinity != TIMEOUT or not _has_own_timeout(service):
        return frozenset()
    vpc, seconds = vpc_of_service(reader, key), affinity_seconds(service)
    protocols = {port.protocol.lower() for port in service.spec.ports or ()} & {*PROTOCOLS}
    return frozenset(
        vpc_lb.OtherBalancer(vpc, vpc_lb.AFFINITY, protocol, session=True, seconds=seconds) for protocol in protocols
    )


def _outer_balancers(reader: Reader, key: str) -> frozenset[vpc_lb.OtherBalancer]:
    """Return the load balancers for a Service's `externalIPs` and LoadBalancer addresses. Memoised query."""
    service = _balanced_service(reader, key)
    if service is None or not _has_outer(service) or reader.query(_timed_balancers, key):
        return frozenset()
    vpc, session = vpc_of_service(reader, key), service.spec.session_affinity == "ClientIP"
    protocols = {port.protocol.lower() for port in service.spec.ports or ()} & {*PROTOCOLS}
    return frozenset(vpc_lb.OtherBalancer(vpc, vpc_lb.OUTER, protocol, session) for protocol in protocols)


def _has_outer(service: Service) -> bool:
    return not of_rule(service) and any(outer_addresses(service))


def _has_own_timeout(service: Service) -> bool:
    return affinity_seconds(service) not in (0, AFFINITY_SECONDS)


def extra_load_balancers(reader: Reader, vpc: str) -> frozenset[str]:
    """Return the load balancers that a VPC's pod switches need in addition to the six standard ones. Memoised query."""
    by_node = (one for key in reader.by(TOPOLOGY_SERVICES, "") for one in reader.query(_per_node_balancers, key))
    timed = (one for key in reader.by("timed-services", "") for one in reader.query(_timed_balancers, key))
    outer = (one for key in reader.by("outer-services", "") for one in reader.query(_outer_balancers, key))
    nodes = reader.query(node_load_balancers) if vpc == options(reader).cluster_router else frozenset()
    return nodes | {one.name for found in (by_node, timed, outer) for one in found if one.vpc == vpc}


def node_load_balancers(reader: Reader) -> frozenset[str]:
    """Return the NodePort load balancers, for the join switch and the default VPC's pod switches. Memoised query."""
    return frozenset(
        one.name for key in reader.by(LOCAL_NODE_PORT_SERVICES, "") for one in reader.query(_node_port_balancers, key)
    )


def _rule_items(
    reader: Reader, service: Service, row: str, router: vpc_lb.OtherBalancer, served: Mapping[str, str]
) -> Iterator[Item]:
    """Yield the additional items of a rule's Service: health checks, and for a RouterLBRule, a router load balancer."""
    balancers = [row]
    if served and service.metadata.annotation(ROUTER_VIP_NOTE) and reader.get(Vpc, router.vpc) is not None:
        yield router.row(reader)
        yield Member("Logical_Router", router.vpc, "load_balancer", Ref("Load_Balancer", router.name))
        for vip, backends in served.items():
            yield Member("Load_Balancer", router.name, "vips", vip, entry=backends)
        balancers.append(router.name)
    if lb_health.wanted(service):
        probed = [vip for vip in served if not vip.startswith("[")]
        for balancer in balancers:
            yield from lb_health.checks(reader, service, balancer, probed)


def _slice_ports(reader: Reader, key: str) -> tuple[SlicePort, ...]:
    """Return the ports of an EndpointSlice. Memoised per slice, so that an endpoint change parses only one slice."""
    endpoint_slice = permitted_slice(reader, key)
    return slice_ports(endpoint_slice) if endpoint_slice is not None else ()


def _addresses(service: Service) -> Iterator[str]:
    """Yield the addresses at which pods reach a Service.

    External addresses are included, because `externalTrafficPolicy` does not apply to pods. A LoadBalancer address with
    `loadBalancerSourceRanges` is left to the nodes, which check the source.
    """
    if of_rule(service):
        yield from given_addresses(service)
        return
    yield from cluster_addresses(service)
    if service.spec.load_balancer_source_ranges:
        yield from (ip for ip in service.spec.external_ips or () if address.host_family(ip))
    else:
        yield from outer_addresses(service)


def service_vpc(reader: Reader, service: Service, opts: Options) -> str:
    """Return the VPC of a Service, or the default VPC if it has none."""
    return vpc_of_service(reader, service.metadata.key) or opts.cluster_router


def subnets_around(reader: Reader, host: str) -> tuple[str, ...]:
    """Return the OVN subnets whose CIDR contains an address. Memoised query."""
    views = (reader.query(subnet_view, name) for name in reader.keys("Subnet"))
    return tuple(
        view.name for view in views if view is not None and view.is_ovn and address.contains(view.cidr_block, host)
    )


FEATURE = Feature(
    name="service",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("service", "Service", _service),),
    owns={lb_health.CHECKS: lb_health.own},
    indexes=(
        Index(SLICES_BY_SERVICE, "EndpointSlice", service_of),
        Index("outer-services", "Service", lambda service: ("",) if any(outer_addresses(service)) else ()),
        Index("timed-services", "Service", lambda service: ("",) if _has_own_timeout(service) else ()),
    ),
    writes=(Write(SERVICE, ("patch",)),),
)


# Former names, kept for other packages.
further_load_balancers = extra_load_balancers

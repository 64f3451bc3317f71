"""Compiles a Service into VIP entries of its VPC's load balancers, through which pods reach it.

`vpcs/load_balancers.py` defines the rows, and the switches refer to them. A Service has one entry per address and port.
The node agent handles traffic from hosts and external clients.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ovnbridge.compile.indexes import LOCAL_NODE_PORT_SERVICES, SLICES_BY_SERVICE, TOPOLOGY_SERVICES
from ovnbridge.compile.options import PROTOCOLS, TIMEOUT, Options, options, unknown
from ovnbridge.compile.services import health_checks, topology, underlay_node_ports
from ovnbridge.compile.services.by_vpc import candidates, service_index
from ovnbridge.compile.services.permissions import permitted_service, permitted_slice
from ovnbridge.compile.services.placement import reported, serving_by_vpc, vpc_exists, vpc_of_service
from ovnbridge.compile.subnets.conflicts import candidates_around
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs import load_balancers
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.workloads.moving import is_moving
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import EndpointSlice, Service, ServicePort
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


class _Served(NamedTuple):
    """What all ports of a Service share.

    `vips` has the family of each address, and `by_node` is the result of `topology.vips`. The last three fields are the
    special-purpose load balancers that the Service uses.
    """

    key: str
    service: Service
    vpc: str
    vips: Mapping[str, int]
    cluster_ips: set[str]
    slices: list[SlicePort]
    by_node: dict[str, bool]
    node_ports: frozenset[load_balancers.OtherBalancer]
    timed: frozenset[load_balancers.OtherBalancer]
    outer: frozenset[load_balancers.OtherBalancer]


def _service(reader: Reader, key: str) -> Iterator[Item]:
    """Compile a Service's own load balancers, and the VIPs of each port whose protocol OVN supports."""
    service = _addressed_service(reader, key)
    opts = options(reader)
    if service is None:
        return
    yield from reported(reader, service)
    vpc = vpc_of_service(reader, key)
    if not vpc:
        return
    vips = {vip: address.host_family(vip) or 4 for vip in _addresses(service)}
    slices: list[SlicePort] = []
    for slice_key in reader.by(SLICES_BY_SERVICE, key):
        slices += reader.query(_slice_ports, slice_key)
    by_node = topology.vips(reader, service, vips)
    node_ports = reader.query(_node_port_balancers, key)
    timed = reader.query(_timed_balancers, key)
    for per_node in reader.query(_per_node_balancers, key):
        yield per_node.row(reader)
    outer = reader.query(_outer_balancers, key)
    for balancer in node_ports | timed | outer:
        yield balancer.row(reader)
    cluster_ips = set(cluster_addresses(service))
    shared = _Served(key, service, vpc, vips, cluster_ips, slices, by_node, node_ports, timed, outer)
    for in_vpc in _in_each_vpc(reader, shared):
        for port in service.spec.ports or ():
            if port.protocol.lower() in PROTOCOLS:
                yield from _port_items(reader, opts, in_vpc, port)


def _in_each_vpc(reader: Reader, whole: _Served) -> Iterator[_Served]:
    """Divide a Service whose pods are in several VPCs (`workloads/moving.py`). Nodes then serve its other addresses."""
    may_be_divided = reader.query(is_moving, whole.service.metadata.namespace) and not of_rule(whole.service)
    by_vpc = reader.query(serving_by_vpc, whole.key) if may_be_divided else {}
    if len(by_vpc) < 2:
        yield whole
        return
    vips = {vip: family for vip, family in whole.vips.items() if vip in whole.cluster_ips}
    for vpc, hosts in sorted(by_vpc.items()):
        slices = [_with_only(hosts, port) for port in whole.slices]
        yield whole._replace(vpc=vpc, vips=vips, slices=slices, by_node={}, node_ports=frozenset(), timed=frozenset())


def _with_only(hosts: set[str], port: SlicePort) -> SlicePort:
    ready = tuple(backend for backend in port.ready if backend.address in hosts)
    last = tuple(backend for backend in port.last if backend.address in hosts)
    return port._replace(ready=ready, last=last)


def _port_items(reader: Reader, opts: Options, shared: _Served, port: ServicePort) -> Iterator[Item]:
    """Yield the load balancer entries of one port of a Service."""
    service = shared.service
    protocol = port.protocol.lower()
    of_router = reader.query(_router_balancers, service.metadata.key) if _is_of_router(service) else frozenset()
    yield from (balancer.row(reader) for balancer in of_router)
    row = _name_for(of_router, protocol) or _main_balancer(opts, shared, protocol)
    outer_row = _name_for(shared.outer, protocol) or row
    backends = {
        family: ",".join(sorted(map(str, chosen(shared.slices, family, port.name, port.protocol))))
        for family in sorted(set(shared.vips.values()))
    }
    served = {vip: family for vip, family in shared.vips.items() if backends[family]}  # The node rejects the others.
    for vip, family in served.items():
        if vip not in shared.by_node:
            name = row if vip in shared.cluster_ips else outer_row
            yield Member("Load_Balancer", name, "vips", str(Backend(vip, port.port)), entry=backends[family])
    if not served and shared.vpc != opts.cluster_router:
        yield _placeholder(row)
    for balancer in shared.node_ports:
        if balancer.protocol == protocol:
            if not served:
                yield _placeholder(balancer.name)
            at_nodes = list(topology.node_ports(reader, service, port, balancer.name))
            yield from at_nodes
            if shared.vpc == opts.cluster_router:
                yield from underlay_node_ports.items(reader, balancer, at_nodes)
    if shared.by_node:
        by_node = {vip: shared.by_node[vip] for vip in served if vip in shared.by_node}
        yield from topology.entries(reader, service, port, shared.vpc, by_node)
    if of_rule(service) and vpc_exists(reader, shared.vpc):
        entries = {str(Backend(vip, port.port)): backends[family] for vip, family in served.items()}
        router = load_balancers.OtherBalancer(shared.vpc, load_balancers.ROUTER, protocol, _has_affinity(service))
        yield from _rule_items(reader, service, row, router, entries)


def _main_balancer(opts: Options, shared: _Served, protocol: str) -> str:
    """Return the name of the load balancer for a Service's cluster IPs, or for the addresses of a rule."""
    if timed := _name_for(shared.timed, protocol):
        return timed
    session = _has_affinity(shared.service)
    if of_rule(shared.service):  # The health checks of a rule are rows of the standard load balancer.
        return opts.load_balancer(shared.vpc, protocol, session)
    return load_balancers.balancer_of(shared.key, shared.vpc, protocol, opts, session=session)


def _name_for(balancers: frozenset[load_balancers.OtherBalancer], protocol: str) -> str | None:
    """Return the name of the load balancer for a protocol. A Service has at most one of each purpose."""
    for balancer in balancers:
        if balancer.protocol == protocol:
            return balancer.name
    return None


def _has_affinity(service: Service) -> bool:
    return service.spec.session_affinity == "ClientIP"


def _protocols(service: Service) -> set[str]:
    """Return the protocols of a Service's ports that OVN can balance."""
    return {port.protocol.lower() for port in service.spec.ports or ()} & {*PROTOCOLS}


def _placeholder(balancer: str) -> Member:
    """Return an unused VIP entry. OVN stops NAT for the open connections of a switch that has no VIP left.

    Each load balancer gets another loopback address and port. With equal VIPs, two VPCs would share a logical flow.
    When the second VPC joins that flow, ovn-northd 26.03.1 adds its switches to the flow's datapath group, although
    the first VPC's other VIPs still use the group.
    """
    digest = hashlib.blake2b(balancer.encode(), digest_size=5).digest()
    host = "127.{}.{}.{}".format(*digest[:3])
    port = int.from_bytes(digest[3:]) or 1
    return Member("Load_Balancer", balancer, "vips", f"{host}:{port}", entry="127.0.0.1:9")


def _balanced_service(reader: Reader, key: str) -> Service | None:
    """Return the Service if it has addresses and a VPC, and so gets load balancer entries."""
    service = _addressed_service(reader, key)
    return service if service is not None and vpc_of_service(reader, key) else None


def _addressed_service(reader: Reader, key: str) -> Service | None:
    """Return the Service if it has addresses that OVN should serve."""
    service = permitted_service(reader, key)
    if service is None or not options(reader).enable_lb or unknown(reader, "EndpointSlice"):
        return None
    if service.metadata.label(OTHER_PROXY) or not any(_addresses(service)):
        return None
    return service


@memoised
def _per_node_balancers(
    reader: Reader, key: str
) -> frozenset[load_balancers.NearBalancer | load_balancers.LocalBalancer]:
    """Return the load balancers with per-node backends that a Service uses."""
    service = _balanced_service(reader, key)
    if service is None:
        return frozenset()
    vips = topology.vips(reader, service, _addresses(service))
    if not vips:
        return frozenset()
    vpc = vpc_of_service(reader, key)
    balancers = set()
    for protocol in _protocols(service):
        for vip, local in vips.items():
            balancers.add(topology.balancer(reader, service, vpc, protocol, vip, local=local))
    return frozenset(balancers)


@memoised
def _node_port_balancers(reader: Reader, key: str) -> frozenset[load_balancers.OtherBalancer]:
    """Return the load balancers for a Service's NodePorts on node addresses."""
    service = _balanced_service(reader, key)
    if service is None or not by_asked_node(service):
        return frozenset()
    vpc = vpc_of_service(reader, key)
    if vpc != options(reader).cluster_router and not reader.query(has_access, vpc):
        return frozenset()
    protocols = {port.protocol.lower() for port in service.spec.ports or () if port.node_port} & {*PROTOCOLS}
    session = _has_affinity(service)
    return frozenset(
        load_balancers.OtherBalancer(vpc, load_balancers.NODE_PORTS, protocol, session) for protocol in protocols
    )


@memoised
def _timed_balancers(reader: Reader, key: str) -> frozenset[load_balancers.OtherBalancer]:
    """Return the load balancers of a Service with a non-default session affinity timeout."""
    service = _balanced_service(reader, key)
    if service is None or options(reader).session_affinity != TIMEOUT or not _has_own_timeout(service):
        return frozenset()
    vpc = vpc_of_service(reader, key)
    seconds = affinity_seconds(service)
    protocols = _protocols(service)
    return frozenset(
        load_balancers.OtherBalancer(vpc, load_balancers.AFFINITY, protocol, session=True, seconds=seconds)
        for protocol in protocols
    )


@memoised
def _outer_balancers(reader: Reader, key: str) -> frozenset[load_balancers.OtherBalancer]:
    """Return the load balancers for a Service's `externalIPs` and LoadBalancer addresses."""
    service = _balanced_service(reader, key)
    if service is None or not _has_outer(service) or reader.query(_timed_balancers, key):
        return frozenset()
    vpc = vpc_of_service(reader, key)
    session = _has_affinity(service)
    return frozenset(
        load_balancers.OtherBalancer(vpc, load_balancers.OUTER, protocol, session) for protocol in _protocols(service)
    )


@memoised
def _router_balancers(reader: Reader, key: str) -> frozenset[load_balancers.OtherBalancer]:
    """Return the load balancers of a RouterLBRule in the default VPC, which its routed switches share.

    The join switch lacks the standard ones, and an external switch would translate before the router.
    """
    service = _balanced_service(reader, key)
    vpc = options(reader).cluster_router
    if service is None or not _is_of_router(service) or vpc_of_service(reader, key) != vpc:
        return frozenset()
    session = _has_affinity(service)
    return frozenset(
        load_balancers.OtherBalancer(vpc, load_balancers.ROUTER, protocol, session) for protocol in _protocols(service)
    )


def _is_of_router(service: Service) -> bool:
    return bool(service.metadata.annotation(ROUTER_VIP_NOTE))


def _has_outer(service: Service) -> bool:
    return not of_rule(service) and any(outer_addresses(service))


def _has_own_timeout(service: Service) -> bool:
    return affinity_seconds(service) not in (0, AFFINITY_SECONDS)


@memoised
def extra_load_balancers(reader: Reader, vpc: str) -> frozenset[str]:
    """Return the load balancers that a VPC's pod switches need in addition to the six standard ones."""
    names: set[str] = set()
    for index, balancers_of in (
        (TOPOLOGY_SERVICES, _per_node_balancers),
        (LOCAL_NODE_PORT_SERVICES, _node_port_balancers),
        ("timed-services", _timed_balancers),
        ("outer-services", _outer_balancers),
        ("router-services", _router_balancers),
    ):
        for key in candidates(reader, index, vpc):
            names.update(balancer.name for balancer in reader.query(balancers_of, key) if balancer.vpc == vpc)
    return frozenset(names)


@memoised
def node_load_balancers(reader: Reader) -> frozenset[str]:
    """Return the load balancers that the join switch shares with the default VPC's pod switches."""
    balancers = reader.query(_all_node_port_balancers)
    for key in candidates(reader, "router-services", options(reader).cluster_router):
        balancers |= reader.query(_router_balancers, key)
    return frozenset(balancer.name for balancer in balancers)


@memoised
def _all_node_port_balancers(reader: Reader) -> frozenset[load_balancers.OtherBalancer]:
    balancers: set[load_balancers.OtherBalancer] = set()
    for key in reader.by(LOCAL_NODE_PORT_SERVICES, ""):
        balancers |= reader.query(_node_port_balancers, key)
    return frozenset(balancer for balancer in balancers if balancer.vpc == options(reader).cluster_router)


def extra_load_balancers_of_switch(reader: Reader, view: SubnetView) -> frozenset[str]:
    """Return `extra_load_balancers` for one switch. One without a router port has other ones for node ports."""
    names = reader.query(extra_load_balancers, view.vpc)
    if view.needs_router or view.vpc != options(reader).cluster_router:
        return names
    counterparts = map(underlay_node_ports.counterpart, reader.query(_all_node_port_balancers))
    return (names - reader.query(node_load_balancers)) | {balancer.name for balancer in counterparts}


def _rule_items(
    reader: Reader, service: Service, row: str, router: load_balancers.OtherBalancer, served: Mapping[str, str]
) -> Iterator[Item]:
    """Yield the additional items of a rule's Service: health checks, and for a RouterLBRule, a router load balancer."""
    balancers = [row]
    if served and _is_of_router(service) and reader.get(Vpc, router.vpc) is not None:
        yield router.row(reader)
        yield Member("Logical_Router", router.vpc, "load_balancer", Ref("Load_Balancer", router.name))
        for vip, backends in served.items():
            yield Member("Load_Balancer", router.name, "vips", vip, entry=backends)
        balancers.append(router.name)
    if health_checks.wanted(service):
        probed = [vip for vip in served if not vip.startswith("[")]
        for balancer in balancers:
            yield from health_checks.checks(reader, service, balancer, probed)


@memoised
def _slice_ports(reader: Reader, key: str) -> tuple[SlicePort, ...]:
    """Return the ports of an EndpointSlice. A change of an endpoint thus parses only one slice."""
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


@memoised
def subnets_around(reader: Reader, host: str) -> tuple[str, ...]:
    """Return the OVN subnets whose CIDR contains an address."""
    names = []
    for name in candidates_around(reader, host):
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn and address.contains(view.cidr_block, host):
            names.append(view.name)
    return tuple(names)


FEATURE = Feature(
    name="service",
    kinds=(Kind(SERVICE, Service), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("service", "Service", _service),),
    owns={health_checks.CHECKS: health_checks.own},
    indexes=(
        Index(SLICES_BY_SERVICE, "EndpointSlice", service_of),
        service_index("outer-services", lambda service: any(outer_addresses(service))),
        service_index("router-services", _is_of_router),
        service_index("timed-services", _has_own_timeout),
    ),
    writes=(Write(SERVICE, ("patch",)),),
    not_in_kube_ovn=(),
)


former_names(
    __name__,
    further_load_balancers="extra_load_balancers",
    ROUTER_NOTE="ovnbridge.compile.services.placement:ROUTER_NOTE",
    GIVEN_VIPS="ovnbridge.model.service:GIVEN_VIPS",
    SWITCH_VIP_NOTE="ovnbridge.model.service:SWITCH_VIP_NOTE",
    VPC_NOTE="ovnbridge.model.service:VPC_NOTE",
    service_vpc="ovnbridge.compat.unused:service_vpc",
)

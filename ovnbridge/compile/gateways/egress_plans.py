"""Builds the plan of each pod of a VpcEgressGateway (`model/egress_plan.py`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile.gateways import egress_bgp, egress_observability
from ovnbridge.compile.gateways.egress_replicas import Replica
from ovnbridge.compile.gateways.egress_rows import forwards_family
from ovnbridge.compile.gateways.egress_sources import Sources
from ovnbridge.compile.options import router_mac
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import Lease
from ovnbridge.model.address import family
from ovnbridge.model.crd.egress_gateway import EgressBfd, VpcEgressGateway
from ovnbridge.model.egress_plan import ANNOTATION, Bgp, Failover, Member, Plan, Side, encode
from ovnbridge.model.names import router_port_name


def plans(
    reader: Reader,
    gateway: VpcEgressGateway,
    found: Sources,
    bgp: Bgp | None,
    next_hops: Mapping[Replica, Lease | None],
) -> Iterator[Item]:
    """Yield each pod's annotation. `next_hops` has every replica, with its floating next hop if it has one."""
    for replica in next_hops:
        internal = reader.query(subnet_view, replica.internal.subnet)
        external = reader.query(subnet_view, replica.external.subnet)
        if internal is None or external is None:
            continue
        inside = _side(replica.internal, internal)
        announced = tuple(sorted({*inside.cidrs, *found.cidrs}))
        prefixes = tuple(cidr for cidr in announced if forwards_family(gateway, replica, family(cidr) or 4))
        if bgp and bgp.evpn:  # The replies to translated packets must return to this replica.
            prefixes += tuple(map(_host_prefix, inside.addresses))
        plan = Plan(
            internal=inside,
            external=_side(replica.external, external),
            routed=announced if bgp else found.routed,
            router_mac="" if internal.vlan else router_mac(reader, router_port_name(internal.vpc, internal.name)),
            failover=_failover(gateway.spec.bfd, replica, next_hops),
            bgp=egress_bgp.for_pod(bgp, replica.external, prefixes) if bgp else None,
            observer=egress_observability.for_pod(gateway, replica),
        )
        yield Annotations("Pod", replica.key, {ANNOTATION: encode(plan)})


def _host_prefix(host: str) -> str:
    return f"{host}/128" if ":" in host else f"{host}/32"


def _hosts(lease: Lease) -> tuple[str, ...]:
    return tuple(filter(None, (lease.v4, lease.v6)))


def _side(lease: Lease, view: SubnetView) -> Side:
    cidrs = tuple(cidr for cidr, _ in view.pairs())
    gateways = tuple(gateway for _, gateway in view.pairs() if gateway)
    return Side(addresses=_hosts(lease), cidrs=cidrs, gateways=gateways)


def _failover(bfd: EgressBfd, replica: Replica, next_hops: Mapping[Replica, Lease | None]) -> Failover | None:
    members = {}
    for other, lease in next_hops.items():
        hosts = _hosts(other.internal)
        if lease is not None and hosts and other.internal.subnet == replica.internal.subnet:
            members[other] = Member(address=hosts[0], next_hops=_hosts(lease))
    if replica not in members:
        return None
    # A replica on a lost node is no next hop any more, and must not count against the majority.
    peers = tuple(
        member for other, member in members.items() if other != replica and other.running and other.node_ready
    )
    return Failover(
        own=members[replica],
        peers=peers,
        min_tx=max(bfd.min_tx, 1),
        min_rx=max(bfd.min_rx, 1),
        multiplier=min(max(bfd.multiplier, 1), 255),  # BFD has one byte for it.
    )

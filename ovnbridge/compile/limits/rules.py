"""Checks a ready floating IP or forwarded port against the other ways out, and reports what it does not serve."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from ovnbridge.compile.addresses import slots
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.limits import datapaths, events, replies, reply_routes
from ovnbridge.compile.nat import contention
from ovnbridge.compile.nat.rules import prefers_stateless
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import nat_users
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesFIPRule, VpcNatGateway
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnFip
from ovnbridge.model.names import abridged
from ovnbridge.model.nat_gateway import port_number, translations


def _ovn_rule(kind: str, reader: Reader, name: str) -> Iterator[Item]:
    rule: OvnFip | OvnDnatRule | None = reader.get(kind, name)
    if rule is None or not rule.status.ready or rule.metadata.deleting:
        return
    for server in _servers(reader, rule):
        way = replies.way_out(reader, server)
        if way is not None and way.is_gateway_pod:
            yield from reply_routes.through_ovn(reader, server, rule.spec.ovn_eip)
    if subnets := reader.query(_u2o_subnets, rule.status.vpc):
        message = (
            f"hosts of the U2O subnet {abridged(subnets)} do not reach this rule, because the replies bypass its"
            " translation: let them connect from another network. Pods are not affected"
        )
        yield events.remark(kind, name, message)
    if isinstance(rule, OvnDnatRule):
        yield from _beside_floating_ip(reader, rule)
        if any(_loses_fragments(reader, server) for server in _servers(reader, rule)):
            message = (
                "fragmented replies are lost, because a fragment has no port and follows the pod's own way out:"
                " let the pod leave with an OvnSnatRule"
            )
            yield events.remark(kind, name, message)
    if isinstance(rule, OvnFip) and rule.status.mac_address and prefers_stateless(reader, rule.spec):
        message = (
            "the pod does not learn a smaller MTU on the way to a peer, because OVN does not translate the packet in an"
            " ICMP error without conntrack: use type centralized, or lower the mtu of the pod's subnet"
        )
        yield events.remark(kind, name, message)
    elif reader.query(_may_recirculate_too_often):
        message = (
            "on the userspace datapath, a connection from another VPC can fail if one node translates both ends:"
            " use a floating IP of type distributed at one end"
        )
        yield events.remark(kind, name, message)


def _servers(reader: Reader, rule: OvnFip | OvnDnatRule) -> Iterator[replies.Server]:
    lease = lease_of(reader, rule.spec.ip_name) if rule.spec.ip_name and rule.spec.ip_type != "vip" else None
    pod = f"{lease.spec.namespace}/{lease.spec.pod_name}" if lease is not None else ""
    protocol = ""
    port = 0
    if isinstance(rule, OvnDnatRule):
        protocol = rule.status.protocol.lower()
        port = port_number(rule.status.internal_port)
    for host in filter(None, (rule.status.v4_ip, rule.status.v6_ip)):
        yield replies.Server(rule.status.vpc, host, protocol, port, pod)


def _loses_fragments(reader: Reader, server: replies.Server) -> bool:
    """Return whether only the packets with a UDP server's port lead to the external port."""
    if server.protocol != "udp":
        return False
    of_address = replies.way_out(reader, server._replace(protocol="", port=0))
    if of_address is not None:
        return of_address.is_gateway_pod
    return replies.way_out(reader, server) is not None


def _replies_are_taken(owner: str) -> str:
    return f"outside clients get no replies, because {owner} takes the egress of the internal address: exclude it there"


def _beside_floating_ip(reader: Reader, rule: OvnDnatRule) -> Iterator[Item]:
    own = (rule.status.v4_ip, rule.status.v6_ip)
    for user in contention.users(reader, rule.spec.ovn_eip, slots.FLOATING):
        floating = reader.get(OvnFip, user.key)
        if floating is not None and floating.status.ready and (floating.status.v4_ip, floating.status.v6_ip) != own:
            message = (
                f"the internal address may not reach itself through this rule, because {user} has the same OvnEip:"
                " use another OvnEip. Other clients are not affected"
            )
            yield events.remark("OvnDnatRule", rule.metadata.name, message)


@memoised
def _u2o_subnets(reader: Reader, vpc: str) -> tuple[str, ...]:
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc))
    return tuple(view.name for view in views if view is not None and view.u2o)


@memoised
def _may_recirculate_too_often(reader: Reader) -> bool:
    """Return whether a node has the userspace datapath, and several VPCs have NAT."""
    if not reader.query(datapaths.has_userspace):
        return False
    with_nat = (vpc for vpc in reader.keys("Vpc") if reader.query(nat_users.uses_nat, vpc))
    return len(list(islice(with_nat, 2))) == 2


def _gateway_rule(kind: str, reader: Reader, name: str) -> Iterator[Item]:
    rule: IptablesFIPRule | IptablesDnatRule | None = reader.get(kind, name)
    gateway = reader.get(VpcNatGateway, rule.status.nat_gw_dp) if rule is not None else None
    if rule is None or gateway is None:
        return
    owners = set()
    for translation in translations(rule):
        host = translation.internal
        server = replies.Server(gateway.spec.vpc, host, translation.protocol, translation.internal_port)
        way = replies.way_out(reader, server)
        if way is None or way.owner == f"VpcNatGateway {gateway.metadata.name}":
            own_priority = 0
        elif reply_routes.yields(way, server):
            own_priority = reply_routes.priority_of_gateway(server)
            if not rule.metadata.deleting:
                yield from reply_routes.through_gateway(reader, server, gateway)
        else:
            owners.add(way.owner)
            continue
        if replies.priority_of_ovn(reader, server) > own_priority:
            owners.add(replies.BY_OVN)
    for owner in sorted(owners):
        yield events.failure(kind, name, _replies_are_taken(owner))


UNITS: Final = (
    *(Unit(f"{kind.lower()}-limits", kind, partial(_ovn_rule, kind)) for kind in ("OvnFip", "OvnDnatRule")),
    *(
        Unit(f"{kind.lower()}-limits", kind, partial(_gateway_rule, kind))
        for kind in ("IptablesFIPRule", "IptablesDnatRule")
    ),
)

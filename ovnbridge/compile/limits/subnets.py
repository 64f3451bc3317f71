"""Reports the settings of a Subnet that defeat another setting, or that lose particular packets."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from ovnbridge.compile.limits import datapaths, events
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.spec import accepted_spec, described
from ovnbridge.compile.subnets.view import has_gateways, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.router import default_switch
from ovnbridge.engine.items import Fault, Item, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.names import HOST_PORT_PODS

_ADVICE: Final = "add the outside networks to its allowSubnets"


def _may_be_limited(subnet: Subnet) -> bool:
    return bool(
        subnet.spec.private or subnet.spec.vlan or subnet.spec.mtu or subnet.metadata.annotation(HOST_PORT_PODS)
    )


INDEX: Final = filtered_index("limited-subnets", "Subnet", _may_be_limited)


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(subnet_view, name)
    if view is None:
        return
    if view.nat_outgoing and has_gateways(view, options(reader)) and reader.query(_is_closed, name):
        message = f"natOutgoing has no effect, because a private subnet drops its own egress too: {_ADVICE}"
        yield warning("Subnet", name, events.KNOWN_LIMIT, Fault("spec.natOutgoing", message, yields=True))
    if view.u2o and view.is_ovn and not view.mtu:
        message = (
            "the pods have the overlay's MTU, so a larger frame from the VLAN is lost without an ICMP error:"
            " lower the MTU of hosts that send large datagrams to them. TCP is not affected"
        )
        yield events.remark("Subnet", name, message)
    has_own_mtu = view.mtu or (view.vlan and not view.needs_router)
    if has_own_mtu and view.is_ovn and ":" in view.cidr_block and reader.query(datapaths.has_userspace):
        message = (
            "large IPv6 datagrams between this subnet and a network with another MTU can be lost, because the"
            " userspace datapath changes the MTU in ICMPv6 errors: send datagrams that fit the smaller MTU"
        )
        yield events.remark("Subnet", name, message)
    subnet = reader.query(described, name)
    if subnet is not None and subnet.metadata.annotation(HOST_PORT_PODS):
        message = (
            "pods with a TCP hostPort see a node's join address in place of a host that routes to their own address:"
            " route through the gateway node"
        )
        yield events.remark("Subnet", name, message)


@memoised
def _is_closed(reader: Reader, name: str) -> bool:
    """Return whether a subnet is private, and makes no exception that can cover an outside host."""
    spec = reader.query(accepted_spec, name)
    if not isinstance(spec, SubnetSpec) or not spec.private:
        return False
    if any(acl.direction == "to-lport" and acl.action not in ("drop", "reject") for acl in spec.acls):
        return False
    views = (reader.query(subnet_view, other) for other in reader.query(subnets_of_vpc, spec.vpc))
    inside = [view.cidr_block for view in views if view is not None and view.logical]
    return all(any(_is_within(cidr, cidr_block) for cidr_block in inside) for cidr in spec.allow_subnets)


def _is_within(cidr: str, cidr_block: str) -> bool:
    network = address.network(cidr)
    return address.contains(cidr_block, f"{network.network_address},{network.broadcast_address}")


def _gateway(kind: str, reader: Reader, key: str) -> Iterator[Item]:
    gateway: VpcNatGateway | VpcEgressGateway | None = reader.get(kind, key)
    if gateway is None:
        return
    if isinstance(gateway, VpcNatGateway):
        subnet = gateway.spec.subnet
    else:
        vpc = gateway.spec.vpc or options(reader).cluster_router
        subnet = gateway.spec.internal_subnet or reader.query(default_switch, vpc)
    if reader.query(_is_closed, subnet):
        yield events.failure(kind, key, f"subnet {subnet} is private, and drops what the gateway forwards: {_ADVICE}")


UNITS: Final = (
    Unit("subnet-limits", "Subnet", _subnet, needed=lambda reader: reader.any(INDEX.name, "")),
    *(Unit(f"{kind.lower()}-limits", kind, partial(_gateway, kind)) for kind in ("VpcNatGateway", "VpcEgressGateway")),
)

"""Finds the destinations that a VPC reaches without its gateways.

A router policy overrides the routing table, so a gateway's would take the packets to a peered VPC too. Its match lists
the remaining destinations. The excluded packets thus meet the same policies and routes as they do without the gateway.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator
from typing import Any, Final

from ovnbridge.compile.gateways.nat_setup import Setup
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import attachments
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import NON_TUNNEL_IPS


def outbound(reader: Reader, vpc: str, version: int, match: str) -> str | None:
    """Narrow a match to the packets that only a default route covers. Return None if there are no such packets."""
    destinations = reader.query(_unrouted_cidrs, vpc, version)
    if destinations is None:
        return match
    if not destinations:
        return None
    return f"{match} && ip{version}.dst == {{{', '.join(destinations)}}}"


@memoised
def _unrouted_cidrs(reader: Reader, name: str, version: int) -> tuple[str, ...] | None:
    """Return the CIDRs outside a VPC's routes and peerings, or None if it has neither.

    OVN cannot compile `!=` with more than a few CIDRs.
    """
    vpc = reader.get(Vpc, name)
    if vpc is None or name == options(reader).cluster_router:  # The egress policies of its subnets override its routes.
        return None
    networks = [net for net in _routed_networks(vpc) if net.version == version]
    spans = sorted((int(net.network_address), int(net.broadcast_address)) for net in networks)
    if not spans:
        return None
    address_type = ipaddress.IPv4Address if version == 4 else ipaddress.IPv6Address
    end = 2**32 if version == 4 else 2**128
    cidrs: list[str] = []
    gap_start = 0
    for first, last in (*spans, (end, end)):
        if gap_start < first:
            cidrs += map(str, ipaddress.summarize_address_range(address_type(gap_start), address_type(first - 1)))
        gap_start = max(gap_start, last + 1)
    return tuple(cidrs)


def _routed_networks(vpc: Vpc, except_via: Collection[str] = ()) -> list[address.Network]:
    """Return the destinations of a VPC's peerings and static routes, without the default routes."""
    routes = (route for route in vpc.spec.static_routes if route.policy != "policySrc")
    texts = [route.cidr for route in routes if route.next_hop_ip not in except_via]
    for peering in vpc.spec.vpc_peerings:
        texts += map(str.strip, peering.local_connect_ip.split(","))
    return [net for net in map(address.network, filter(address.family, texts)) if net.prefixlen]


def reached_directly(reader: Reader, setup: Setup, lan: tuple[str, ...]) -> tuple[str, ...]:
    """Return the CIDRs of the outside clients whose replies would not return through a NAT gateway."""
    name = setup.inner.vpc
    networks: list[Any] = []
    if name == options(reader).cluster_router:  # A policy leads the packets for a node to its join port.
        networks += map(address.network, reader.by(NODE_ADDRESSES.name, ""))
    elif (vpc := reader.get(Vpc, name)) is not None:
        networks += _routed_networks(vpc, except_via=lan)
        for subnet in reader.query(attachments.attached_subnets, name):  # The router has a connected route to each.
            networks += map(address.network, reader.query(attachments.port_networks, name, subnet))
    if setup.outer.vpc == name and setup.outer.is_ovn and setup.outer.needs_router:
        networks += address.networks(setup.outer.cidr_block)
    for subnet in reader.query(subnets_of_vpc, name):  # Hosts and pods of a U2O subnet use the physical gateway.
        view = reader.query(subnet_view, subnet)
        if view is not None and view.vlan and view.needs_router:
            networks += address.networks(view.cidr_block)
    cidrs: list[str] = []
    for version in (4, 6):
        of_family = [net for net in networks if net.version == version]
        cidrs += map(str, ipaddress.collapse_addresses(of_family))
    return tuple(cidrs)


def _node_addresses(node: Node) -> Iterator[tuple[str, str]]:
    hosts = [entry.address for entry in node.status.addresses or () if entry.type == "InternalIP"]
    hosts += node.metadata.annotation(NON_TUNNEL_IPS).split(",")
    return (("", host) for host in hosts if address.host_family(host))


NODE_ADDRESSES: Final = Catalogue("nat-gateway-nodes", "Node", _node_addresses)

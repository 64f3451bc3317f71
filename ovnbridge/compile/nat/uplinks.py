"""Finds the router port that carries an EIP, and builds the policies that send translated packets through it.

OVN translates a packet only when it crosses the port of the EIP's network. The routing table does not know that. In the
default VPC it sends egress to the nodes, and a custom VPC has one default route however many networks it joins.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import priorities
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY
from ovnbridge.compile.options import options
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import attachments, default_hops
from ovnbridge.compile.vpcs.evpn.owners import has_vrf
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.underlay import ProviderNetwork
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import router_port_name

MARK: Final = "ovn-nat"
"""External ID of the policies that this module builds."""
RANGE, HOST, PORT = range(3)
"""How specific the source of a policy is. The more specific policy wins."""
_RANKS: Final = 8


class Uplink(msgspec.Struct, frozen=True, kw_only=True):
    """A VPC's port on an external subnet, as the rules for one EIP subnet see it."""

    vpc: str
    subnet: str
    on_link: bool
    """Whether the EIPs are in the port's own subnet. Otherwise the physical network must route them to the port."""
    exists: bool
    problem: str
    """Why the port cannot be created or updated at present, or ""."""
    gateways: tuple[str, str]
    is_default: tuple[bool, bool]
    """For each family, whether the VPC's default route uses this port."""
    position: int
    ports: int
    """The number of the VPC's external ports."""
    has_fabric_port: bool = False
    """Whether the router has one more gateway port, which leads to an EVPN fabric."""

    @property
    def port(self) -> str:
        """The name of the router port."""
        return router_port_name(self.vpc, self.subnet)

    def gateway(self, version: int) -> str:
        """Return the physical gateway of a family, or ""."""
        v4, v6 = self.gateways
        return v6 if version == 6 else v4


@memoised
def uplink(reader: Reader, vpc: str, eip_subnet: str) -> Uplink | None:
    """Return the port through which a VPC can use the EIPs of a subnet, or None."""
    attached = reader.query(attachments.attached_subnets, vpc)
    subnet = eip_subnet if eip_subnet in attached else _carrying_subnet(reader, attached, eip_subnet)
    if not subnet:
        return None
    attachment = reader.query(attachments.attachment, vpc, subnet)
    v4, v6 = (reader.query(default_hops.default_subnet, vpc, version) == subnet for version in (4, 6))
    return Uplink(
        vpc=vpc,
        subnet=subnet,
        on_link=subnet == eip_subnet,
        exists=attachments.has_port(reader, vpc, subnet),
        problem=attachment if isinstance(attachment, str) else "",
        gateways=reader.query(attachments.gateways, vpc, subnet),
        is_default=(v4, v6),
        position=attached.index(subnet),
        ports=len(attached),
        has_fabric_port=has_vrf(reader, vpc),
    )


def _carrying_subnet(reader: Reader, attached: tuple[str, ...], eip_subnet: str) -> str | None:
    """Return the attached subnet on the same Vlan. An EIP subnet without a Vlan is routed to the first one."""
    vlans = {}
    for name in (*attached, eip_subnet):
        subnet = reader.query(described, name)
        if subnet is not None:
            vlans[name] = subnet.spec.vlan
    wanted = vlans.get(eip_subnet)
    if wanted is None:
        return None
    for name in attached:
        if not wanted or vlans.get(name) == wanted:
            return name
    return None


@memoised
def reaches(reader: Reader, node: str, subnet: str) -> bool:
    """Return whether a node is meant to have a bridge to an external subnet."""
    resource = reader.get(Node, node)
    view = reader.query(subnet_view, subnet)
    if resource is None:
        return False
    network = reader.get(ProviderNetwork, view.network) if view is not None and view.vlan else None
    if network is None:
        return resource.metadata.label(EXTERNAL_GATEWAY) == "true"
    selector = network.spec.node_selector
    if selector is None:
        return node not in network.spec.exclude_nodes
    return matches(selector, resource.metadata.all_labels())


def egress(reader: Reader, link: Uplink, source: str, level: int, more: str = "") -> Iterator[Row]:
    """Yield the policies that make the packets from `source` leave through `link`. `more` narrows the match.

    If a source has rules on several networks, the network of the default route wins, then the first one listed.
    """
    version = address.family(source) or 4
    is_v4_default, is_v6_default = link.is_default
    is_default = is_v6_default if version == 6 else is_v4_default
    gateway = link.gateway(version)
    if not link.exists or not gateway or (is_default and link.ports == 1):
        return
    if not reader.query(default_hops.gets_routes, link.vpc):
        return
    in_default_vpc = link.vpc == options(reader).cluster_router
    rank = _RANKS - 1 if is_default else max(_RANKS - 2 - link.position, 0)
    lowest = priorities.NAT_EGRESS if in_default_vpc else priorities.VPC_NAT_EGRESS
    priority = lowest + level * _RANKS + rank
    match = f"ip{version}.src == {source}{more}"
    if is_default:
        yield router_policy(link.vpc, priority, match, "allow", ids={MARK: "true"})
        return
    yield router_policy(link.vpc, priority, match, "reroute", {gateway}, {MARK: "true"})
    # The router's own errors, such as "fragmentation needed", have the port's address as their source.
    for network in reader.query(attachments.port_networks, link.vpc, link.subnet):
        if address.family(network) == version:
            errors = f"ip{version}.src == {network.partition('/')[0]} && icmp{version}"
            yield router_policy(link.vpc, lowest + rank, errors, "reroute", {gateway}, {MARK: "true"})
    if in_default_vpc:
        yield from to_neighbours(reader, link, version, match, priorities.NAT_TO_NEIGHBOUR)
        return
    if not reader.query(default_hops.uses_ports_for_egress, link.vpc):
        yield from to_neighbours(reader, link, version, match, priorities.VPC_NAT_ROUTED)
    if routed := reader.query(_routed_destinations, link.vpc, version):
        match = f"ip{version}.dst == {{{routed}}}"
        yield router_policy(link.vpc, priorities.VPC_NAT_ROUTED, match, "allow", ids={MARK: "true"})


def to_neighbours(reader: Reader, link: Uplink, version: int, match: str, priority: int) -> Iterator[Row]:
    """Yield the policy that sends a source's packets for the port's own subnet directly, and not to its gateway.

    The other end sends directly. A firewall on the gateway, or the switch's ACLs, would see one direction only.
    """
    for network in reader.query(attachments.port_networks, link.vpc, link.subnet):
        if address.family(network) == version:
            on_link = f"{match} && ip{version}.dst == {address.normalise(network)}"
            yield router_policy(link.vpc, priority, on_link, "allow", ids={MARK: "true"})


@memoised
def _routed_destinations(reader: Reader, name: str, version: int) -> str:
    """List the destinations for which a VPC has a route besides its default route."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return ""
    cidrs: list[str] = []
    for subnet in reader.query(attachments.attached_subnets, name):
        view = reader.query(subnet_view, subnet)
        if view is not None and reader.query(default_hops.uses_ports_for_egress, name):
            cidrs += [cidr for cidr, _ in view.pairs()]
    cidrs += [route.cidr for route in vpc.spec.static_routes if route.policy != "policySrc"]
    for peering in vpc.spec.vpc_peerings:
        cidrs += map(str.strip, peering.local_connect_ip.split(","))
    of_family = (cidr for cidr in cidrs if address.family(cidr) == version and not cidr.endswith("/0"))
    return ", ".join(sorted({address.normalise(cidr) if "/" in cidr else cidr for cidr in of_family}))

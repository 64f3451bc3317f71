"""Nodes as the next hops of a VPC's egress, with ECMP and BFD.

An OvnEip of type `lsp` that has the name of a node gives that node the interface `ovnext0` on the external subnet. The
node forwards what it receives there to the physical gateway, and answers BFD. A VPC with `enableBfd` and a subnet with
`enableEcmp` has one default route for each such node, and OVN uses only the routes whose BFD session is up.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.lease import eip_addresses, eip_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.external_gateway import NEXT_HOP_READY, NextHop
from ovnbridge.model.kube import Node

PORT_MARK: Final = "ovn-eip"
"""External ID of the switch port of an OvnEip."""
EIPS_BY_TYPE: Final = "eip-by-type"
"""OvnEips of type `lrp` and `lsp` that have addresses, by `SUBNET TYPE`."""
own_port: Final = marked_with(PORT_MARK)


@memoised
def of_node(reader: Reader, name: str) -> NextHop | str | None:
    """Return a node's interface, None if it has no OvnEip, or why the interface must stay as it is."""
    lease = reader.query(eip_addresses, name)
    if lease is None or name not in reader.by(EIPS_BY_TYPE, f"{lease.subnet} lsp"):
        return None
    view = reader.query(subnet_view, lease.subnet)
    opts = options(reader)
    hosts = address.join(lease.v4, lease.v6)
    if view is None or not address.contains(view.cidr_block, hosts):
        return f"subnet {lease.subnet} is not valid, or does not contain {hosts}"
    return NextHop(
        mac=lease.mac,
        addresses=tuple(address.with_mask(hosts, view.cidr_block).split(",")),
        gateways=tuple(gateway for gateway in view.gateway.split(",") if gateway),
        peers=reader.query(_addresses, lease.subnet, "lrp"),
        min_tx=opts.bfd_min_tx,
        min_rx=opts.bfd_min_rx,
        detect_mult=opts.detect_mult,
    )


def node_problem(reader: Reader, name: str) -> str:
    """Return why the node of an OvnEip does not forward packets, or ""."""
    node = reader.get(Node, name)
    if node is None:
        return f"there is no node {name}: an OvnEip of type lsp must have the name of its node"
    if node.metadata.label(NEXT_HOP_READY) != "true":
        return f"the agent of node {name} has not configured ovnext0: see the events of the node"
    return ""


@memoised
def wants_ecmp(reader: Reader, vpc: str) -> bool:
    """Return whether a subnet of the VPC has `enableEcmp`."""
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc))
    return any(view.enable_ecmp for view in views if view is not None)


def node_addresses(reader: Reader, subnet: str) -> tuple[str, ...]:
    """Return the IPv4 addresses of all nodes on an external subnet. BFD decides which of them carry traffic."""
    return reader.query(_addresses, subnet, "lsp")


@memoised
def _addresses(reader: Reader, subnet: str, kind: str) -> tuple[str, ...]:
    """Return the IPv4 addresses of a subnet's OvnEips of one type."""
    leases = (reader.query(eip_addresses, name) for name in reader.by(EIPS_BY_TYPE, f"{subnet} {kind}"))
    return tuple(sorted(lease.v4 for lease in leases if lease is not None and lease.v4))


def _by_type(eip: OvnEip) -> tuple[str, ...]:
    lease = eip_lease(eip)
    kind = eip.status.type or eip.spec.type
    return (f"{lease.subnet} {kind}",) if lease is not None and kind in ("lrp", "lsp") else ()


INDEXES: Final = (Index(EIPS_BY_TYPE, "OvnEip", _by_type),)

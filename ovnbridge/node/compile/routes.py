"""Computes the host's routes through `ovn0` to the subnets and EIPs of the default VPC."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kernel import ROUTE
from ovnbridge.model.kube import Node
from ovnbridge.model.names import OWN_EIPS
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node import plan
from ovnbridge.node.compile import rows
from ovnbridge.node.compile.options import OPTIONS, host_addresses, message, options, this_node
from ovnbridge.node.compile.subnets import of_default_vpc

_SMALLEST_MTU: Final = 68
"""RFC 791."""


def _default_vpc_subnets(reader: Reader) -> Iterator[Subnet]:
    return filter(None, (reader.get(Subnet, name) for name in of_default_vpc(reader)))


@memoised
def routed(reader: Reader) -> tuple[str, ...]:
    """Return the CIDRs that are routed through `ovn0`."""
    return tuple(plan.routed_cidrs(_default_vpc_subnets(reader), cluster_router=options(reader).cluster_router))


@memoised
def _small_mtus(reader: Reader) -> dict[str, int]:
    """Return the MTU of each routed CIDR that has a smaller one than `ovn0`.

    The node must send the ICMP error for a larger packet. OVN's router has no route on which its own could leave.
    """
    encapsulation = reader.get(plan.Encapsulation, "")
    link_mtu = encapsulation.mtu if encapsulation is not None else 0
    router = options(reader).cluster_router
    narrow = (subnet for subnet in _default_vpc_subnets(reader) if _SMALLEST_MTU <= subnet.spec.mtu < link_mtu)
    return {cidr: subnet.spec.mtu for subnet in narrow for cidr in plan.routed_cidrs([subnet], cluster_router=router)}


def _own_eips(reader: Reader) -> tuple[str, ...]:
    """Return the default VPC's EIPs as prefixes. The join switch translates them."""
    return prefixes(message(reader, OWN_EIPS))


def _routes(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    if node is None or port is None:
        return
    destinations = (*reader.query(routed), *_own_eips(reader))
    mtus = reader.query(_small_mtus)
    for route in plan.host_routes(destinations, port, node, local_ips=host_addresses(reader)):
        yield rows.route(
            route.destination,
            gateway=route.gateway,
            source=route.source,
            scope=route.scope,
            protocol=route.protocol,
            metric=route.metric,
            mtu=mtus.get(route.destination, 0) if route.gateway else 0,
        )


def _is_owned(row: ActualRow) -> bool:
    """Claim every route through `ovn0` that has a gateway. Link-scope routes belong to the link's addresses."""
    return row.columns["table"] == rows.MAIN_TABLE and bool(row.columns["gateway"])


FEATURE = Feature(
    name="routes",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    units=(Unit("routes", OPTIONS, _routes),),
    owns={ROUTE: _is_owned},
)

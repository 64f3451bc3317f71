"""Routes over `ovn0`: how this node reaches the pods of the default VPC."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kernel import ROUTE
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node import plan
from ovnbridge.node.compile import rows
from ovnbridge.node.compile.options import OPTIONS, host_addresses, options, this_node


def routed(reader: Reader) -> tuple[str, ...]:
    """CIDRs that are reached over `ovn0` (memoised)."""
    return tuple(plan.routed_cidrs(reader.all(Subnet), cluster_router=options(reader).cluster_router))


def _routes(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    if node is None or port is None:
        return
    for route in plan.host_routes(reader.query(routed), port, node, local_ips=host_addresses(reader)):
        yield rows.route(
            route.destination,
            gateway=route.gateway,
            source=route.source,
            scope=route.scope,
            protocol=route.protocol,
            metric=route.metric,
        )


def _own(row: ActualRow) -> bool:
    """Whoever adds a route over `ovn0` that leads to a gateway is mistaken; link-scope ones belong to addresses."""
    return row.columns["table"] == rows.MAIN_TABLE and bool(row.columns["gateway"])


FEATURE = Feature(
    name="routes",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    units=(Unit("routes", OPTIONS, _routes),),
    owns={ROUTE: _own},
)

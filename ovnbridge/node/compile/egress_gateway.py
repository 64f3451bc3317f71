"""Implements `externalEgressGateway`: pods reach the outside through an external next hop, without SNAT.

An ip rule sends the subnet's packets to a separate route table, whose default route is that next hop. Such packets
reach only the gateway nodes of a centralized subnet, or the pod's own node in a distributed one.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kernel import ROUTE, RULE
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node import plan
from ovnbridge.node.compile import rows
from ovnbridge.node.compile.options import options, this_node
from ovnbridge.node.compile.routes import routed
from ovnbridge.node.compile.subnets import family, ranges_of

_LOCAL_TABLES = (0, 253, 254, 255)


def _gateway(reader: Reader, name: str) -> Iterator[Item]:
    """Compile the policy routing that sends a subnet's egress to its `externalEgressGateway`."""
    subnet = reader.get(Subnet, name)
    if subnet is None or subnet.spec.nat_outgoing or not subnet.spec.external_egress_gateway:
        return
    table = subnet.spec.policy_routing_table_id
    priority = subnet.spec.policy_routing_priority
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    if not priority or table in _LOCAL_TABLES or port is None or not options(reader).primary:
        return
    hops = {family(hop): hop for hop in _addresses(subnet.spec.external_egress_gateway)}
    join = {family(hop): hop for hop in port.gateways}
    for subnet_range in reader.query(ranges_of, name):
        if subnet_range.family not in hops or subnet_range.family not in join:
            continue
        yield rows.rule(subnet_range.cidr, table=table, priority=priority)
        yield rows.route(
            "::/0" if subnet_range.family == "6" else "0.0.0.0/0", table=table, gateway=hops[subnet_range.family]
        )
        # Packets that this node's Service rules have redirected to pods must stay in the cluster.
        for cidr in reader.query(routed):
            if family(cidr) == subnet_range.family:
                yield rows.route(cidr, table=table, gateway=join[subnet_range.family])


def _addresses(text: str) -> Iterator[str]:
    for part in text.split(","):
        try:
            yield str(ipaddress.ip_address(part.strip()))
        except ValueError:
            continue


def _is_owned(row: ActualRow) -> bool:
    return row.columns.get("table") != rows.MAIN_TABLE and bool(row.columns["protocol"] == rows.PROTOCOL)


_SUBNETS: Final = filtered_index(
    "subnets-with-egress-gateways", "Subnet", lambda subnet: subnet.spec.external_egress_gateway
)
FEATURE = Feature(
    name="egress-gateway",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    indexes=(_SUBNETS,),
    units=(Unit("egress-gateway", "Subnet", _gateway, lambda reader: reader.any(_SUBNETS.name, "")),),
    owns={ROUTE: _is_owned, RULE: _is_owned},
)

"""Binds the router port of an underlay subnet to one node at a time (annotation `ovnbridge.io/router-nodes`).

A distributed router port sends frames with one MAC address from every node, and physical switches see that address move
between their ports. With gateway chassis, only the active node uses the address. OVN fails over to the next node.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.rows import gateway_chassis
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.engine.items import Fault, Item, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.model.names import ROUTER_NODES

_MAX_NODES = 16


def rows(reader: Reader, view: SubnetView, port: str) -> Iterator[Item]:
    """Yield the gateway chassis of the router port `port`, and a warning for named nodes that have no chassis."""
    subnet = reader.query(described, view.name)
    text = subnet.metadata.annotation(ROUTER_NODES) if subnet is not None else ""
    if not text:
        return
    field = f"metadata.annotations[{ROUTER_NODES}]"
    names = list(dict.fromkeys(name.strip() for name in text.split(",")))
    if not view.vlan or len(names) > _MAX_NODES:
        message = (
            f"annotation {ROUTER_NODES} needs an underlay subnet and at most {_MAX_NODES} nodes: correct or remove it"
        )
        yield warning("Subnet", view.name, "InvalidRouterNodes", Fault(field, message))
        return
    chassis = {name: reader.query(chassis_of, name) for name in names}
    if missing := [repr(name) for name in names if not chassis[name]]:
        message = f"annotation {ROUTER_NODES} names nodes without a chassis: {', '.join(missing)}; check the names"
        yield warning("Subnet", view.name, "InvalidRouterNodes", Fault(field, message, waits=True))
    yield from gateway_chassis(port, dict.fromkeys(filter(None, chassis.values())))

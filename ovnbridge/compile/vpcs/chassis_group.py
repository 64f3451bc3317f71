"""Chooses the few gateway nodes that can have a VPC's external port.

A node installs the OpenFlow rules of every VPC whose port lists its chassis, also as a standby. If each port listed all
gateway nodes, each node would have the rules of all VPCs.

Each VPC orders all gateway nodes by a hash of its name and theirs (`spread`), and the port lists the beginning of that
order. A new node therefore changes only the groups in which it sorts early, and becomes active for one VPC in N. A
smaller or larger group has the same active node.

With a size of three, the group has:

- the first three nodes. One that is not ready stays, because it may still forward. OVN decides that with BFD.
- the first three ready nodes, so that a VPC gets a new standby for a lost one.
- the node that has the port now, so that no change of the group takes a port from the only node that works.

For the order a, b, c, d, e, the group is a, b, c. While b is not ready, it is a, b, c, d.
"""

from __future__ import annotations

from ovnbridge.compile.nodes.chassis import chassis_of, is_gateway
from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import options_of
from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.compile.vpcs.failover.observed import hosting_chassis
from ovnbridge.engine.reader import Reader, memoised


@memoised
def members(reader: Reader, port: str, order: tuple[str, ...]) -> tuple[str, ...]:
    """Return the chassis of a port, highest priority first. `order` has those of all gateway nodes."""
    size = options_of(reader, GatewayOptions).gateways_per_vpc
    if not size or len(order) <= size:
        return order
    ready = reader.query(_ready_chassis)
    first_ready = [name for name in order if name in ready][:size]
    chosen = {*order[:size], *first_ready, hosting_chassis(reader, port)}
    return tuple(name for name in order if name in chosen)


@memoised
def _ready_chassis(reader: Reader) -> frozenset[str]:
    """Return the chassis of the gateway nodes that are ready."""
    gateways = (name for name in reader.query(node_names) if reader.query(is_gateway, name))
    return frozenset(reader.query(chassis_of, name) for name in gateways if reader.query(node_ready, name))

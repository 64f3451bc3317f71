"""Reads the controller's external gateway annotations of this Node: the bridge for the default VPC, and `ovnext0`."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.external_gateway import BRIDGE, NEXT_HOP, ExternalBridge, from_text
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE
from ovnbridge.node.compile.options import OPTIONS, this_node
from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.node.compile.rows import port
from ovnbridge.node.names import NEXT_HOP_INTERFACE


def requested_uplink(node: Node) -> Uplink | None:
    """Return the provider network that the ConfigMap `ovn-external-gw-config` requests on this node."""
    wanted = from_text(node.metadata.annotation(BRIDGE), ExternalBridge)
    return Uplink(wanted.network, wanted.interface, tuple(sorted({0, wanted.vlan}))) if wanted is not None else None


def _next_hop(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the port for the veth pair that `provider/next_hop.py` creates. Kube-OVN's is an internal port."""
    node = this_node(reader)
    if node is not None and node.metadata.annotation(NEXT_HOP):
        yield from port(NEXT_HOP_INTERFACE, {"iface-id": node.metadata.name}, type="")


FEATURE = Feature(
    name="external-gateway",
    kinds=(Kind(NODE, Node),),
    units=(Unit("next-hop-port", OPTIONS, _next_hop),),
    owns={"Port": lambda row: row.columns["name"] == NEXT_HOP_INTERFACE},
)

"""The node's part of external gateways: the bridge that the controller requests, and the port of `ovnext0`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.external_gateway import BRIDGE, ExternalBridge, from_text
from ovnbridge.model.kube import Node
from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.node.compile.rows import port
from ovnbridge.node.names import NEXT_HOP_INTERFACE

NEXT_HOP_LINK: Final = "NextHopLink"
"""World table: the node's name, by the host end of the veth pair that `provider/next_hop.py` has created."""


def requested_uplink(node: Node) -> Uplink | None:
    """Return the provider network that the ConfigMap `ovn-external-gw-config` requests on this node."""
    wanted = from_text(node.metadata.annotation(BRIDGE), ExternalBridge)
    if wanted is None:
        return None
    return Uplink(wanted.network, wanted.interface, tuple(sorted({0, wanted.vlan})))


def _next_hop(reader: Reader, name: str) -> Iterator[Item]:
    if (node := reader.get(NEXT_HOP_LINK, name)) is not None:
        yield from port(name, {"iface-id": node})


FEATURE = Feature(
    name="external-gateway",
    units=(Unit("next-hop-port", NEXT_HOP_LINK, _next_hop),),
    # This includes Kube-OVN's internal port `ovnext0`.
    owns={"Port": lambda row: row.columns["name"].startswith(NEXT_HOP_INTERFACE)},
)

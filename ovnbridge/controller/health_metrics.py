"""The controller's metrics of nodes and gateways, which alerts read. They are computed at each scrape."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.observe.metrics import Metrics

_Sample = tuple[tuple[str, ...], float]


async def publish_health(metrics: Metrics, reader: Reader) -> None:
    """Replace the samples of nodes and gateways."""
    doc = "A node on which an agent has run, and its chassis"
    await metrics.family("ovnbridge_node_info", doc, ("node_name", "chassis"), list(_nodes(reader)))
    doc = "Whether a NAT gateway or an egress gateway is ready"
    await metrics.family("ovnbridge_gateway_ready", doc, ("kind", "gateway"), list(_gateways(reader)))


def _nodes(reader: Reader) -> Iterator[_Sample]:
    for name in reader.keys("Node"):
        if chassis := chassis_of(reader, name):
            yield (name, chassis), 1


def _gateways(reader: Reader) -> Iterator[_Sample]:
    gateways: list[VpcNatGateway | VpcEgressGateway] = [*reader.all(VpcNatGateway), *reader.all(VpcEgressGateway)]
    for gateway in gateways:
        if not gateway.metadata.deleting:
            yield (type(gateway).__name__, gateway.metadata.key), int(gateway.status.ready)

"""Publishes the traffic between each subnet and the outside through this node.

The elements of the nftables sets `leaving` and `arriving` have counters, which are read on each scrape.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.node.compile.forwarding import ARRIVING, LEAVING
from ovnbridge.node.compile.subnets import FAMILIES, Range, ranges
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.dataplane.nftables import element_of
from ovnbridge.observe.metrics import Metrics

_LABELS: Final = ("hostname", "subnet_name", "cidr", "direction", "protocol")
_DIRECTIONS: Final = {LEAVING: "egress", ARRIVING: "ingress"}
_FAMILIES: Final = {
    "ovn_subnet_gateway_packet_bytes": ("bytes", "Bytes between a subnet and the outside through this node"),
    "ovn_subnet_gateway_packets": ("packets", "Packets between a subnet and the outside through this node"),
}


async def publish(machine: Machine, metrics: Metrics) -> None:
    """Read the counters and publish them as metrics."""
    subnets: Mapping[str, Range] = {subnet_range.cidr: subnet_range for subnet_range in machine.ask(ranges)}
    samples = []
    for way, direction in _DIRECTIONS.items():
        for ending, _ in FAMILIES:
            protocol = f"IPv{ending}"
            for cidr, counter in _counters(await machine.nftables.elements(f"{way}{ending}")):
                if cidr in subnets:
                    key = f"{subnets[cidr].subnet}/{direction}/{protocol}"
                    samples.append(((machine.node_name, key, cidr, direction, protocol), counter))
    for name, (unit, doc) in _FAMILIES.items():
        await metrics.family(
            name, doc, _LABELS, ((labels, counter[unit]) for labels, counter in samples), kind="counter"
        )


def _counters(elements: list[Any]) -> Iterator[tuple[str, Mapping[str, int]]]:
    for element in elements:
        if isinstance(element, dict) and "counter" in element.get("elem", {}):
            yield element_of(element), element["elem"]["counter"]

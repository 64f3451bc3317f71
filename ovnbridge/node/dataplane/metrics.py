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
    names = [f"{way}{ending}" for way in _DIRECTIONS for ending, _ in FAMILIES]
    subnets: Mapping[str, Range] = {found.cidr: found for found in machine.ask(ranges)}
    samples = [
        ((machine.node_name, f"{found.subnet}/{direction}/{protocol}", found.cidr, direction, protocol), counter)
        for name in names
        for cidr, counter in _counters(await machine.nftables.elements(name))
        if (found := subnets.get(cidr)) is not None
        for direction, protocol in [(_DIRECTIONS[name[:-1]], f"IPv{name[-1]}")]
    ]
    for name, (unit, doc) in _FAMILIES.items():
        await metrics.family(
            name, doc, _LABELS, ((labels, counter[unit]) for labels, counter in samples), kind="counter"
        )


def _counters(elements: list[Any]) -> Iterator[tuple[str, Mapping[str, int]]]:
    for element in elements:
        if isinstance(element, dict) and "counter" in element.get("elem", {}):
            yield element_of(element), element["elem"]["counter"]

"""Masquerades the connections that this node redirects to a pod whose replies OVN would send to another node.

With `externalTrafficPolicy: Local` or a `hostPort`, the client keeps its address. The reply of a pod in a centralized
subnet then goes to the subnet's gateway node, which cannot undo this node's DNAT.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import HOST_PORT_PODS
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.subnets import interval_sets, of_default_vpc, ranges_of

_SET: Final = "gateway-elsewhere"
HOST_PORTS: Final = "host-port-pods"
"""The name prefix of the sets of the centralized subnets' pods that have a TCP `hostPort`, on any node."""


def sets(reader: Reader) -> Iterator[Item]:
    """Yield the sets of the centralized subnets whose egress can pass through another node, and `HOST_PORTS`."""
    yield from interval_sets(_SET, reader.query(_cidrs))
    listed = (reader.query(_host_port_pods, name) for name in of_default_vpc(reader))
    yield from interval_sets(HOST_PORTS, (prefix for of_subnet in listed for prefix in of_subnet))


def _host_port_pods(reader: Reader, name: str) -> tuple[str, ...]:
    subnet = reader.get(Subnet, name)
    if subnet is None or not reader.query(ranges_of, name):
        return ()
    return prefixes(subnet.metadata.annotation(HOST_PORT_PODS))


def to_subnets(ending: str, word: str) -> str:
    """Return the match of one IP family for all packets to those subnets."""
    return f"{word} daddr @{_SET}{ending}"


def matches(ending: str, word: str) -> Iterator[str]:
    """Yield the matches of one IP family for redirected connections to those subnets."""
    to_subnet = to_subnets(ending, word)
    yield f"ct status dnat {to_subnet}"
    yield f"ct original {word} daddr != @subnets{ending} {to_subnet}"  # IPVS sets no DNAT status.


def _cidrs(reader: Reader) -> tuple[str, ...]:
    cidrs: list[str] = []
    for name in of_default_vpc(reader):
        if reader.query(_has_gateway_elsewhere, name):
            cidrs += (subnet_range.cidr for subnet_range in reader.query(ranges_of, name))
    return tuple(cidrs)


def _has_gateway_elsewhere(reader: Reader, name: str) -> bool:
    subnet = reader.get(Subnet, name)
    if subnet is None or subnet.spec.gateway_type != "centralized":
        return False
    # With ECMP, no gateway is the active one, and each of the spec's can get a reply.
    gateways = subnet.status.activate_gateway or subnet.spec.gateway_node
    nodes = {gateway.partition(":")[0].strip() for gateway in gateways.split(",")}
    return nodes != {options(reader).node_name}

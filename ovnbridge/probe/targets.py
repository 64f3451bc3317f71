"""Lists the probe targets: nodes and other pingers from the cluster, and ports from flags."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.model.address import host_family
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.numbers import port_in


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """An address to ping, and the node that it is on."""

    address: str
    node: str = ""
    node_ip: str = ""


class Port(msgspec.Struct, frozen=True):
    """A server to probe. `protocol` is `tcp` or `udp`."""

    protocol: str
    address: str
    port: int

    def __str__(self) -> str:
        return f"{self.protocol} {self.address} {self.port}"


PROTOCOLS: Final = ("tcp", "udp")


def read_port(text: str) -> Port:
    """Parse Kube-OVN's notation, such as `tcp-10.0.0.1-80`. Raises ValueError."""
    protocol, _, rest = text.partition("-")
    address, _, number = rest.rpartition("-")
    if protocol not in PROTOCOLS or host_family(address) is None or not port_in(number):
        raise ValueError(f"{text!r} is not PROTOCOL-ADDRESS-PORT, such as tcp-10.0.0.1-80")
    return Port(protocol, address, int(number))


def pods(found: Iterable[Pod], nodes: dict[str, Node], families: frozenset[int]) -> Iterator[Target]:
    """Yield the addresses of pods, in the given address families."""
    for pod in found:
        node = nodes.get(pod.spec.node_name)
        node_ip = next(iter(_internal(node)), "") if node is not None else ""
        for entry in pod.status.pod_ips or ():
            if host_family(entry.ip) in families:
                yield Target(address=entry.ip, node=pod.spec.node_name, node_ip=node_ip)


def nodes(found: Iterable[Node], families: frozenset[int]) -> Iterator[Target]:
    """Yield the internal addresses of nodes, in the given address families."""
    for node in found:
        for address in _internal(node):
            if host_family(address) in families:
                yield Target(address=address, node=node.metadata.name, node_ip=address)


def _internal(node: Node) -> Iterator[str]:
    return (entry.address for entry in node.status.addresses or () if entry.type == "InternalIP")

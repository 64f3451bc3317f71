"""Separates kubelet probes and ovnbridge's own checks from application traffic, with what the node knows. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from ovnbridge.model.address import host_family
from ovnbridge.model.cluster_access import recorded_links
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.traffic import APPLICATION, TCP, Traffic, is_gateway_check, protocol_name
from ovnbridge.model.flows.wire import Holder
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.probes import probed_ports


class Classifier:
    """Implements the classes of `model/flows/traffic.py`. `namespace` is where ovnbridge is installed."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._kubelet: frozenset[str] = frozenset()
        self._kubelet_on_links: frozenset[str] = frozenset()
        self._probed: set[tuple[str, str, int]] = set()
        """The subnet, address and port of each probe."""
        self._pingers: dict[str, tuple[str, ...]] = {}
        """The addresses of this node's pinger, by subnet."""
        self._gateways: dict[str, list[str]] = {}

    def learn_subnet(self, name: str, subnet: Subnet | None) -> None:
        """Take a subnet that has flow records. None forgets it."""
        if subnet is None:
            self._gateways.pop(name, None)
        else:
            self._gateways[name] = subnet.spec.gateway.split(",")

    def learn_links(self, subnet: Subnet) -> None:
        """Take the addresses from which the kubelet probes the pods of custom VPCs. Only the join subnet has them."""
        if links := recorded_links(subnet):
            self._kubelet_on_links = frozenset(link.node for link in links)

    def learn_pods(self, node: Node | None, holders: Iterable[Holder], pods: Mapping[str, Pod]) -> None:
        """Take this node, and its pods with their interfaces. A removed interface keeps its class for late records."""
        self._kubelet = frozenset(_kubelet_addresses(node) if node is not None else ())
        self._probed, self._pingers = set(), {}
        for holder in holders:
            pod = pods.get(f"{holder.namespace}/{holder.pod}")
            if pod is None:
                continue
            ports = probed_ports(pod.spec)
            self._probed.update((holder.subnet, address, port) for address in holder.addresses for port in ports)
            if holder.namespace == self._namespace and pod.metadata.label("app") == "kube-ovn-pinger":
                self._pingers[holder.subnet] = holder.addresses

    def traffic(self, subnet: str, ends: tuple[str, str], protocol: int, port: int, *, allowed: bool) -> Traffic:
        """Classify a record. `port` is its destination port."""
        source, destination = ends
        if not port and is_gateway_check(protocol_name(protocol), *ends, self._gateways.get(subnet, ())):
            return "check"
        if not allowed:  # a policy that drops probes or the pinger is a problem that operators must see
            return APPLICATION
        is_kubelet = source in self._kubelet or source in self._kubelet_on_links
        if is_kubelet and protocol == TCP and (subnet, destination, port) in self._probed:
            return "probe"
        pinger = self._pingers.get(subnet, ())
        return "check" if source in pinger or destination in pinger else APPLICATION


def _kubelet_addresses(node: Node) -> Iterator[str]:
    """Yield the sources of the node's own connections to pods.

    The join address is one only in a family without an InternalIP. Otherwise it is the source of NodePort traffic.
    """
    internal = [entry.address for entry in node.status.addresses or () if entry.type == "InternalIP"]
    yield from internal
    families = {host_family(address) for address in internal}
    join = node.metadata.annotation(annotation("ip_address")).split(",")
    yield from (address for address in join if host_family(address) not in families)

"""Classifies samples by their traffic and by their handshake, as `model/flows/traffic.py` defines them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from ovnbridge.model.address import host_family
from ovnbridge.model.cluster_access import CLUSTER_RECORD, links_in
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.traffic import APPLICATION, TCP, UDP, Handshake, Traffic, is_gateway_check, protocol_name
from ovnbridge.model.flows.wire import Holder
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.probes import probed_ports
from ovnbridge.node.flows.ipfix import Sample

_FIRST_EPHEMERAL: Final = 32768
_FIRST_UNPRIVILEGED: Final = 1024
_REPEAT_SECONDS: Final = 2
"""A SYN is remembered for one to two times this long. Linux repeats it after 1 s."""


class Classifier:
    """Separates probes and ovnbridge's checks from application traffic. `namespace` is where ovnbridge is installed."""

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
        self.learn_facts(subnet.metadata.annotation(CLUSTER_RECORD))

    def learn_facts(self, message: str) -> None:
        """Take the same addresses from the controller's message."""
        if links := links_in(message):
            self._kubelet_on_links = frozenset(link.node for link in links)

    def learn_pods(self, node: Node | None, holders: Iterable[Holder], pods: Mapping[str, Pod]) -> None:
        """Take this node, and its pods with their interfaces. A removed interface keeps its class for late records."""
        self._kubelet = frozenset(_kubelet_addresses(node) if node is not None else ())
        self._probed = set()
        self._pingers = {}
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


class Handshakes:
    """Tells whether a packet opened its connection, and whether it was answered. It takes samples in order of arrival.

    An IPFIX record of Open vSwitch has no TCP flags. It has the exporter's totals of sampled SYN and ACK packets, as
    they were after the record's last packet. The total that grew since an earlier record shows the packet's flag.
    """

    def __init__(self) -> None:
        self._syns = self._acks = 0
        """The totals of the previous record."""
        self._fewest_syns = self._fewest_acks = 0
        """The lowest total of SYNs with the current total of ACKs, and the reverse. Records can come out of order."""
        self._recent: set[tuple[object, ...]] = set()
        self._earlier: set[tuple[object, ...]] = set()
        self._recent_since = 0

    def of(self, sample: Sample) -> Handshake:
        """Classify a sample."""
        if sample.protocol != TCP:
            is_reply = sample.source_port < _FIRST_UNPRIVILEGED and sample.destination_port >= _FIRST_EPHEMERAL
            return "midstream" if sample.protocol == UDP and is_reply else "new"
        if not self._is_syn(sample):
            return "midstream"
        return "unanswered" if self._is_repeated(sample) or sample.packets > 1 else "new"

    def _is_syn(self, sample: Sample) -> bool:
        syns = sample.syns
        acks = sample.acks
        if acks != self._acks or syns < self._fewest_syns:
            self._fewest_syns = syns
        if syns != self._syns or acks < self._fewest_acks:
            self._fewest_acks = acks
        self._syns = syns
        self._acks = acks
        if not acks or syns > self._fewest_syns:
            return True
        if not syns or acks > self._fewest_acks:
            return False
        # Both totals changed. The packet counts as a SYN unless its ports are those of a reply.
        return not sample.source_port < _FIRST_EPHEMERAL <= sample.destination_port

    def _is_repeated(self, sample: Sample) -> bool:
        elapsed = abs(sample.exported - self._recent_since)
        if elapsed >= _REPEAT_SECONDS:
            self._earlier = self._recent if elapsed < 2 * _REPEAT_SECONDS else set()
            self._recent = set()
            self._recent_since = sample.exported
        connection = (sample[:6], sample.domain)  # the rule, addresses, protocol and ports, on one switch
        repeated = connection in self._recent or connection in self._earlier
        self._recent.add(connection)
        return repeated

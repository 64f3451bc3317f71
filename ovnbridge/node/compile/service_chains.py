"""Builds the nftables chains of a Service port, and the maps that lead to them.

Verdict maps lead from an address and port to the chain of a Service port. The cost of a packet is therefore independent
of the number of Services, and an endpoint change rewrites one chain. `service.py` and `access/services.py` each have
one set of these maps, whose names differ by a prefix:

    services4, services6    address . protocol . port → chain, for cluster, external and load balancer IPs
    node-ports4, …          protocol . port → chain, for this node's addresses
    refused4, …             Service ports without endpoints
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.address import contains, family, prefixes
from ovnbridge.model.kube import Service, ServicePort
from ovnbridge.model.service import (
    HEADLESS,
    Backend,
    SlicePort,
    affinity_seconds,
    balancer_addresses,
    chosen,
    cluster_addresses,
    slice_ports,
)
from ovnbridge.model.stops import Reason
from ovnbridge.node import plan
from ovnbridge.node.compile import stops
from ovnbridge.node.compile.access.marks import CLIENT_IN_VPC
from ovnbridge.node.compile.endpoints import approved_slice
from ovnbridge.node.compile.families import PerFamily
from ovnbridge.node.compile.options import options, this_node
from ovnbridge.node.compile.outgoing import PODS_HERE
from ovnbridge.node.compile.rows import PORT, chain, disjoint, element, entry, member, nft_map, nft_set
from ovnbridge.node.compile.subnets import keyword

MASQUERADE: Final = "meta mark set meta mark | 0x4000"
"""Marks a packet for masquerade, so that the reply returns through this node. kube-proxy uses the same mark."""
REJECT: Final = stops.REJECT
PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
LOCAL_SERVICES: Final = PerFamily("local-services")
"""The addresses of Services that may be local, and have no node ports. `service_address.py` fills the set."""


def maps(prefix: str) -> Iterator[Item]:
    """Yield the maps and sets that `PortRules` fills."""
    for number in (4, 6):
        word = keyword(number)
        yield nft_map(f"{prefix}services{number}", f"typeof {word} daddr . {PORT} : verdict;")
        yield nft_map(f"{prefix}node-ports{number}", f"typeof {PORT} : verdict;")
        yield nft_set(f"{prefix}refused{number}", f"typeof {word} daddr . {PORT};")
        yield nft_set(f"{prefix}refused-ports{number}", f"typeof {PORT};")


def lookups(prefix: str) -> Iterator[str]:
    """Yield the rules that lead a new connection to the chain of its Service port."""
    for number in (4, 6):
        yield address_lookup(prefix, number)
        yield node_port_lookup(prefix, number)


def address_lookup(prefix: str, version: int) -> str:
    """Return the rule for a connection to an address of a Service."""
    return f"{keyword(version)} daddr . {PORT} vmap @{prefix}services{version}"


def node_port_lookup(prefix: str, version: int) -> str:
    """Return the rule for a connection to a node port."""
    return f"meta nfproto ipv{version} {_to_this_node(version)} {PORT} vmap @{prefix}node-ports{version}"


def _to_this_node(number: int) -> str:
    """Return the match for packets to this node's addresses. Loopback's and Services' have no node ports."""
    not_loopback = "ip daddr != 127.0.0.0/8" if number == 4 else "ip6 daddr != ::1"
    return f"fib daddr type local {not_loopback} {keyword(number)} daddr != @{LOCAL_SERVICES}{number}"


def rejects(prefix: str) -> Iterator[str]:
    """Yield rules that reject new connections to ports without endpoints. As with kube-proxy, open ones continue."""
    yield "ct state != new return"
    for number in (4, 6):
        word = keyword(number)
        yield from stops.reject(Reason.NO_ENDPOINT, f"{word} daddr . {PORT} @{prefix}refused{number}")
        node_port = f"meta nfproto ipv{number} {PORT} @{prefix}refused-ports{number} {_to_this_node(number)}"
        yield from stops.reject(Reason.NO_ENDPOINT, node_port)


def endpoints(reader: Reader, key: str) -> tuple[list[SlicePort], list[SlicePort]]:
    """Return the ports of a Service's EndpointSlices: with all endpoints, and with those on this node."""
    slices = reader.by("service-slices", key)
    everywhere = [port for name in slices for port in reader.query(_slice_ports, name, "")]
    here = [port for name in slices for port in reader.query(_slice_ports, name, options(reader).node_name)]
    return everywhere, here


@memoised
def _slice_ports(reader: Reader, key: str, node: str) -> tuple[SlicePort, ...]:
    """Return the ports of an EndpointSlice, with only the endpoints on `node` if that is set."""
    endpoint_slice = reader.query(approved_slice, key)
    if endpoint_slice is None or HEADLESS in endpoint_slice.metadata.all_labels():
        return ()
    return slice_ports(endpoint_slice, node)


def admits_this_node(reader: Reader, service: Service, version: int) -> bool:
    """Return whether a LoadBalancer's source ranges admit this node, whose address the egress of its VPCs has."""
    ranges = service.spec.load_balancer_source_ranges
    if not ranges:
        return True
    host = reader.query(internal_ips).get(version)
    return host is not None and any(contains(cidr, host) for cidr in prefixes(",".join(ranges)))


@memoised
def internal_ips(reader: Reader) -> Mapping[int, str]:
    """Return this node's InternalIPs by IP version."""
    node = this_node(reader)
    return plan.internal_ips(node) if node is not None else {}


class PortRules:
    """Builds the rules of one Service port for one IP family."""

    maps = ""
    """The prefix of the maps and sets that lead to these rules."""
    admits_vpcs = False
    """Whether the pods of custom VPCs pass `loadBalancerSourceRanges`, as `admits_this_node` decides."""

    def __init__(self, service: Service, port: ServicePort, number: int) -> None:
        self.service = service
        self._port = port
        self._number = number
        self.word = keyword(number)
        self.protocol = port.protocol.lower()
        meta = service.metadata
        self._name = f"{meta.namespace}.{meta.name}.{port.port}.{self.protocol}.{number}"

    def items(self, everywhere: Iterable[SlicePort], here: Iterable[SlicePort]) -> Iterator[Item]:
        """Yield the port's chains and the map entries that lead to them."""
        spec = self.service.spec
        cluster = self._of_family(cluster_addresses(self.service))
        outer = self._of_family(spec.external_ips or ())
        balancer = self._of_family(balancer_addresses(self.service))
        node_port = self._port.node_port if cluster else 0
        if not (cluster or outer or balancer):
            return
        wanted = (self._number, self._port.name, self._port.protocol)
        backends = chosen(everywhere, *wanted)
        near = chosen(here, *wanted)
        if not backends:
            yield from self._rejects([*cluster, *outer, *balancer], node_port)
            return
        if affinity_seconds(self.service):
            yield from self._clients(backends | near)
        any_backend = f"service.{self._name}"
        inner = f"internal.{self._name}"
        outside = f"external.{self._name}"
        yield chain(any_backend, self.spread(backends))
        if spec.internal_traffic_policy == "Local":
            yield chain(inner, self.spread(near) if near else [stops.drop(Reason.INTERNAL_LOCAL)])
        else:
            inner = any_backend
        yield from self._entries(cluster, inner)
        if outer or balancer or node_port:
            yield chain(outside, self.from_outside(any_backend, near))
        yield from self._entries(outer, outside)
        if node_port:
            port_key = element(self.protocol, node_port)
            yield entry(f"{self.maps}node-ports{self._number}", port_key, f"goto {outside}")
        if balancer and spec.load_balancer_source_ranges:
            guard = f"guard.{self._name}"
            yield chain(guard, self._source_range_rules(spec.load_balancer_source_ranges, outside))
            outside = guard
        yield from self._entries(balancer, outside)

    def to_backend(self, backend: Backend) -> str:
        """Return the statement that sends a new connection to a backend."""
        return f"meta l4proto {self.protocol} dnat {self.word} to {backend}"

    def _of_family(self, addresses: Iterable[str]) -> list[str]:
        return [address for address in dict.fromkeys(addresses) if family(address) == self._number]

    def _rejects(self, addresses: Iterable[str], node_port: int) -> Iterator[Item]:
        for address in addresses:
            yield member(f"{self.maps}refused{self._number}", element(address, self.protocol, self._port.port))
        if node_port:
            yield member(f"{self.maps}refused-ports{self._number}", element(self.protocol, node_port))

    def _entries(self, addresses: Iterable[str], target: str) -> Iterator[Item]:
        for address in addresses:
            value = element(address, self.protocol, self._port.port)
            yield entry(f"{self.maps}services{self._number}", value, f"goto {target}")

    def from_outside(self, any_backend: str, near: set[Backend]) -> Iterator[str]:
        """Yield the rules for external traffic.

        With `externalTrafficPolicy: Local`, remote clients keep their address and reach only local endpoints. The
        policy does not apply to this node's pods and processes. A pod behind a physical gateway counts as a remote
        client: it gets no SNAT, so the reply of another node's endpoint would not return through this node.
        """
        if self.service.spec.external_traffic_policy != "Local":
            yield MASQUERADE
            yield f"goto {any_backend}"
            return
        is_local_pod = f"{self.word} saddr @{PODS_HERE}{self._number}"
        yield f"{is_local_pod} {self.word} saddr @subnets{self._number} goto {any_backend}"
        yield f"fib saddr type local {MASQUERADE} goto {any_backend}"
        yield from self.spread(near)

    def _source_range_rules(self, ranges: Iterable[str], target: str) -> Iterator[str]:
        if self.admits_vpcs:
            yield f"{CLIENT_IN_VPC} goto {target}"
        if of_family := [cidr for cidr in map(str.strip, ranges) if family(cidr) == self._number]:
            yield f"{self.word} saddr {{ {', '.join(disjoint(of_family))} }} goto {target}"
        yield stops.drop(Reason.OUT_OF_RANGE)

    def spread(self, backends: set[Backend]) -> Iterator[str]:
        """Yield rules that choose a backend at random or, with session affinity, the client's previous backend."""
        ordered = sorted(backends)
        if not ordered:
            yield stops.drop(Reason.EXTERNAL_LOCAL)
        elif affinity_seconds(self.service):
            names = [self._clients_of(backend) for backend in ordered]
            yield from (f"{self.word} saddr @{name} goto {name}" for name in names)
            yield from one_of([f"goto {name}" for name in names])
        else:
            yield from one_of([self.to_backend(backend) for backend in ordered])

    def _clients_of(self, backend: Backend) -> str:
        """Return the name of a backend's affinity set, which is also the name of its chain."""
        return f"clients.{self._name}.{backend.address.replace(':', '-')}.{backend.port}"

    def _clients(self, backends: Iterable[Backend]) -> Iterator[Item]:
        """Yield an affinity set and a chain for each backend.

        Separate sets keep affinity when other backends change.
        """
        seconds = affinity_seconds(self.service)
        for backend in backends:
            name = self._clients_of(backend)
            yield nft_set(name, f"typeof {self.word} daddr; flags dynamic,timeout; timeout {seconds}s;")
            yield chain(name, [f"update @{name} {{ {self.word} saddr }}", self.to_backend(backend)])


def one_of(statements: list[str]) -> Iterator[str]:
    """Yield rules that run one of the terminal statements, each with the same probability.

    A map keyed by `numgen` would need only one rule. But nft 1.1.2 and later store its key in a form that crashes the
    host's older nft (1.0.6), whichever table that one lists.
    """
    for index, statement in enumerate(statements):
        left = len(statements) - index
        yield f"numgen random mod {left} 0 {statement}" if left > 1 else statement

"""Implements Services for host processes and external clients when `--kube-proxy-replacement` is set.

Pods use OVN's load balancers (`compile/services/service.py`). Here, verdict maps lead from an address and port to the
chain of a Service port. The cost of a packet is therefore independent of the number of Services, and an endpoint change
rewrites one chain. `outgoing` masquerades the packets that these rules mark.

    services4, services6    address . protocol . port → chain, for cluster, external and load balancer IPs
    node-ports4, …          protocol . port → chain, for this node's addresses
    refused4, …             Service ports without endpoints

`node/dataplane/health_ports.py` answers the health checks of external load balancers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import family
from ovnbridge.model.kernel import HEALTH_PORT
from ovnbridge.model.kube import EndpointSlice, Node, Service, ServiceCIDR, ServicePort
from ovnbridge.model.resource import ENDPOINT_SLICE, NODE, SERVICE, SERVICE_CIDR
from ovnbridge.model.service import (
    HEADLESS,
    OTHER_PROXY,
    Backend,
    SlicePort,
    affinity_seconds,
    balancer_addresses,
    chosen,
    cluster_addresses,
    service_of,
    slice_ports,
)
from ovnbridge.node.compile.node_ports import PORT
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.outgoing import PODS_HERE
from ovnbridge.node.compile.rows import (
    chain,
    disjoint,
    element,
    entry,
    health_port,
    member,
    nft_map,
    nft_set,
)
from ovnbridge.node.compile.vpc_services import is_out_of_reach

_MARK: Final = "meta mark set meta mark | 0x4000"
"""Marks a packet for masquerade, so that the reply returns through this node. kube-proxy uses the same mark."""
_WORDS: Final = ((4, "ip"), (6, "ip6"))
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
_HEALTH_PORT: Final = 10256
"""kube-proxy's health port, where cloud load balancers check whether the node accepts connections."""
_LEAVES: Final = "ToBeDeletedByClusterAutoscaler"
"""The taint of a node that should receive no new connections."""


def _shared(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the maps, and the base chains that the first packet of each connection traverses."""
    for number, word in _WORDS:
        yield nft_map(f"services{number}", f"typeof {word} daddr . {PORT} : verdict;")
        yield nft_map(f"node-ports{number}", f"typeof {PORT} : verdict;")
        yield nft_set(f"refused{number}", f"typeof {word} daddr . {PORT};")
        yield nft_set(f"refused-ports{number}", f"typeof {PORT};")
    cidrs = list(options(reader).service_cidrs)
    for service_cidr in reader.all(ServiceCIDR):
        cidrs += service_cidr.spec.cidrs
    redirect = [*_from_non_pods(cidrs), *_lookup()]
    yield chain("services-incoming", redirect, hook="nat prerouting -105")
    yield chain("services-own", redirect, hook="nat output -105")
    yield chain("services-refused-incoming", _rejects(), hook="filter prerouting -110")
    yield chain("services-refused-own", _rejects(), hook="filter output -110")


def _node(reader: Reader, _: str) -> Iterator[Item]:
    node = this_node(reader)
    if node is not None:
        leaves = node.metadata.deleting or any(taint.key == _LEAVES for taint in node.spec.taints or ())
        yield health_port(_HEALTH_PORT, "", 0 if leaves else 1)


def _from_non_pods(cidrs: Iterable[str]) -> Iterator[str]:
    """Yield rules that masquerade non-pod clients of cluster IPs, so that replies return through this node."""
    for number, word in _WORDS:
        if of_family := [cidr for cidr in cidrs if family(cidr) == number]:
            yield f"{word} daddr {{ {', '.join(disjoint(of_family))} }} {word} saddr != @subnets{number} {_MARK}"


def _lookup() -> Iterator[str]:
    for number, word in _WORDS:
        yield f"{word} daddr . {PORT} vmap @services{number}"
        yield f"meta nfproto ipv{number} {_to_this_node(number)} {PORT} vmap @node-ports{number}"


def _to_this_node(number: int) -> str:
    """Return the match for packets to this node's addresses. NodePorts are not served on loopback addresses."""
    not_loopback = "ip daddr != 127.0.0.0/8" if number == 4 else "ip6 daddr != ::1"
    return f"fib daddr type local {not_loopback}"


def _rejects() -> Iterator[str]:
    """Yield rules that reject new connections to ports without endpoints. As with kube-proxy, open ones continue."""
    yield "ct state != new return"
    reject = "reject with icmpx port-unreachable"
    for number, word in _WORDS:
        yield f"{word} daddr . {PORT} @refused{number} {reject}"
        yield f"meta nfproto ipv{number} {PORT} @refused-ports{number} {_to_this_node(number)} {reject}"


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY) or is_out_of_reach(reader, service):
        return
    slices = reader.by("service-slices", key)
    everywhere = [port for name in slices for port in reader.query(_slice_ports, name, "")]
    here = [port for name in slices for port in reader.query(_slice_ports, name, options(reader).node_name)]
    if check_port := service.spec.health_check_node_port:
        first = next(map(family, cluster_addresses(service)), 0)
        ready = {backend.address for port in here if port.family == first for backend in port.ready}
        yield health_port(check_port, key, len(ready))
    for port in service.spec.ports or ():
        if port.protocol in _PROTOCOLS:
            for number, word in _WORDS:
                yield from _Port(service, port, number, word).items(everywhere, here)


def _slice_ports(reader: Reader, key: str, node: str) -> tuple[SlicePort, ...]:
    """Return the ports of an EndpointSlice, with only the endpoints on `node` if that is set."""
    endpoint_slice = reader.get(EndpointSlice, key)
    if endpoint_slice is None or HEADLESS in endpoint_slice.metadata.all_labels():
        return ()
    return slice_ports(endpoint_slice, node)


class _Port:
    """Builds the rules of one Service port for one IP family."""

    def __init__(self, service: Service, port: ServicePort, number: int, word: str) -> None:
        self._service = service
        self._port = port
        self._number = number
        self._word = word
        self._protocol = port.protocol.lower()
        self._redirect = f"meta l4proto {self._protocol} dnat {word} to"
        meta = service.metadata
        self._name = f"{meta.namespace}.{meta.name}.{port.port}.{self._protocol}.{number}"

    def items(self, everywhere: Iterable[SlicePort], here: Iterable[SlicePort]) -> Iterator[Item]:
        """Yield the port's chains and the map entries that lead to them."""
        spec = self._service.spec
        cluster = self._of_family(cluster_addresses(self._service))
        outer = self._of_family(spec.external_ips or ())
        balancer = self._of_family(balancer_addresses(self._service))
        node_port = self._port.node_port if cluster else 0
        if not (cluster or outer or balancer):
            return
        wanted = (self._number, self._port.name, self._port.protocol)
        backends = chosen(everywhere, *wanted)
        near = chosen(here, *wanted)
        if not backends:
            yield from self._rejects([*cluster, *outer, *balancer], node_port)
            return
        if affinity_seconds(self._service):
            yield from self._clients(backends | near)
        any_backend = f"service.{self._name}"
        inner = f"internal.{self._name}"
        outside = f"external.{self._name}"
        yield chain(any_backend, self._spread(backends))
        if spec.internal_traffic_policy == "Local":
            yield chain(inner, self._spread(near))
        else:
            inner = any_backend
        yield from self._entries(cluster, inner)
        if outer or balancer or node_port:
            yield chain(outside, self._from_outside(any_backend, near))
        yield from self._entries(outer, outside)
        if node_port:
            port_key = element(self._protocol, node_port)
            yield entry(f"node-ports{self._number}", port_key, f"goto {outside}")
        if balancer and spec.load_balancer_source_ranges:
            guard = f"guard.{self._name}"
            yield chain(guard, self._source_range_rules(spec.load_balancer_source_ranges, outside))
            outside = guard
        yield from self._entries(balancer, outside)

    def _of_family(self, addresses: Iterable[str]) -> list[str]:
        return [address for address in dict.fromkeys(addresses) if family(address) == self._number]

    def _rejects(self, addresses: Iterable[str], node_port: int) -> Iterator[Item]:
        for address in addresses:
            yield member(f"refused{self._number}", element(address, self._protocol, self._port.port))
        if node_port:
            yield member(f"refused-ports{self._number}", element(self._protocol, node_port))

    def _entries(self, addresses: Iterable[str], target: str) -> Iterator[Item]:
        for address in addresses:
            value = element(address, self._protocol, self._port.port)
            yield entry(f"services{self._number}", value, f"goto {target}")

    def _from_outside(self, any_backend: str, near: set[Backend]) -> Iterator[str]:
        """Yield the rules for external traffic.

        With `externalTrafficPolicy: Local`, remote clients keep their address and reach only local endpoints. The
        policy does not apply to this node's pods and processes.
        """
        if self._service.spec.external_traffic_policy != "Local":
            yield _MARK
            yield f"goto {any_backend}"
            return
        yield f"{self._word} saddr @{PODS_HERE}{self._number} goto {any_backend}"
        yield f"fib saddr type local {_MARK} goto {any_backend}"
        yield from self._spread(near)

    def _source_range_rules(self, ranges: Iterable[str], target: str) -> Iterator[str]:
        if of_family := [cidr for cidr in map(str.strip, ranges) if family(cidr) == self._number]:
            yield f"{self._word} saddr {{ {', '.join(disjoint(of_family))} }} goto {target}"
        yield "drop"

    def _spread(self, backends: set[Backend]) -> Iterator[str]:
        """Yield rules that choose a backend at random or, with session affinity, the client's previous backend."""
        ordered = sorted(backends)
        if not ordered:
            yield "drop"
        elif affinity_seconds(self._service):
            names = [self._clients_of(backend) for backend in ordered]
            yield from (f"{self._word} saddr @{name} goto {name}" for name in names)
            yield from _one_of([f"goto {name}" for name in names])
        else:
            yield from _one_of([f"{self._redirect} {backend}" for backend in ordered])

    def _clients_of(self, backend: Backend) -> str:
        """Return the name of a backend's affinity set, which is also the name of its chain."""
        return f"clients.{self._name}.{backend.address.replace(':', '-')}.{backend.port}"

    def _clients(self, backends: Iterable[Backend]) -> Iterator[Item]:
        """Yield an affinity set and a chain for each backend.

        Separate sets keep affinity when other backends change.
        """
        seconds = affinity_seconds(self._service)
        for backend in backends:
            name = self._clients_of(backend)
            yield nft_set(name, f"typeof {self._word} daddr; flags dynamic,timeout; timeout {seconds}s;")
            yield chain(name, [f"update @{name} {{ {self._word} saddr }}", f"{self._redirect} {backend}"])


def _one_of(statements: list[str]) -> Iterator[str]:
    """Yield rules that run one of the terminal statements, each with the same probability.

    A map keyed by `numgen` would need only one rule. But nft 1.1.2 and later store its key in a form that crashes the
    host's older nft (1.0.6), whichever table that one lists.
    """
    for index, statement in enumerate(statements):
        left = len(statements) - index
        yield f"numgen random mod {left} 0 {statement}" if left > 1 else statement


FEATURE = Feature(
    name="service",
    kinds=(
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(NODE, Node),
        Kind(SERVICE_CIDR, ServiceCIDR, optional=True),
    ),
    units=(
        Unit("service-rules", OPTIONS, _shared),
        Unit("service-health", OPTIONS, _node),
        Unit("service", "Service", _service),
    ),
    indexes=(Index("service-slices", "EndpointSlice", service_of), GRANTS),
    owns={HEALTH_PORT: lambda row: True},
)

"""Names an endpoint of a VPC's Service on the way from one node to the endpoint's node.

The endpoint's own address would not say which VPC is meant. The cluster IP would, but kube-proxy takes or rejects each
packet that has one. So the packet carries an alias, which both nodes compute from the Service and its EndpointSlices:

- The address derives from the cluster IP, which no tenant can share with another. It is in a range that no network
  routes: 240.0.0.0/4 (RFC 1112) or 100::/64 (RFC 6666).
- The port is a hash of the endpoint, so that it stays when other endpoints come and go.

For example, the endpoint 10.40.0.10:80 of the Service 10.96.40.2 has an alias at 250.96.40.2.

Nodes see a change of a slice at different times, and a client repeats its SYN to the alias of the first one. So the
endpoint's node keeps an alias after the pod has left the Service, for as long as the pod exists.
"""

from __future__ import annotations

import hashlib
from collections.abc import Generator, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from ovnbridge.engine.endpoints import merged_slice
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import MAX_DESTINATIONS, endpoint_nodes
from ovnbridge.model.kube import Service
from ovnbridge.model.served_endpoints import combined, record_of
from ovnbridge.model.service import HEADLESS, Backend, Destination, cluster_addresses, destinations
from ovnbridge.node.compile.access import links, marks, records
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.rows import chain, element, entry
from ovnbridge.node.compile.vpc_services import is_beyond_limit

RANGES: Final = {4: address.network("240.0.0.0/4"), 6: address.network("100::/64")}
_PORTS: Final = range(1024, 30000)
"""Below the node ports, whose UDP connections `dataplane/conntrack.py` recognises by their port alone."""
_NODE_NUMBERS: Final = 1 << 16


class Peer(NamedTuple):
    """Another node: the way to it, and its join addresses as `v4,v6`."""

    way: Way
    addresses: str

    def gateway(self, version: int) -> str:
        """Return the join address of one family, or ""."""
        return address.split(self.addresses)[version == 6]

    def routing(self, version: int) -> Iterator[Item]:
        """Yield the way's rows for one family, or none if the node has no such address."""
        if gateway := self.gateway(version):
            yield from self.way.marking()
            yield from self.way.routing(version, gateway)


@memoised
def of_service(reader: Reader, key: str) -> Mapping[Destination, Backend]:
    """Return the alias of each port of each endpoint of a Service, ready or not."""
    service = reader.get(Service, key)
    if service is None:
        return {}
    slices = filter(None, (merged_slice(reader, name) for name in reader.by("service-slices", key)))
    served = (found for found in slices if HEADLESS not in found.metadata.all_labels())
    return _assigned(service, sorted(set(destinations(served, endpoint_nodes(service)))))


def of_former_endpoints(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the aliases of this node's pods that have left a Service. Another node may still send to them."""
    service = reader.get(Service, key)
    if service is None or not (record := record_of(service)).addresses:
        return
    listed = reader.query(of_service, key)
    unlisted = set(record.addresses) - {endpoint.address for endpoint in listed}
    if not unlisted or is_beyond_limit(reader, service):
        return
    namespace = service.metadata.namespace
    local = sorted(reader.query(records.attachments_in, namespace))
    vpcs = {host: vpc for vpc, host in local if vpc and host in unlisted}
    node = options(reader).node_name
    ports = combined(service, vpcs, record.ports)
    former = {Destination(one.address, one.protocol.lower(), one.port, node) for one in ports}
    for endpoint, alias in _assigned(service, [*listed, *sorted(former)]).items():
        if endpoint in former:
            yield from lead_to(reader, namespace, vpcs[endpoint.address], endpoint, alias)


def _assigned(service: Service, endpoints: Sequence[Destination]) -> dict[Destination, Backend]:
    """Return an alias for each endpoint. If two on one node have the same hash, the later one gets the next port."""
    hosts = {address.family(host): alias_address(host) for host in cluster_addresses(service)}
    aliases = {}
    taken: set[tuple[str, str, Backend]] = set()
    for endpoint in endpoints[:MAX_DESTINATIONS]:
        host = hosts.get(address.family(endpoint.address))
        if host is None:
            continue
        first = _hash(str(endpoint))
        candidates = (Backend(host, _PORTS[(first + step) % len(_PORTS)]) for step in range(len(_PORTS)))
        if free := next((one for one in candidates if (endpoint.node, endpoint.protocol, one) not in taken), None):
            taken.add((endpoint.node, endpoint.protocol, free))
            aliases[endpoint] = free
    return aliases


def alias_address(cluster_ip: str) -> str:
    """Return the alias for a cluster IP, or for another address that is unique in the cluster."""
    number = address.number_of(cluster_ip)
    if address.family(cluster_ip) == 4:
        return address.text_of(int(RANGES[4].network_address) | number, 4)
    return address.text_of(int(RANGES[6].network_address) | _hash(str(number)), 6)


def alias_range(service_cidr: str) -> str:
    """Return the aliases for a Service CIDR. Globalnet and some clouds use other parts of 240.0.0.0/4."""
    network = address.network(service_cidr)
    if network.version == 6:
        return str(RANGES[6])
    return f"{alias_address(str(network.network_address))}/{max(network.prefixlen, RANGES[4].prefixlen)}"


def lead_to(
    reader: Reader, namespace: str, vpc: str, endpoint: Destination, alias: Backend
) -> Generator[Item, None, str]:
    """Yield the alias of an endpoint on this node. Return the statement that reaches it, or ""."""
    family = family_of(endpoint.address)
    if endpoint.node != options(reader).node_name:
        other = reader.query(peer, endpoint.node)
        if other is None or not other.gateway(family.version):
            return ""
        return other.way.translation(endpoint.protocol, family.word, alias)
    way = reader.query(links.way_into, vpc)
    if way is None or (vpc, endpoint.address) not in reader.query(records.attachments_in, namespace):
        return ""
    statement = way.translation(endpoint.protocol, family.word, Backend(endpoint.address, endpoint.port))
    name = f"alias.{alias.address.replace(':', '-')}.{endpoint.protocol}.{alias.port}"
    yield chain(name, [statement])
    yield entry(marks.ALIASES.name(family), element(alias.address, endpoint.protocol, alias.port), f"goto {name}")
    return statement


def _hash(text: str) -> int:
    return int.from_bytes(hashlib.blake2s(text.encode(), digest_size=8).digest(), "big")


def ways_to_peers(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the route to every other node. An open connection needs it after its endpoint has left the Service."""
    for name, other in reader.query(_peers).items():
        if name != options(reader).node_name:
            yield from reader.query(_way_to, other)


@memoised
def _way_to(_reader: Reader, other: Peer) -> tuple[Item, ...]:
    return (*other.routing(4), *other.routing(6))


@memoised
def peer(reader: Reader, node: str) -> Peer | None:
    """Return another node, or None while it has no join address."""
    return reader.query(_peers).get(node)


@memoised
def _peers(reader: Reader) -> Mapping[str, Peer]:
    """Number the nodes by the last bits of their join addresses, which stay while a node exists."""
    record = reader.query(records.all_facts)
    if record is None:
        return {}
    first_addresses = {}
    for name, addresses in record.nodes.items():
        if first := next(filter(None, address.split(addresses)), ""):
            first_addresses[name] = address.number_of(first)
    peers: dict[str, Peer] = {}
    taken: set[int] = set()
    for name in sorted(first_addresses, key=first_addresses.__getitem__):
        number = first_addresses[name] % _NODE_NUMBERS
        while number in taken:  # Only a join subnet of more than 65,536 addresses has such nodes.
            number = (number + 1) % _NODE_NUMBERS
        taken.add(number)
        peers[name] = Peer(Way(marks.NODE, number), record.nodes[name])
    return peers

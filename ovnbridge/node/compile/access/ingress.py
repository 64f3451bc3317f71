"""Applies a server's ingress policies to this node's pods of other VPCs (`compile/access/client_policies`).

**The problem.** An ACL at a client's port drops what the server's policies deny. But OVN has that ACL only for a client
with a grant, and this node sees a grant earlier or later than OVN does. In between, nothing would check the client.

**The invariant.** The unit that admits a client also evaluates the server's rules for it. The controller publishes
those rules whoever has a grant. A port that the controller has not listed takes no new connection.

**Example.** An administrator denies `blog`, and the Service's owner then grants it while the controller is down. One
nftables transaction adds the pods of `blog` to the granted clients and to the denied ones.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.engine.ingress import NAME_LABEL, SERVICE_INGRESS, Sender, ServiceIngress, Tiers, service_ingress_in
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import EXPORTED_TO
from ovnbridge.model.kube import Service
from ovnbridge.model.service import cluster_addresses, port_text
from ovnbridge.model.stops import Reason
from ovnbridge.node import plan
from ovnbridge.node.compile import stops
from ovnbridge.node.compile.access import marks, records
from ovnbridge.node.compile.access.records import Client
from ovnbridge.node.compile.families import BOTH, PerFamily
from ovnbridge.node.compile.options import message, this_node
from ovnbridge.node.compile.rows import chain, element, entry, member, nft_set
from ovnbridge.node.compile.service_chains import PROTOCOLS

UNKNOWN_PORT: Final = "access-unknown-port"
"""The chain that rejects a connection to a port that the controller has not listed."""


class Servers(NamedTuple):
    """The rules of the servers behind one port of a Service, and a name for them."""

    rules: tuple[Tiers, ...] = ()
    name: str = ""


@memoised
def _published(reader: Reader) -> ServiceIngress:
    return service_ingress_in(message(reader, SERVICE_INGRESS))


@memoised
def servers_by_port(reader: Reader, key: str) -> Mapping[str, Servers] | None:
    """Return the servers behind each listed port, by `port_text`. None means that no rule applies."""
    published = reader.query(_published)
    if key not in published.services:
        return {} if published.is_complete else None
    return {
        port: Servers(tuple(published.rules[name] for name in names), ",".join(names))
        for port, names in published.services[key].items()
    }


def is_restricted(reader: Reader, service: Service) -> bool:
    """Return whether a port of a Service has rules, or is not listed."""
    by_port = reader.query(servers_by_port, service.metadata.key)
    ports = (port_text(port.protocol, port.port) for port in service.spec.ports or ())
    return by_port is not None and any(by_port.get(port) != Servers() for port in ports)


@memoised
def servers_by_port_name(reader: Reader, key: str) -> Mapping[str, Servers]:
    """Return the servers behind each listed port, by its name."""
    service = reader.get(Service, key)
    by_port = reader.query(servers_by_port, key) or {}
    ports = (service.spec.ports or ()) if service is not None else ()
    return {port.name: by_port.get(port_text(port.protocol, port.port), Servers()) for port in ports}


def denied(reader: Reader, servers: Servers, clients: Collection[Client]) -> set[Client]:
    """Return the clients that any of the servers denies. A server in a client's own VPC judges the client itself."""
    return {
        client
        for client in (clients if servers.rules else ())
        if not all(
            rules.admit(_sender(reader, client, rules.vpc)) for rules in servers.rules if rules.vpc != client.vpc
        )
    }


def _sender(reader: Reader, client: Client, server_vpc: str) -> Sender:
    sources = reader.query(_sources, bool(server_vpc))
    source = next((host for host in sources if address.family(host) == address.family(client.address)), "")
    return Sender(client.namespace, reader.query(_namespace_labels, client.namespace), dict(client.labels), source)


@memoised
def _namespace_labels(reader: Reader, name: str) -> Mapping[str, str]:
    return {**reader.query(_published).labels.get(name, {}), NAME_LABEL: name}


@memoised
def _sources(reader: Reader, is_in_vpc: bool) -> tuple[str, ...]:
    """Return the addresses that a server sees in place of a client."""
    if is_in_vpc:
        return tuple(link.forwarded for link in reader.query(records.link_families))
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    return tuple(text.partition("/")[0] for text in port.addresses) if port is not None else ()


def close_cluster_ips(reader: Reader, service: Service, clients: Collection[Client]) -> Iterator[Item]:
    """Yield the rows that stop the new connections of denied clients, and those to ports that are not listed."""
    by_port = reader.query(servers_by_port, service.metadata.key)
    if by_port is None or not (clients or service.metadata.annotation(EXPORTED_TO)):
        return
    verdicts = {}
    for servers in set(by_port.values()):
        if stopped := denied(reader, servers, clients):
            # Services with equal rules share the chain, because they deny the same pods.
            name = f"denied.{hashlib.blake2s(servers.name.encode(), digest_size=12).hexdigest()}"
            verdicts[servers] = f"jump {name}"
            yield from _dropping(name, stopped)
    for port in service.spec.ports or ():
        behind = by_port.get(port_text(port.protocol, port.port))
        verdict = f"goto {UNKNOWN_PORT}" if behind is None else verdicts.get(behind)
        if verdict and port.protocol in PROTOCOLS:
            for host in cluster_addresses(service):
                yield entry(marks.RESTRICTED.holding(host), element(host, port.protocol.lower(), port.port), verdict)


def _dropping(name: str, clients: Collection[Client]) -> Iterator[Item]:
    pods = PerFamily(f"{name}.pods")
    yield from (nft_set(pods.name(family), f"typeof ct zone . {family.saddr};") for family in BOTH)
    yield from (member(pods.holding(client.address), element(client.zone, client.address)) for client in clients)
    yield chain(name, (stops.drop(Reason.POLICY, f"ct zone . {family.saddr} {pods.of(family)}") for family in BOTH))

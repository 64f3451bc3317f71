"""Admits a platform to the pods and cluster IPs of the networks that it serves (`compile/access/platform.py`).

`filters` looks the dialled address of each packet up in `PLATFORM_TARGETS`. Its entry leads to the chain of the
network's class, which knows the clients. So a connection ends when its server or its client leaves the grant.

The client keeps its address, also when its node hands a connection to a cluster IP over. The endpoint's node then
returns the replies to that node, which undoes its DNAT.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.access_messages import PLATFORMS, PlatformClients, Platforms, platforms_in
from ovnbridge.model.grants import NETWORK_ADMIN
from ovnbridge.model.kube import Pod, Service
from ovnbridge.model.probes import probed_hosts
from ovnbridge.model.service import cluster_addresses
from ovnbridge.node import plan
from ovnbridge.node.compile.access import aliases, links, marks, records, sets
from ovnbridge.node.compile.families import BOTH, PerFamily, family_of
from ovnbridge.node.compile.options import message, options, this_node
from ovnbridge.node.compile.rows import PROTOCOL_STATIC, chain, disjoint, element, entry, member, nft_set, route
from ovnbridge.node.compile.vpc_services import access_vpc

_ADMIT: Final = f"ct mark set ct mark | {marks.OF_PLATFORM:#x} accept"


@memoised
def _platforms(reader: Reader) -> Platforms:
    return platforms_in(message(reader, PLATFORMS)) if records.is_in_use(reader) else Platforms()


@memoised
def is_in_use(reader: Reader) -> bool:
    """Return whether any class has a platform."""
    return bool(reader.query(_platforms).classes)


@memoised
def _is_published(reader: Reader, class_name: str) -> bool:
    return class_name in reader.query(_platforms).classes


def _for_services(class_name: str) -> str:
    """Return the name of the chain and the sets of a class's pods. Nodes reach every cluster IP without a grant."""
    return f"platform.{hashlib.blake2s(class_name.encode(), digest_size=6).hexdigest()}"


def _for_pods(class_name: str) -> str:
    return f"{_for_services(class_name)}.with-nodes"


def clients(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the chains of all classes, and this node's own routes to their networks."""
    platforms = reader.query(_platforms)
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    joins = port.addresses if port is not None else ()
    for class_name, granted in platforms.classes.items():
        yield from _chains(class_name, granted, joins)
        yield from _ways_back(reader, granted)
    yield from (member(sets.PLATFORM_RANGES.holding(cidr), cidr) for cidr in disjoint(platforms.ranges))
    if port is not None and _admits_nodes(platforms):
        gateways = {family_of(gateway): gateway for gateway in port.gateways}
        sources = {family_of(join): join.partition("/")[0] for join in joins}
        for cidr in platforms.ranges:
            if (family := family_of(cidr)) in gateways.keys() & sources.keys():
                yield route(cidr, gateway=gateways[family], source=sources[family], protocol=PROTOCOL_STATIC)


def _admits_nodes(platforms: Platforms) -> bool:
    return any(granted.nodes for granted in platforms.classes.values())


def _chains(class_name: str, granted: PlatformClients, joins: tuple[str, ...]) -> Iterator[Item]:
    pods = PerFamily(f"{_for_services(class_name)}.pods")
    yield from (nft_set(pods.name(family), f"typeof {family.saddr};") for family in BOTH)
    yield from (member(pods.holding(host), element(host)) for host in granted.pods)
    of_pods = [f"{family.client} {pods.of(family)} {_ADMIT}" for family in BOTH]
    of_nodes = []
    granted_joins = joins if granted.nodes else ()
    for join in granted_joins:
        family = family_of(join)
        of_nodes.append(f"{family.client} {address.normalise(join)} {_ADMIT}")
        # A process of this node that has bound its socket, and an API server that routes through this node.
        of_nodes += (f"{family.client} {hosts.of(family)} {_ADMIT}" for hosts in (sets.THIS_NODE, sets.API_SERVERS))
    yield chain(_for_services(class_name), of_pods)
    yield chain(_for_pods(class_name), [*of_pods, *of_nodes])


def _ways_back(reader: Reader, granted: PlatformClients) -> Iterator[Item]:
    for host, node in granted.pods.items():
        peer = reader.query(aliases.peer, node) if node != options(reader).node_name else None
        if peer is not None and peer.gateway(family_of(host).version):
            yield entry(marks.PLATFORM_NODES.holding(host), element(host), f"goto {peer.way.chain}")


def _class_at(reader: Reader, vpc: str, host: str) -> str | None:
    """Return the class whose platform reaches an address of a VPC, or "". None means that the VPC lacks the address."""
    for subnet in reader.query(records.vpc_records, vpc):
        if any(address.contains(cidr, host) for cidr in subnet.cidrs):
            return subnet.platform if reader.query(_is_published, subnet.platform) else ""
    return None


def pod(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the entries that lead to a local pod."""
    for vpc, host, _ in reader.query(records.attachments, key):
        way = reader.query(links.way_into, vpc)
        if way is not None and (class_name := _class_at(reader, vpc, host)):
            entering = way.entering()
            yield entering
            yield entry(marks.PLATFORM_TARGETS.holding(host), element(host), f"jump {_for_pods(class_name)}")
            yield entry(marks.PLATFORM_PODS.holding(host), element(host), f"goto {entering.key}")


def service(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the entries of a Service, if one platform reaches all its endpoints in custom VPCs."""
    found = reader.get(Service, key)
    vpc = access_vpc(reader, found) if found is not None else ""
    if found is None or not vpc:
        return
    vpcs = {vpc, *records.moving_between(reader, found.metadata.namespace)}
    endpoints = reader.query(aliases.of_service, key)
    classes = {_class_at(reader, name, endpoint.address) for endpoint in endpoints for name in vpcs} - {None}
    if not classes:  # Only open connections are left.
        platforms = (subnet.platform for subnet in reader.query(records.vpc_records, vpc))
        classes = {name for name in platforms if reader.query(_is_published, name)}
    if len(classes) != 1 or not (class_name := classes.pop()):
        return
    hosts = list(cluster_addresses(found))
    if any(reader.query(links.way_into, name) for name in vpcs):
        hosts += [aliases.alias_address(host) for host in hosts]
    for host in hosts:
        yield entry(marks.PLATFORM_TARGETS.holding(host), element(host), f"jump {_for_services(class_name)}")


def start_problem(reader: Reader, key: str) -> str:
    """Return an error if a pod would make the kubelet connect to a network that only the platform reaches, or ""."""
    found = reader.get(Pod, key)
    platforms = reader.query(_platforms)
    facts = reader.query(records.facts)
    if found is None or facts is None or not _admits_nodes(platforms):
        return ""
    if reader.query(published_grants, found.metadata.namespace).unrestricted:
        return ""
    closed = (*platforms.ranges, *facts.service_cidrs, "::ffff:0:0/96")
    for host in probed_hosts(found.spec):
        if not address.host_family(host) or any(address.contains(cidr, host) for cidr in closed):
            return (
                f"the host {host!r} of a probe or hook may lead the kubelet into a tenant network:"
                f" remove it, or ask an administrator for the label {NETWORK_ADMIN}=true on the Namespace"
            )
    return ""

"""Admits a Service's clients to the endpoints that they dial themselves (`compile/workloads/open_endpoints.py`).

Several Services may have one endpoint. So the endpoints that are in the same Services, with the same ingress rules,
share a chain and its sets of clients, which those Services fill. A node has rows only for the endpoints that it has, or
whose clients it has.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.access_messages import FORMER, OPEN_ENDPOINTS, OpenEndpoint, endpoints_in
from ovnbridge.model.service import Backend, Destination
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import stops
from ovnbridge.node.compile.access import aliases, ingress, marks
from ovnbridge.node.compile.access.records import Client
from ovnbridge.node.compile.families import BOTH, PerFamily
from ovnbridge.node.compile.options import message, options
from ovnbridge.node.compile.rows import chain, element, entry, member, nft_set

_ADMIT: Final = f"ct mark set ct mark | {marks.TO_ENDPOINT:#x} accept"


@memoised
def _published(reader: Reader) -> Mapping[str, tuple[OpenEndpoint, ...]]:
    return endpoints_in(message(reader, OPEN_ENDPOINTS))


@memoised
def is_published(reader: Reader, key: str) -> bool:
    """Return whether a grant of a Service opens any endpoint."""
    return not reader.query(_published).keys().isdisjoint((key, key + FORMER))


@memoised
def _groups(reader: Reader) -> Mapping[tuple[str, bool], str]:
    """Return the name of each endpoint's chain, by its element and whether it is a former one."""
    keys: dict[tuple[str, bool], set[str]] = {}
    for key, endpoints in reader.query(_published).items():
        for endpoint in endpoints:
            rules = _servers(reader, key.removesuffix(FORMER), endpoint).name
            keys.setdefault((_element(endpoint), key.endswith(FORMER)), set()).add(key + rules)
    return {target: _group_name(of_target) for target, of_target in keys.items()}


def _servers(reader: Reader, key: str, endpoint: OpenEndpoint) -> ingress.Servers:
    return reader.query(ingress.servers_by_port_name, key).get(endpoint.port_name, ingress.Servers())


def _group_name(keys: set[str]) -> str:
    return f"endpoints.{hashlib.blake2s(','.join(sorted(keys)).encode(), digest_size=8).hexdigest()}"


@memoised
def _groups_of(reader: Reader, key: str) -> Mapping[OpenEndpoint, str]:
    """Return the endpoints of one key of the message, with their chains."""
    endpoints = reader.query(_published).get(key, ())
    return {endpoint: reader.query(_groups)[_element(endpoint), key.endswith(FORMER)] for endpoint in endpoints}


def _element(endpoint: OpenEndpoint) -> str:
    return element(endpoint.address, endpoint.protocol.lower(), endpoint.port)


def admit(reader: Reader, key: str, zones: Collection[int], pods: Collection[Client]) -> Iterator[Item]:
    """Open a Service's endpoints to all pods of some conntrack zones, and to single pods that no policy denies."""
    has_clients = bool(zones or pods) and reader.query(ingress.servers_by_port, key) != {}
    reached = []
    for endpoint, group in reader.query(_groups_of, key).items():
        is_needed = has_clients or endpoint.node == options(reader).node_name
        if is_needed:
            yield from _lead_to(reader, key.partition("/")[0], endpoint)
            reached.append((marks.ENDPOINTS, endpoint, group))
    if not has_clients:
        return
    reached += ((marks.FORMER_ENDPOINTS, *former) for former in reader.query(_groups_of, key + FORMER).items())
    for targets, endpoint, group in reached:
        yield entry(targets.holding(endpoint.address), _element(endpoint), f"jump {group}")
    for group, servers in {(group, _servers(reader, key, endpoint)) for _, endpoint, group in reached}:
        yield from _clients(group, zones, set(pods) - ingress.denied(reader, servers, pods))


def _lead_to(reader: Reader, namespace: str, endpoint: OpenEndpoint) -> Iterator[Item]:
    """Yield the DNAT for new connections to a pod of a custom VPC.

    A machine may have left this node before the controller says so. Only its open connections go on then.
    """
    if not endpoint.vpc:
        return
    protocol = endpoint.protocol.lower()
    statement = yield from aliases.lead_to(reader, namespace, *_with_alias(endpoint))
    name = f"endpoint.{endpoint.address.replace(':', '-')}.{protocol}.{endpoint.port}.dnat"
    yield chain(name, [statement or stops.drop(Reason.NO_ENDPOINT)])
    yield entry(marks.ENDPOINTS_IN_VPCS.holding(endpoint.address), _element(endpoint), f"goto {name}")


def aliased(reader: Reader, key: str) -> list[tuple[str, Destination, Backend]]:
    """Return the VPC and the alias of each open endpoint that a Service has in a custom VPC."""
    return [_with_alias(endpoint) for endpoint in reader.query(_groups_of, key) if endpoint.vpc]


def _with_alias(endpoint: OpenEndpoint) -> tuple[str, Destination, Backend]:
    destination = Destination(endpoint.address, endpoint.protocol.lower(), endpoint.port, endpoint.node)
    return endpoint.vpc, destination, Backend(aliases.alias_address(endpoint.address), endpoint.port)


def _clients(group: str, zones: Collection[int], pods: Collection[Client]) -> Iterator[Item]:
    single = PerFamily(f"{group}.pods")
    yield nft_set(f"{group}.zones", "typeof ct zone;")
    yield from (nft_set(single.name(family), f"typeof ct zone . {family.saddr};") for family in BOTH)
    yield from (member(f"{group}.zones", element(zone)) for zone in zones)
    yield from (member(single.holding(pod.address), element(pod.zone, pod.address)) for pod in pods)
    of_pods = (f"ct zone . {family.saddr} {single.of(family)} {_ADMIT}" for family in BOTH)
    yield chain(group, [f"ct zone @{group}.zones {_ADMIT}", *of_pods])

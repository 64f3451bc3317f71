"""Admits a Service's clients to the endpoints that they dial themselves (`compile/workloads/open_endpoints.py`).

Each endpoint has a chain and its sets of clients. Several Services may have one endpoint, and then fill the same sets.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model.access_messages import OPEN_ENDPOINTS, OpenEndpoint, endpoints_in
from ovnbridge.model.service import Backend, Destination
from ovnbridge.node.compile.access import aliases, marks
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.options import message
from ovnbridge.node.compile.rows import chain, element, entry, member, nft_set

_ADMIT: Final = f"ct mark set ct mark | {marks.TO_ENDPOINT:#x} accept"


def _published(reader: Reader) -> Mapping[str, tuple[OpenEndpoint, ...]]:
    """Memoised query."""
    return endpoints_in(message(reader, OPEN_ENDPOINTS))


def of_service(reader: Reader, key: str) -> tuple[OpenEndpoint, ...]:
    """Return the endpoints that a grant of a Service opens. Memoised query."""
    return reader.query(_published).get(key, ())


def admit(
    reader: Reader, namespace: str, endpoint: OpenEndpoint, zones: Collection[int], pods: Collection[tuple[int, str]]
) -> Iterator[Item]:
    """Open an endpoint to all pods of some conntrack zones, and to single pods."""
    family = family_of(endpoint.address)
    protocol = endpoint.protocol.lower()
    key = element(endpoint.address, protocol, endpoint.port)
    name = f"endpoint.{endpoint.address.replace(':', '-')}.{protocol}.{endpoint.port}"
    if endpoint.vpc:
        destination = Destination(endpoint.address, protocol, endpoint.port, endpoint.node)
        alias = Backend(aliases.alias_address(endpoint.address), endpoint.port)
        statement = yield from aliases.lead_to(reader, namespace, endpoint.vpc, destination, alias)
        if not statement:
            return
        yield chain(f"{name}.dnat", [statement])
        yield entry(marks.ENDPOINTS_IN_VPCS.name(family), key, f"goto {name}.dnat")
    yield nft_set(f"{name}.zones", "typeof ct zone;")
    yield nft_set(f"{name}.pods", f"typeof ct zone . {family.saddr};")
    yield from (member(f"{name}.zones", element(zone)) for zone in zones)
    yield from (member(f"{name}.pods", element(zone, host)) for zone, host in pods if family_of(host) == family)
    yield chain(name, [f"ct zone @{name}.zones {_ADMIT}", f"ct zone . {family.saddr} @{name}.pods {_ADMIT}"])
    yield entry(marks.ENDPOINTS.name(family), key, f"jump {name}")

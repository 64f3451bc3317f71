"""Serves a Service in place of kube-proxy while that would get it wrong. These rules run before kube-proxy's.

kube-proxy would serve an endpoint that the controller has not approved (`endpoints.py`). Of the two entries of a
migrating machine, it takes that of its own node, even if only the other is ready (`engine/endpoints.py`). And
the portmap plug-in could take a Service's connections for a tenant's host port (`own_ports.py`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine import endpoints
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import shortest
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.model.service import OTHER_PROXY, cluster_addresses
from ovnbridge.node.compile import guards, own_ports, service_chains
from ovnbridge.node.compile.endpoints import approved_slice, has_custom_vpc, is_out_of_reach, needs_approvals
from ovnbridge.node.compile.options import OPTIONS
from ovnbridge.node.compile.rows import chain, member, nft_set
from ovnbridge.node.compile.service_chains import MASQUERADE, PROTOCOLS, PortRules
from ovnbridge.node.compile.subnets import FAMILIES, family

RECENTLY_REPEATED: Final = "RecentlyRepeated"
"""World table: the Services that list an address twice, or have just done so (`node/repeated_endpoints.py`)."""
_MAPS: Final = "unapproved-"
_CLUSTER_IPS: Final = f"{_MAPS}cluster-ips"


class _PortRules(PortRules):
    maps = _MAPS


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    yield from service_chains.maps(_MAPS)
    redirect = []
    for ending, word in FAMILIES:
        # kube-proxy's rules, which masquerade such clients of a cluster IP, do not see the packet.
        yield nft_set(f"{_CLUSTER_IPS}{ending}", f"typeof {word} daddr;")
        redirect.append(f"{word} daddr @{_CLUSTER_IPS}{ending} {word} saddr != @subnets{ending} {MASQUERADE}")
    redirect += service_chains.lookups(_MAPS)
    for name, hook in (("incoming", "prerouting"), ("own", "output")):
        refusing = chain(f"{_MAPS}refused-{name}", service_chains.rejects(_MAPS), hook=f"filter {hook} -110")
        translating = chain(f"{_MAPS}{name}", redirect, hook=f"nat {hook} -105")
        yield from (guards.guarding(row, *guards.proxied(reader)) for row in (refusing, translating))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    slices = reader.by("service-slices", key)
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY):
        return
    is_stored = all(reader.query(approved_slice, name) == reader.get(EndpointSlice, name) for name in slices)
    is_left_to_proxy = is_stored and not reader.get(RECENTLY_REPEATED, key)
    if (is_left_to_proxy and not own_ports.hides_from_kube_proxy(reader, service)) or is_out_of_reach(reader, service):
        return
    for host in cluster_addresses(service):
        yield member(f"{_CLUSTER_IPS}{family(host)}", shortest(host))
    everywhere, here = service_chains.endpoints(reader, key)
    for port in service.spec.ports or ():
        if port.protocol in PROTOCOLS:
            for version in (4, 6):
                rules = _PortRules(service, port, version)
                rules.admits_vpcs = service_chains.admits_this_node(reader, service, version)
                yield from rules.items(everywhere, here)


def repeating_services(reader: Reader) -> frozenset[str]:
    """Return the Services that list an address twice. Memoised query."""
    candidates = reader.query(endpoints.services_that_may_repeat)
    return frozenset(key for key in candidates if reader.query(endpoints.repeated_entries, key))


def _is_needed(reader: Reader) -> bool:
    return needs_approvals(reader) or endpoints.any_may_repeat(reader) or has_custom_vpc(reader)


FEATURE: Final = Feature(
    name="unapproved-services",
    units=(
        Unit("unapproved-service-rules", OPTIONS, _rules, _is_needed),
        Unit("unapproved-service", "Service", _service, _is_needed),
    ),
    indexes=(endpoints.INDEX,),
    tables=(RECENTLY_REPEATED,),
)

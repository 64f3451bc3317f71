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
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import shortest
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.service import OTHER_PROXY, chosen, cluster_addresses, port_text
from ovnbridge.node.compile import guards, own_ports, service_chains
from ovnbridge.node.compile.access.marks import FROM_LINK
from ovnbridge.node.compile.endpoints import approved_slice, has_custom_vpc, is_out_of_reach, needs_approvals
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.host_port_rights import own_addresses
from ovnbridge.node.compile.options import OPTIONS
from ovnbridge.node.compile.rows import PORT, chain, element, member, nft_set
from ovnbridge.node.compile.service_chains import MASQUERADE, PROTOCOLS, PortRules
from ovnbridge.node.compile.subnets import FAMILIES, family

RECENTLY_REPEATED: Final = "RecentlyRepeated"
"""World table: the Services that list an address twice, or have just done so (`node/repeated_endpoints.py`)."""
_MAPS: Final = "unapproved-"
_UNTRACKED: Final = "untracked-ports"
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


def _unserved_ports(reader: Reader, key: str) -> Iterator[Item]:
    """Keep kube-proxy from rejecting a process's connections, at the node port of a Service without endpoints.

    No verdict here overrides a rejection in another table. But kube-proxy rejects only what conntrack calls new.
    """
    lost = own_ports.node_ports_of_processes(reader, key)
    service = reader.get(Service, key) if lost else None
    if service is None:
        return
    everywhere, here = service_chains.endpoints(reader, key)
    serving = here if service.spec.external_traffic_policy == "Local" else everywhere
    versions = {family_of(host).version for host in cluster_addresses(service)}
    for port in service.spec.ports or ():
        is_served = all(chosen(serving, version, port.name, port.protocol) for version in versions)
        if port_text(port.protocol, port.node_port) in lost and not is_served:
            yield from reader.query(_untracking)
            yield member(_UNTRACKED, element(port.protocol.lower(), port.node_port))


@memoised
def _untracking(reader: Reader) -> tuple[Item, ...]:
    """A VPC's packets stay tracked, because its boundary depends on that."""
    own = reader.query(own_addresses)
    requests = [f"{match} {PORT} @{_UNTRACKED} notrack" for match in guards.addressed("daddr", own)]
    replies = [f"{match} meta l4proto . th sport @{_UNTRACKED} notrack" for match in guards.addressed("saddr", own)]
    return (
        nft_set(_UNTRACKED, f"typeof {PORT};"),
        chain(f"{_UNTRACKED}-incoming", [f"{FROM_LINK} return", *requests], hook="filter prerouting -300"),
        chain(f"{_UNTRACKED}-own", [*requests, *replies], hook="filter output -300"),
    )


def repeating_services(reader: Reader) -> frozenset[str]:
    """Return the Services that list an address twice."""
    candidates = reader.query(endpoints.services_that_may_repeat)
    return frozenset(key for key in candidates if reader.query(endpoints.repeated_entries, key))


@memoised
def _is_needed(reader: Reader) -> bool:
    return needs_approvals(reader) or endpoints.any_may_repeat(reader) or has_custom_vpc(reader)


FEATURE: Final = Feature(
    name="unapproved-services",
    units=(
        Unit("unapproved-service-rules", OPTIONS, _rules, _is_needed),
        Unit("unapproved-service", "Service", _service, _is_needed),
        Unit("unserved-node-ports", "Service", _unserved_ports, has_custom_vpc),
    ),
    indexes=(endpoints.INDEX,),
    tables=(RECENTLY_REPEATED,),
)

"""Rejects a pod's connection to a cluster IP that OVN should have translated.

**The problem.** OVN applies policies after its own DNAT, when it knows both pods. A cluster IP that it has no endpoint
for reaches the node. If the node knew one, it would translate and masquerade the connection, and no policy would see
the client and the server together. That happens whenever the controller or ovn-northd lags behind the node.

**The invariant.** Where OVN has load balancers, only they translate a pod's connections to its own VPC's cluster IPs.
This module has the default VPC's rules, and `access/links.py` those of the others.

**Example.** An administrator denies all clients of a database. Its only pod becomes ready while the controller is down.
kube-proxy has the endpoint, and pods still get "connection refused".
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model import address
from ovnbridge.model.access_messages import BALANCED_CIDRS
from ovnbridge.model.kube import Service
from ovnbridge.model.service import OTHER_PROXY, cluster_addresses
from ovnbridge.model.stops import Reason
from ovnbridge.node.compile import guards, stops
from ovnbridge.node.compile.endpoints import endpoint_addresses, is_out_of_reach, service_vpc
from ovnbridge.node.compile.families import BOTH, PerFamily
from ovnbridge.node.compile.options import OPTIONS, message, options
from ovnbridge.node.compile.rows import chain, element, member, nft_set
from ovnbridge.node.compile.subnets import interval_sets, ranges
from ovnbridge.node.names import NODE_INTERFACE

_CLIENTS: Final = PerFamily("left-to-ovn-clients")
_CLUSTER_IPS: Final = PerFamily("left-to-ovn")
_OF_NODES: Final = PerFamily("left-to-nodes")


@memoised
def _service_cidrs(reader: Reader) -> tuple[str, ...]:
    return address.prefixes(message(reader, BALANCED_CIDRS)) if options(reader).primary else ()


@memoised
def _is_needed(reader: Reader) -> bool:
    return bool(reader.query(_service_cidrs))


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    yield from interval_sets(_CLUSTER_IPS, reader.query(_service_cidrs))
    yield from interval_sets(_CLIENTS, (subnet.cidr for subnet in reader.query(ranges) if subnet.balanced))
    rules = ["ct state != new return"]
    for family in BOTH:
        yield nft_set(_OF_NODES.name(family), f"typeof {family.daddr};")
        from_pod = f'iifname "{NODE_INTERFACE}" {family.saddr} {_CLIENTS.of(family)}'
        to_service = f"{family.daddr} {_CLUSTER_IPS.of(family)} {family.daddr} != {_OF_NODES.of(family)}"
        rules += stops.reject(Reason.NOT_IN_OVN, f"{from_pod} {to_service}")
    yield guards.guarding(chain("left-to-ovn", rules, hook="filter prerouting -109"), *guards.proxied(reader))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is not None and (service.metadata.label(OTHER_PROXY) or _is_in_other_vpc(reader, service)):
        yield from (member(_OF_NODES.holding(host), element(host)) for host in cluster_addresses(service))


def _is_in_other_vpc(reader: Reader, service: Service) -> bool:
    """The Service's owner can write any VPC into its annotation, so that alone does not count."""
    if service_vpc(reader, service) in ("", options(reader).cluster_router):
        return False
    if is_out_of_reach(reader, service):
        return True
    hosts = endpoint_addresses(reader, service.metadata.key)
    return not any(address.valid_and_contains(subnet.cidr, host) for host in hosts for subnet in reader.query(ranges))


FEATURE: Final = Feature(
    name="left-to-ovn",
    units=(Unit("left-to-ovn", OPTIONS, _rules, _is_needed), Unit("left-to-nodes", "Service", _service, _is_needed)),
)

"""Lists the addresses that the cluster itself uses, as this node sees them.

They are closed to VPCs, and no address that a tenant has chosen may displace one. The controller publishes the
complete list (`compile/vpcs/cluster_ranges.py`). An agent adds these, so that a new address is closed at once, and
while the controller is down.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.address import prefixes
from ovnbridge.model.cluster_access import ClusterFacts, is_unrouted
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.model.names import is_ovn
from ovnbridge.node.compile.access import records
from ovnbridge.node.compile.options import HOST_NETWORKS, host_addresses, options
from ovnbridge.node.compile.outgoing import other_nodes, remote_cidrs
from ovnbridge.node.plan import validated

_PHYSICAL: Final = "physical networks"


class ClusterRanges(NamedTuple):
    """Addresses and CIDRs, by what has them."""

    nodes: tuple[str, ...]
    api_servers: tuple[str, ...]
    services: tuple[str, ...]
    links: tuple[str, ...]
    default_vpc: tuple[str, ...]
    remote_clusters: tuple[str, ...]
    physical_subnets: tuple[str, ...]
    host_networks: tuple[str, ...]

    def all(self) -> list[str]:
        """Return the ranges of all fields."""
        return [cidr for field in self for cidr in field]


@memoised
def cluster_ranges(reader: Reader) -> ClusterRanges:
    """Return the list."""
    given = options(reader)
    facts = reader.query(records.all_facts) or ClusterFacts(link_cidrs=(), service_cidrs=given.service_cidrs)
    return ClusterRanges(
        nodes=(*host_addresses(reader), *other_nodes(reader), *facts.external_addresses),
        api_servers=tuple(_api_servers(reader)),
        services=facts.service_cidrs,
        links=facts.link_cidrs,
        default_vpc=tuple(reader.by(INDEX.name, given.cluster_router)),
        remote_clusters=reader.query(remote_cidrs),
        physical_subnets=tuple(reader.by(INDEX.name, _PHYSICAL)),
        host_networks=reader.get(HOST_NETWORKS, "") or (),
    )


def _api_servers(reader: Reader) -> Iterator[str]:
    for key in reader.by("service-slices", "default/kubernetes"):
        endpoint_slice = reader.get(EndpointSlice, key)
        if endpoint_slice is not None:
            for endpoint in endpoint_slice.endpoints or ():
                yield from prefixes(",".join(endpoint.addresses or ()))


def _cidrs_by_vpc(subnet: Subnet) -> Iterator[tuple[str, str]]:
    """A Subnet that the controller has rejected counts only while it has pods."""
    has_pods = subnet.status.v4_using_ips or subnet.status.v6_using_ips
    if not is_ovn(subnet.spec.provider) or not (validated(subnet) or has_pods):
        return
    for cidr in prefixes(subnet.spec.cidr_block):
        yield subnet.spec.vpc, cidr
        if not is_unrouted(subnet):
            yield _PHYSICAL, cidr


INDEX: Final = Catalogue("access-subnet-cidrs", "Subnet", _cidrs_by_vpc)

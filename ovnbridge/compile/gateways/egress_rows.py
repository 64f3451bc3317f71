"""Builds the OVN rows of a VpcEgressGateway: its sets, its router policies and its floating next hops.

The policies at `GATEWAY_EGRESS` and `LOCAL_GATEWAY_EGRESS` list all next hops, as Kube-OVN's do. With several next
hops, policies one priority higher choose one by the source address (`compile/ecmp.py`). The drop policy is always
there, so a source without a next hop does not fall back to its subnet's egress.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile import ecmp, priorities
from ovnbridge.compile.gateways.destinations import outbound
from ovnbridge.compile.gateways.egress_replicas import Replica
from ovnbridge.compile.gateways.egress_sources import Sources, group_name
from ovnbridge.compile.options import has_column, options
from ovnbridge.compile.rows import address_set, port_group, router_policy, switch_port
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.ipam import Lease
from ovnbridge.model.address import family
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.names import node_group
from ovnbridge.model.ovn import Columns

MARK: Final = "vpc-egress-gateway"
"""The external_ids key whose value is the gateway's `namespace/name`."""


def address_of(lease: Lease, version: int) -> str:
    """Return a lease's address of one family, or ""."""
    return lease.v4 if version == 4 else lease.v6


def forwards_family(gateway: VpcEgressGateway, replica: Replica, version: int) -> bool:
    """Return whether a replica has the addresses to forward one family. EVPN carries both over IPv4."""
    outer = 4 if gateway.spec.evpn_conf else version
    return bool(address_of(replica.internal, version) and address_of(replica.external, outer))


@memoised
def _vpc_families(reader: Reader, vpc: str) -> frozenset[int]:
    """Return the address families of a VPC's subnets."""
    versions: set[int] = set()
    for name in reader.query(subnets_of_vpc, vpc):
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn:
            versions.update(family(cidr) or 4 for cidr, _ in view.pairs())
    return frozenset(versions)


def families(reader: Reader, gateway: VpcEgressGateway, vpc: str, found: Sources) -> list[int]:
    """Return the address families in which a gateway can have sources."""
    selected = reader.query(_vpc_families, vpc) if gateway.spec.selectors else ()
    return sorted({*selected, *(family(cidr) or 4 for cidr in found.cidrs)})


def policies(
    reader: Reader, gateway: VpcEgressGateway, vpc: str, found: Sources, hops: Sequence[tuple[Replica, Lease]]
) -> Iterator[Row]:
    """Yield the sets and the policies. `hops` has each serving replica with its next-hop addresses."""
    key = gateway.metadata.key
    spec = gateway.spec
    group = group_name(key)
    versions = families(reader, gateway, vpc, found)
    local = spec.traffic_policy == "Local" and vpc == options(reader).cluster_router
    if spec.selectors:
        yield port_group(group, {MARK: key, "af": str(max(versions, default=4))})
    for version in versions:
        ids = {MARK: key, "af": str(version)}
        source = f"ip{version}.src"
        yield address_set(f"{group}.ipv{version}", ids, (cidr for cidr in found.cidrs if family(cidr) == version))
        by_node: dict[str, list[str]] = {}
        for replica, lease in hops:
            if address_of(lease, version) and forwards_family(gateway, replica, version):
                by_node.setdefault(replica.node, []).append(address_of(lease, version))
        sets = [f"{group}.ipv{version}"]
        if spec.selectors:
            sets.append(f"{group}_ip{version}")
        for match in filter(None, (outbound(reader, vpc, version, f"{source} == ${name}") for name in sets)):
            yield router_policy(vpc, priorities.GATEWAY_DROP, match, "drop", (), ids)
            all_hops = list(chain.from_iterable(by_node.values()))
            yield from _reroute(reader, vpc, priorities.GATEWAY_EGRESS, match, all_hops, ids)
            if not local:
                continue
            for node, node_hops in by_node.items():
                nearby = f"{source} == ${node_group(node)}_ip{version} && {match}"
                yield from _reroute(reader, vpc, priorities.LOCAL_GATEWAY_EGRESS, nearby, node_hops, ids)


def _reroute(
    reader: Reader, vpc: str, priority: int, match: str, hops: Sequence[str], ids: Mapping[str, str]
) -> Iterator[Row]:
    if not hops:
        return
    row = router_policy(vpc, priority, match, "reroute", hops, ids)
    if has_column(reader, row.table, "bfd_sessions"):  # Kube-OVN's sessions never come up on unpatched OVN.
        row = replace(row, columns={**row.columns, "bfd_sessions": frozenset()})
    yield row
    if len(hops) > 1:
        yield from ecmp.policies(vpc, priority + 1, match, hops, ids)


def virtual_ports(key: str, replica: Replica, next_hop: Lease, everyone: Sequence[Replica]) -> Iterator[Row]:
    """Yield a virtual port for each family of a floating next hop. OVN binds it to the replica that announces it."""
    parents = ",".join(other.port for other in everyone if other.internal.subnet == next_hop.subnet)
    for version in (4, 6):
        if host := address_of(next_hop, version):
            columns = {"virtual-ip": host, "virtual-parents": parents}
            name = f"{replica.next_hop_owner}:ipv{version}"  # No pod's port has a colon in its name.
            virtual: Columns = {"type": "virtual", "options": columns}
            yield switch_port(name, next_hop.subnet, virtual, {MARK: key})

"""Lets a packet between two pods pass connection tracking once instead of twice.

On a switch with a load balancer, OVN tracks each packet at its sender's port and again at its receiver's. The first
pass translates a VIP, and the second turns a backend's reply back into the VIP's. A packet for a pod's own address
needs no first pass, so a stateless ACL for the VPC's CIDRs skips it. For a client 10.16.0.5 and a backend 10.16.0.6,
the request to 10.96.0.10 takes both passes, and the reply to 10.16.0.5 only the second.

The ACL exists only where it cannot change the fate of a packet:

- No other ACL needs the state of connections. The first policy of a cluster makes every switch stateful
  (`policies/node_access.py`), so the test is for the whole cluster.
- No VIP of the VPC is in the CIDR.
- Both subnets are overlays. An underlay also translates at its localnet port.

Without stateful ACLs, OVN commits no connection between pods. So the ACL comes and goes without effect on open
connections. It has the lowest priority of the last tier, and so never overrides a drop.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.indexes import EIP_BALANCER_ADDRESSES, _filtered_index
from ovnbridge.compile.nodes.node import node_address_in
from ovnbridge.compile.options import options, options_of, service_cidrs
from ovnbridge.compile.policies.flow_records import FlowOptions
from ovnbridge.compile.policies.node_access import any_acl
from ovnbridge.compile.policies.tiers import LAST, SINGLE_PASS, tier
from ovnbridge.compile.rows import acl
from ovnbridge.compile.services.by_vpc import candidates, service_index
from ovnbridge.compile.services.placement import vpc_of_service
from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.load_balancers import HAIRPIN_SOURCES, eip_balancers
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.flows.sampling import NONE
from ovnbridge.model.kube import Service
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.model.service import given_addresses, outer_addresses

MARK: Final = "single-pass"
_MAX_SUBNETS: Final = 16
"""Each CIDR is an OpenFlow rule on each switch. In a VPC with more subnets, a switch lists only its own."""
_STATEFUL_ACLS: Final = _filtered_index("stateful-acls", "StatefulAcl", bool)
"""The `allow-related` ACLs in NB, also those of other programs and of administrators."""


def rows(reader: Reader, view: SubnetView) -> Iterator[Row]:
    """Yield the stateless ACLs of a subnet's switch, one for each IP family."""
    if not (reader.query(_is_possible) and view.enable_lb and _is_pod_overlay(reader, view)):
        return
    destinations = reader.query(_pod_cidrs, view.vpc) or reader.query(_cidrs_without_vips, view.name)
    switch = Ref("Logical_Switch", view.name)
    ids = {"parent": view.name, MARK: "true"}
    for own_cidr, _ in view.pairs():
        version = address.family(own_cidr)
        if cidrs := [cidr for cidr in destinations if address.family(cidr) == version]:
            match = f"ip{version}.dst == {{{', '.join(cidrs)}}}"
            yield acl(switch, "from-lport", SINGLE_PASS, match, "allow-stateless", tier=tier(reader, LAST), ids=ids)


def is_single_pass(row: Row) -> bool:
    """Return whether an ACL is one of these, which allow only what OVN would allow without them."""
    ids = row.columns["external_ids"]
    return isinstance(ids, Mapping) and MARK in ids


def _is_possible(reader: Reader) -> bool:
    """Return whether the flag is on, and no ACL of the cluster needs connection tracking. Memoised query."""
    opts = options(reader)
    is_patched = opts.vpc_source_routes  # Kube-OVN's own OVN reads the flag from NB_Global, and needs no ACL.
    if is_patched or not (opts.ls_ct_skip_dst_lport_ips and opts.enable_lb):
        return False
    records_flows = options_of(reader, FlowOptions).flow_records != NONE
    return not (records_flows or reader.query(any_acl) or reader.any(_STATEFUL_ACLS.name, ""))


def _is_pod_overlay(reader: Reader, view: SubnetView) -> bool:
    return view.is_ovn and not view.vlan and view.name != options(reader).node_switch


def _pod_cidrs(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the CIDRs of a VPC that packets reach in one pass, or none if it has too many subnets. Memoised query."""
    subnets = reader.query(subnets_of_vpc, vpc)
    if len(subnets) > _MAX_SUBNETS:
        return ()
    return tuple(sorted(cidr for name in subnets for cidr in reader.query(_cidrs_without_vips, name)))


def _cidrs_without_vips(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the CIDRs of a pod subnet in which no load balancer has an address. Memoised query."""
    view = reader.query(subnet_view, name)
    if view is None or not _is_pod_overlay(reader, view):
        return ()
    hosts = reader.query(_balanced_addresses, view.vpc)
    cidrs = []
    for cidr, _ in view.pairs():
        has_cluster_ips = any(address.overlaps(cidr, services) for services in reader.query(service_cidrs))
        has_vip = any(address.contains(cidr, host) for host in hosts)
        if not (has_cluster_ips or has_vip or reader.query(node_address_in, cidr)):
            cidrs.append(cidr)
    return tuple(cidrs)


def _balanced_addresses(reader: Reader, vpc: str) -> frozenset[str]:
    """Return what a VPC's switches translate, apart from cluster IPs and node addresses. Memoised query."""
    hosts = set(HAIRPIN_SOURCES)
    for key in candidates(reader, _SERVICES.name, vpc):
        if vpc_of_service(reader, key) == vpc:
            hosts.update(reader.query(_addresses_of, key))
    for balancer in eip_balancers(reader, vpc):
        hosts.update(reader.get(EIP_BALANCER_ADDRESSES, balancer.name) or ())
    return frozenset(hosts)


def _addresses_of(reader: Reader, key: str) -> tuple[str, ...]:
    """Memoised query."""
    service = reader.get(Service, key)
    return _chosen_addresses(service) if service is not None else ()


def _chosen_addresses(service: Service) -> tuple[str, ...]:
    return *given_addresses(service), *outer_addresses(service)


def _stateful_acl(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    return uuid, row["action"] == "allow-related" or None


_SERVICES: Final = service_index("services-with-chosen-addresses", _chosen_addresses)
FEATURE: Final = Feature(
    name="single-pass", indexes=(_SERVICES, _STATEFUL_ACLS), facts=(Fact("ACL", _STATEFUL_ACLS.table, _stateful_acl),)
)

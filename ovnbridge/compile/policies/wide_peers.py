"""In the large layout, lists whole subnets as CIDRs in the address set of the peer "all pods of all namespaces".

ovn-controller installs OpenFlow rules for each entry of an address set, on each switch that has a selected pod. In an
overlay subnet, only pods have addresses outside `excludeIps`, Vips and OvnEips. So a few CIDRs select the same traffic.
That is true only in the subnet's own VPC: for a peer, the range may be that of outside hosts.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ovnbridge.compile.indexes import VIPS_BY_SUBNET
from ovnbridge.compile.lease import eip_lease, vip_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.policies.matches import cidrs_of_range
from ovnbridge.compile.selector import Selection
from ovnbridge.compile.subnets.view import HOLDERS, SubnetView, subnet_view
from ovnbridge.compile.workloads.tenancy import is_excluded
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam.ranges import RangeSet
from ovnbridge.model import address
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.ovn_nat import OvnEip

EVERY_POD: Final = Selection(objects=())


def _subnet_of_pods(reader: Reader, name: str) -> SubnetView | None:
    """Return a subnet if CIDRs stand for its pods. An underlay subnet has hosts too, and the join subnet has nodes."""
    opts = options(reader)
    view = reader.query(subnet_view, name)
    if not opts.large or view is None or not view.is_ovn or view.vlan or name == opts.node_switch:
        return None
    return view


def is_in_cidrs(reader: Reader, subnet: str, host: str) -> bool:
    """Return whether the subnet's CIDRs include a pod's address. That of a Vip, or in `excludeIps`, is not there."""
    view = reader.query(_subnet_of_pods, subnet)
    return view is not None and not is_excluded(view, host) and host not in reader.query(_other_addresses, subnet)


def cidrs_of_pods(reader: Reader, subnet: str, version: int) -> tuple[str, ...]:
    """Return the CIDRs that stand for a subnet's pods in one family."""
    view = reader.query(_subnet_of_pods, subnet)
    if view is None:
        return ()
    whole = _ranges((cidr for cidr, _ in view.pairs()), version)
    others = _ranges((*view.exclude_ips, *reader.query(_other_addresses, subnet)), version)
    cidrs: list[str] = []
    for low, high in (whole - others).ranges():
        cidrs += cidrs_of_range(low, high, version)
    return tuple(cidrs)


def _ranges(texts: Iterable[str], version: int) -> RangeSet:
    spans = filter(None, map(address.span, texts))
    return RangeSet((low, high) for family, low, high in spans if family == version)


def _other_addresses(reader: Reader, subnet: str) -> frozenset[str]:
    """Return the addresses of a subnet's Vips and OvnEips. `excludeIps` has its gateway. Memoised query."""
    vips = (reader.get(Vip, name) for name in reader.by(VIPS_BY_SUBNET, subnet))
    eips = (reader.get(OvnEip, name) for name in reader.by(HOLDERS["OvnEip"], subnet))
    leases = [*map(vip_lease, filter(None, vips)), *map(eip_lease, filter(None, eips))]
    hosts = (host for lease in filter(None, leases) for host in (lease.v4, lease.v6) if host)
    return frozenset(map(address.canonical, hosts))

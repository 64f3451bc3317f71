"""Removes the translations that Kube-OVN left behind.

Kube-OVN's NAT rows and DNAT load balancers do not name their object, so the controller cannot distinguish them from
rows that an administrator added. A row that a rule or pod wants gets a mark when it is adopted. Any other row is
foreign, unless its rule no longer wants it or it translates a pod address that nothing has. The functions here mark
such a row. The next reconcile deletes it like every marked row that no object wants.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.indexes import IPS_BY_SUBNET, VIPS_BY_ADDRESS
from ovnbridge.compile.lease import ip_object, lease_value
from ovnbridge.compile.nat.contention import Rule
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.compile.options import unknown
from ovnbridge.compile.rows import marked
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.workloads.tenancy import is_excluded
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnSnatRule
from ovnbridge.model.ovn import VENDOR, Key, Ref

UNMARKED: Final = "UnmarkedNat"
"""World table: the natural keys of the NAT rows without the vendor mark. Key: the natural key, joined with spaces."""
BALANCERS: Final = "DnatBalancer"
"""World table: `DNAT_MARK` of each load balancer with the vendor mark, or "" if it has none. Key: name."""
_OBSOLETE: Final = "obsolete"


def leftovers(reader: Reader, rule: Rule) -> list[Row]:
    """Return the rows that mark what Kube-OVN wrote for a rule, according to the rule's status."""
    status = rule.status
    name = rule.metadata.name
    if isinstance(rule, OvnDnatRule):
        if not status.vpc or reader.get(BALANCERS, name) != "":
            return []
        return [Row("Load_Balancer", name, {"external_ids": marked({DNAT_MARK: _OBSOLETE})})]
    if isinstance(rule, OvnSnatRule):
        kind = "snat"
        internal = (rule.status.v4_ip_cidr, rule.status.v6_ip_cidr)
    else:
        kind = "dnat_and_snat"
        internal = (rule.status.v4_ip, rule.status.v6_ip)
    marks = []
    for eip in filter(None, (status.v4_eip, status.v6_eip)):
        for ip in filter(None, internal):
            key = reader.get(UNMARKED, f"{status.vpc} {kind} {eip} {ip}")
            if key is not None:
                marks.append(_obsolete_mark(key))
    return marks


def _obsolete_mark(key: tuple[str, ...]) -> Row:
    columns = {"external_ids": marked({_OBSOLETE: "true"})}
    return Row("NAT", key, columns, parent=Ref("Logical_Router", key[0]))


def _mark_stale_row(reader: Reader, name: str) -> Iterator[Item]:
    """Mark the row of a deleted pod, so that it does not apply to the next pod with that address."""
    key = reader.get(UNMARKED, name)
    if key is None:
        return
    host = key[-1]
    if address.host_family(host) is None or unknown(reader, "IP"):
        return
    for subnet in reader.query(subnets_of_vpc, key[0]):
        view = reader.query(subnet_view, subnet)
        if view is None or not view.is_ovn or not address.contains(view.cidr_block, host):
            continue
        if is_excluded(view, host) or reader.any(VIPS_BY_ADDRESS, f"{subnet}|{host}"):
            continue
        if host not in reader.query(_leased_addresses, subnet):
            yield _obsolete_mark(key)


@memoised
def _leased_addresses(reader: Reader, subnet: str) -> frozenset[str]:
    """Return the addresses of a subnet's IP objects. Only unmarked rows need them."""
    hosts: set[str] = set()
    for name in reader.by(IPS_BY_SUBNET, subnet):
        ip = ip_object(reader, name)
        if ip is not None:
            lease = lease_value(ip)
            hosts.update((lease.v4, lease.v6))
    return frozenset(hosts)


def _unmarked(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    has_mark = (row.get("external_ids") or {}).get("vendor") == VENDOR
    return " ".join(map(str, key)), None if has_mark else key


def _balancer(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    ids = row.get("external_ids") or {}
    return str(key), ids.get(DNAT_MARK, "") if ids.get("vendor") == VENDOR else None


UNIT: Final = Unit("stale-nat", UNMARKED, _mark_stale_row)
FACTS: Final = (Fact("NAT", UNMARKED, _unmarked), Fact("Load_Balancer", BALANCERS, _balancer))

"""Finds the objects and the rules behind a rule number of flow records."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.policies import admin_rules, arrivals, network_policy, security_group
from ovnbridge.compile.policies.matches import INGRESS
from ovnbridge.compile.policies.node_access import OWN_NODE_ACL
from ovnbridge.compile.policies.subnet_acls import PRIVATE_DROP
from ovnbridge.compile.vpcs.closed_vpcs import CLOSED_ACL
from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.ovn import Ref

_KINDS: Final = {
    "network-policy": "NetworkPolicy",
    "security-group": "SecurityGroup",
    "subnet": "Subnet",
    arrivals.UNIT: "Service",
    "policy-AdminNetworkPolicy": "AdminNetworkPolicy",
    "policy-BaselineAdminNetworkPolicy": "BaselineAdminNetworkPolicy",
    "policy-ClusterNetworkPolicy": "ClusterNetworkPolicy",
}
"""The kind of object that each unit compiles into ACLs."""


class Owner(NamedTuple):
    """An object that has an ACL. `name` is "" for an ACL that all SecurityGroups share."""

    kind: str
    namespace: str
    name: str


def acls_numbered(desired: DesiredStore, number: int) -> Iterator[tuple[UnitKey, Row]]:
    """Yield the desired ACLs that have a rule number, once for each unit that yields them."""
    sample = Ref("Sample", str(number))
    for unit in desired.units_of_row(sample.table, sample.key):
        for item in desired.snapshot_of(unit):
            if isinstance(item, Row) and item.table == "ACL" and item.columns.get("sample_new") == sample:
                yield unit, item


def owner_of(unit: UnitKey, acl: Row) -> Owner | None:
    """Return the object for which a unit yields an ACL, or None for an ACL that no user asked for."""
    kind = _KINDS.get(unit.unit)
    if kind is None or "flags.loopback" in str(acl.columns["match"]):
        return None
    if acl.columns.get("name") == OWN_NODE_ACL:
        return None
    if acl.parent is not None and acl.parent.key in (security_group.DENY_ALL, security_group.DENY_LAST):
        return Owner(kind, "", "")
    namespace, _, name = unit.key.rpartition("/")
    return Owner(kind, namespace, name)


def rule_of(reader: Reader, owner: Owner, acl: Row) -> str:
    """Return the path of an ACL's rule in the owner's spec. It is "" for a default, and if the rule is gone."""
    if owner.kind == "NetworkPolicy":
        rule = network_policy.deciding_rule(reader, f"{owner.namespace}/{owner.name}", acl)
        return rule if rule.endswith("]") else ""
    if owner.kind == "SecurityGroup":
        return security_group.deciding_rule(reader, owner.name, acl)
    if owner.kind == "Service" or acl.columns.get("name") == CLOSED_ACL:
        return ""
    if owner.kind == "Subnet":
        return _of_subnet(reader.get(Subnet, owner.name), acl)
    policy = reader.get(owner.kind, owner.name)
    if policy is None:
        return ""
    way = "ingress" if acl.columns["direction"] == INGRESS.direction else "egress"
    for number, _ in enumerate(getattr(policy.spec, way) or ()):
        if admin_rules.priority(policy, number) == acl.columns["priority"]:
            return f"{way}[{number}]"
    return ""


def _of_subnet(subnet: Subnet | None, acl: Row) -> str:
    if subnet is None:
        return ""
    key = tuple(acl.columns[name] for name in ("direction", "priority", "match"))
    for number, given in enumerate(subnet.spec.acls):
        if (given.direction, given.priority, given.match) == key:
            return f"acls[{number}]"
    if acl.columns["action"] == "allow":
        return "allowEWTraffic"
    if "||" in str(acl.columns["match"]) and acl.columns["priority"] != PRIVATE_DROP:
        return "allowSubnets"
    return "private"

"""Compiles a SecurityGroup into a port group with ACLs, and adds the pods that name it.

All member pods are also in a shared group that drops whatever no rule allows. DHCP is always allowed. OVN does not
apply ACLs to neighbour discovery and router advertisements.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator
from typing import Annotated, Final

import msgspec

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.options import options_of
from ovnbridge.compile.ownership import acl_scope, marked_with
from ovnbridge.compile.policies import denials
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Way, direction_name
from ovnbridge.compile.policies.tiers import (
    GROUP_ALWAYS,
    GROUP_DROP,
    GROUP_FIRST,
    GROUP_INSIDE,
    GROUP_ROUTERS,
    LAST,
    MIDDLE,
    has_tiers,
    last_priorities,
    last_priority,
    tier,
)
from ovnbridge.compile.row_names import refused
from ovnbridge.compile.rows import acl, address_set, port_group
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Fault, Hold, Item, Member, Row, Status, warning
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.stored import StoredRow
from ovnbridge.model import address
from ovnbridge.model.crd.security import SecurityGroup, SecurityGroupRule, SecurityGroupSpec, SecurityGroupStatus
from ovnbridge.model.names import MAX_NAME_LENGTH
from ovnbridge.model.names import security_group_name as group_name
from ovnbridge.model.names import security_group_set as associated
from ovnbridge.model.ovn import Ref
from ovnbridge.model.resource import SECURITY_GROUP

INVALID: Final = "InvalidSecurityGroup"
MISSING: Final = "SecurityGroupNotFound"
DENY_ALL: Final = "ovn.sg.kubeovn_deny_all"
"""Port group of the members of any tier 0 security group. It drops unmatched traffic."""
DENY_LAST: Final = "ovn.sg.kubeovn_deny_last"
"""Port group of the ports that are only in tier 1 security groups."""
_OBJECT_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?")
"""The characters of a Kubernetes name. Any other could end the name of an address set in a match."""
_OLDER_FIRST: Final = 2300
_OLDER_LOWEST: Final = 200


class GroupOptions(msgspec.Struct, frozen=True):
    """The feature's flags."""

    security_groups_after_acls: Annotated[
        bool, Option("put groups' rules after probes and Subnet ACLs from 2300, as in Kube-OVN 1.15 (ovnbridge only)")
    ] = False


# -- members


def members(reader: Reader, pod: str, port: Ref, names: str, addresses: Iterable[str]) -> Iterator[Item]:
    """Yield a port's memberships in the security groups `names`. Each of `addresses` has the form `MAC address…`."""
    hosts: list[str] = []
    for element in addresses:
        hosts += element.split()[1:]
    tiers = set()
    groups = {name: reader.get(SecurityGroup, name) for name in listed(names)}
    missing = [name for name, group in groups.items() if group is None]
    if missing:
        yield Event("Pod", pod, "Warning", MISSING, f"there is no SecurityGroup {', '.join(missing)}")
    for name, group in groups.items():
        if group is None:
            continue
        tiers.add(group.spec.tier)
        if reader.query(refused, SECURITY_GROUP.kind, name).rows:
            continue  # The rows are another group's. This one allows nothing.
        yield Member("Port_Group", group_name(name), "ports", port)
        for text in hosts:
            if version := address.host_family(text):
                yield Member("Address_Set", associated(name, version), "addresses", text)
    if tiers:
        yield Member("Port_Group", DENY_ALL if 0 in tiers else DENY_LAST, "ports", port)


# -- rules


def _group(reader: Reader, name: str) -> Iterator[Item]:
    group = reader.get(SecurityGroup, name)
    if group is None:
        return
    spec = group.spec
    yield from _sets(name)
    yield from _shared_acls(reader)
    has_rows = not reader.query(refused, SECURITY_GROUP.kind, name).rows
    fault = _fault(reader, spec) or _priority_fault(reader, spec)
    if fault is not None:
        yield warning("SecurityGroup", name, INVALID, fault)
        if has_rows:
            yield Hold(acl_scope(group_name(name)))
    else:
        yield from _rule_items(reader, name, spec)
    yield Status("SecurityGroup", name, _status(name, spec, fault is None and has_rows))


def _sets(name: str) -> Iterator[Item]:
    yield port_group(group_name(name), {"type": "security_group", "sg": name})
    for version in (4, 6):
        yield address_set(associated(name, version), {"sg": name})


def _without_rules(reader: Reader, name: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the items of a group that cannot be compiled: it allows its members only what it allowed."""
    yield from denials.with_companions(reader, list(_shared_acls(reader)))
    if not reader.query(refused, SECURITY_GROUP.kind, name).rows:
        yield from _sets(name)
    yield from last


def _status(name: str, spec: SecurityGroupSpec, valid: bool) -> SecurityGroupStatus:
    def digest(rules: tuple[SecurityGroupRule, ...]) -> str:
        return hashlib.md5(msgspec.json.encode(rules), usedforsecurity=False).hexdigest()

    return SecurityGroupStatus(
        port_group=group_name(name),
        allow_same_group_traffic=spec.allow_same_group_traffic,
        ingress_md5=digest(spec.ingress_rules),
        egress_md5=digest(spec.egress_rules),
        ingress_last_sync_success=valid,
        egress_last_sync_success=valid,
    )


def _rule_items(reader: Reader, name: str, spec: SecurityGroupSpec) -> Iterator[Item]:
    """Yield the ACLs of a SecurityGroup, and the address sets that they name."""
    group = group_name(name)
    place = LAST if spec.tier else MIDDLE
    all_rules = (*spec.ingress_rules, *spec.egress_rules)
    remotes = {rule.remote_security_group for rule in all_rules if rule.remote_type == "securityGroup"}
    for remote in sorted(remotes):  # OVN ignores an ACL that refers to a missing set.
        for version in (4, 6):
            yield address_set(associated(remote, version), {"sg": remote})
    for way, rules in ((INGRESS, spec.ingress_rules), (EGRESS, spec.egress_rules)):
        actions: dict[tuple[int, str], str] = {}
        for rule in rules:
            action = {"allow": "allow-related", "pass": "pass"}.get(rule.policy, "drop")
            key = (_first_priority(reader, spec) - rule.priority, _match(way, name, rule))
            if actions.get(key) != "drop":  # With equal priority and match, drop wins.
                actions[key] = action
        if spec.allow_same_group_traffic:
            for version in (4, 6):
                end = f"ip{version}.{way.remote}"
                actions[GROUP_INSIDE, f"ip{version} && {end} == ${associated(name, version)}"] = "allow-related"
        for (priority, match), action in actions.items():
            rank = last_priority(reader, priority) if spec.tier else priority
            yield _acl(reader, group, way, rank, match, action, place)


def _first_priority(reader: Reader, spec: SecurityGroupSpec) -> int:
    is_older = not spec.tier and options_of(reader, GroupOptions).security_groups_after_acls
    return _OLDER_FIRST if is_older else GROUP_FIRST


def _priority_fault(reader: Reader, spec: SecurityGroupSpec) -> Fault | None:
    rules = (*spec.ingress_rules, *spec.egress_rules)
    if _first_priority(reader, spec) == GROUP_FIRST or all(rule.priority <= _OLDER_LOWEST for rule in rules):
        return None
    return Fault("spec", f"with --security-groups-after-acls, a rule's priority must be at most {_OLDER_LOWEST}")


def deciding_rule(reader: Reader, name: str, row: Row) -> str:
    """Return the field of a group that produced an ACL, such as `ingressRules[0]`, or "" if it has none."""
    group = reader.get(SecurityGroup, name)
    if group is None:
        return ""
    way = INGRESS if row.columns["direction"] == INGRESS.direction else EGRESS
    rules = group.spec.ingress_rules if way is INGRESS else group.spec.egress_rules
    for number, rule in enumerate(rules):
        same = rule.policy != "pass" and (rule.policy == "allow") == (row.columns["action"] != "drop")
        ranked = _first_priority(reader, group.spec) - rule.priority == row.columns["priority"]
        if same and ranked and str(row.columns["match"]).endswith(_match(way, name, rule)):
            return f"{direction_name(way)}Rules[{number}]"
    return "allowSameGroupTraffic" if row.columns["priority"] == GROUP_INSIDE else ""


def _acl(reader: Reader, group: str, way: Way, priority: int, match: str, action: str, place: int) -> Item:
    return acl(
        Ref("Port_Group", group),
        way.direction,
        priority,
        f"{way.port} == @{group} && {match}",
        action,
        tier=tier(reader, place),
        ids={"parent": group},
        options=way.options,
    )


def _match(way: Way, name: str, rule: SecurityGroupRule) -> str:
    version = 4 if rule.ip_version == "ipv4" else 6
    near = "dst" if way is INGRESS else "src"
    remote = rule.remote_address
    if rule.remote_type == "securityGroup":
        remote = f"${associated(rule.remote_security_group, version)}"
    parts = [f"ip{version}", f"ip{version}.{way.remote} == {remote}"]
    if rule.local_address:
        parts.append(f"ip{version}.{near} == {rule.local_address}")
    if rule.protocol == "icmp":
        parts.append(f"icmp{version}")
    elif rule.protocol in ("tcp", "udp"):
        parts.append(f"{rule.port_range_min} <= {rule.protocol}.dst <= {rule.port_range_max}")
        if rule.local_address:
            parts.append(f"{rule.source_port_range_min} <= {rule.protocol}.src <= {rule.source_port_range_max}")
    return " && ".join(parts)


def _shared_acls(reader: Reader) -> Iterator[Item]:
    """Yield the groups and ACLs that all members share: allow DHCP, VRRP and replies, and drop the rest."""
    deny_all_tiers = (MIDDLE, LAST) if has_tiers(reader) else (MIDDLE,)
    for group, places in ((DENY_ALL, deny_all_tiers), (DENY_LAST, (LAST,))):
        yield port_group(group, {"type": "security_group", "sg": group.removeprefix("ovn.sg.")})
        for place in places:
            for way, first, second in ((INGRESS, "src", "dst"), (EGRESS, "dst", "src")):
                rows = [(GROUP_ROUTERS, "ip.proto == 112", "allow-related"), (GROUP_DROP, "ip", "drop")]
                for version, server, client in ((4, 67, 68), (6, 547, 546)):
                    match = f"ip{version} && udp.{first} == {server} && udp.{second} == {client}"
                    rows.append((GROUP_ALWAYS, match, "allow-related"))
                for priority, match, action in rows:
                    rank = last_priority(reader, priority) if group == DENY_LAST else priority
                    yield _acl(reader, group, way, rank, match, action, place)


def _fault(reader: Reader, spec: SecurityGroupSpec) -> Fault | None:
    """Return the first validation error of a security group, or None."""
    for kind, rules in (("ingressRules", spec.ingress_rules), ("egressRules", spec.egress_rules)):
        for number, rule in enumerate(rules):
            if problem := _rule_problem(rule, spec.tier, has_tiers(reader)):
                return Fault(f"spec.{kind}[{number}]", f"{kind}[{number}]: {problem}")
    return None


def _rule_problem(rule: SecurityGroupRule, group_tier: int, tiers: bool) -> str | None:
    version = {"ipv4": 4, "ipv6": 6}.get(rule.ip_version)
    if version is None:
        return f"ipVersion {rule.ip_version!r} must be ipv4 or ipv6"
    if not 1 <= rule.priority <= 16384:
        return f"priority {rule.priority} must be 1 to 16384"
    match_problem = _address_problem(rule, version) or _protocol_problem(rule)
    return match_problem or _policy_problem(rule, group_tier, tiers)


def _address_problem(rule: SecurityGroupRule, version: int) -> str | None:
    if rule.remote_type == "address":
        if address.family(rule.remote_address) != version:
            return f"remoteAddress {rule.remote_address!r} is not an {rule.ip_version} address or CIDR"
    elif rule.remote_type != "securityGroup" or not rule.remote_security_group:
        return "remoteType must be address, or securityGroup with remoteSecurityGroup"
    elif len(rule.remote_security_group) > MAX_NAME_LENGTH or not _OBJECT_NAME.fullmatch(rule.remote_security_group):
        return f"remoteSecurityGroup {rule.remote_security_group!r} is not an object's name: write one group a rule"
    if rule.local_address and address.family(rule.local_address) != version:
        return f"localAddress {rule.local_address!r} is not an {rule.ip_version} address or CIDR"
    return None


def _protocol_problem(rule: SecurityGroupRule) -> str | None:
    if rule.protocol not in ("", "all", "icmp", "tcp", "udp"):
        return f"protocol {rule.protocol!r} must be all, icmp, tcp or udp"
    if rule.protocol in ("tcp", "udp"):
        ranges = [(rule.port_range_min, rule.port_range_max)]
        if rule.local_address:
            ranges.append((rule.source_port_range_min, rule.source_port_range_max))
        if not all(1 <= first <= last <= 65535 for first, last in ranges):
            return "ports must be 1 to 65535, and the minimum must not exceed the maximum"
    return None


def _policy_problem(rule: SecurityGroupRule, group_tier: int, tiers: bool) -> str | None:
    if rule.policy not in ("", "allow", "drop", "deny", "pass"):
        return f"policy {rule.policy!r} must be allow, drop or pass"
    if rule.policy == "pass" and group_tier:
        return "policy pass is not allowed in the last tier"
    if rule.policy == "pass" and not tiers:
        return "policy pass needs an OVN with ACL tiers"
    return None


def _last_tier_priorities(group: SecurityGroup) -> Iterator[int]:
    yield from (GROUP_ALWAYS, GROUP_ROUTERS, GROUP_INSIDE, GROUP_DROP)
    if group.spec.tier:
        yield from (GROUP_FIRST - rule.priority for rule in (*group.spec.ingress_rules, *group.spec.egress_rules))


def _is_added(row: StoredRow) -> bool:
    """Of the shared rows, Kube-OVN has only the first group and its drops."""
    return row.name == DENY_LAST or (row.is_acl_of(lambda group: group.name == DENY_ALL) and row.priority != GROUP_DROP)


FEATURE = Feature(
    name="security-group",
    kinds=(Kind(SECURITY_GROUP, SecurityGroup),),
    units=(Unit("security-group", SECURITY_GROUP.kind, _group, fallback=_without_rules),),
    indexes=(last_priorities(SECURITY_GROUP.kind, _last_tier_priorities),),
    owns={"Port_Group": marked_with("sg"), "Address_Set": marked_with("sg")},
    not_in_kube_ovn=(_is_added,),
    options=GroupOptions,
)

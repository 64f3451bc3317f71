"""Compiles the ACLs of a subnet's switch from `private`, `acls` and `allowEWTraffic`.

Only ACLs that differ are rewritten, so an update leaves no gap in enforcement.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.options import has_column, options
from ovnbridge.compile.ownership import acl_scope
from ovnbridge.compile.rows import acl
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.cluster_access import routed_links
from ovnbridge.engine.items import Fault, Hold, Item, Row, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.model import match
from ovnbridge.model.address import family
from ovnbridge.model.crd.subnet import Acl, SubnetSpec
from ovnbridge.model.ovn import Ref, Value

ACLS_FAILED: Final = "SetLogicalSwitchAclsFailed"
PRIVATE_DROP: Final = 1000
"""Priority of a private subnet's default drop ACL."""
_ACTIONS: Final = ("allow", "allow-related", "allow-stateless", "drop", "reject", "pass")
_TIER: Final = 2


def switch_config(spec: SubnetSpec) -> dict[str, str]:
    """Return the `other_config` with which a Service's replies are translated although a stateless ACL matches them."""
    has_stateless = any(entry.action == "allow-stateless" for entry in spec.acls)
    return {"enable-stateless-acl-with-lb": "true"} if has_stateless else {}


def rows(reader: Reader, view: SubnetView, spec: SubnetSpec) -> Iterator[Item]:
    """Yield all ACLs of the switch. If two have the same direction, priority and match, the first one wins."""
    by_key: dict[tuple[str, int, str], Row] = {}
    tier = _TIER if has_column(reader, "ACL", "tier") else 0
    fault = acls_fault(reader, spec)
    if fault is not None:
        yield Hold(acl_scope(view.name))
        yield warning("Subnet", view.name, ACLS_FAILED, fault)
    entries: list[_Entry] = []
    if spec.private:
        entries += _private_entries(reader, view, spec)
    if fault is None:
        entries += _spec_entries(view, spec)
    switch = Ref("Logical_Switch", view.name)
    for direction, priority, expression, action, ids, logged in entries:
        columns = {"name": None, "log": False, "severity": None, **logged}
        ids = {"parent": view.name, **ids}
        row = acl(switch, direction, priority, expression, action, tier=tier, ids=ids, **columns)
        by_key.setdefault((direction, priority, expression), row)
    yield from by_key.values()


def acls_fault(reader: Reader, spec: SubnetSpec) -> Fault | None:
    """Return the first validation error of `spec.acls`, or None."""
    tiers = has_column(reader, "ACL", "tier")
    for number, given in enumerate(spec.acls):
        if error := _acl_problem(given, f"acls[{number}]", tiers=tiers):
            return Fault(f"spec.acls[{number}]", error)
    return None


def _acl_problem(given: Acl, name: str, *, tiers: bool) -> str | None:
    if given.direction not in ("from-lport", "to-lport"):
        return f"direction {given.direction!r} in {name} must be from-lport or to-lport"
    if not 0 <= given.priority <= 32767:
        return f"priority {given.priority} in {name} must be 0 to 32767"
    if given.action not in _ACTIONS:
        return f"action {given.action!r} in {name} must be one of {', '.join(_ACTIONS)}"
    if given.action == "pass" and not tiers:  # `pass` skips to the next tier.
        return f"action 'pass' in {name} needs a newer OVN"
    if not given.match.strip():
        return f"match in {name} is empty"
    error = match.problem(given.match)
    return f"match in {name}: {error}" if error else None


_Entry = tuple[str, int, str, str, Mapping[str, str], Mapping[str, Value]]
"""Direction, priority, match, action, additional external_ids, and logging columns."""


def _private_entries(reader: Reader, view: SubnetView, spec: SubnetSpec) -> Iterator[_Entry]:
    opts = options(reader)
    join = reader.query(subnet_view, opts.node_switch)
    joins = (join.cidr_block if join is not None else opts.node_switch_cidr).split(",")
    joins += [link.cidr for link in reader.query(routed_links, view.vpc)]
    yield "to-lport", PRIVATE_DROP, "ip", "drop", {}, {"log": True, "severity": "warning", "name": view.name}
    for cidr, _ in view.pairs():
        version = family(cidr)
        source = f"ip{version}.src"
        target = f"ip{version}.dst"
        yield "to-lport", 1001, f"{source} == {cidr} && {target} == {cidr}", "allow-related", {}, {}
        for nodes in joins:
            if family(nodes) == version:
                # Kube-OVN's priority is 3000, at which all node ports bypass the pods' policies.
                yield "to-lport", 1001, f"{source} == {nodes}", "allow-related", {}, {}
        for allowed in spec.allow_subnets:
            if family(allowed) == version:
                both = f"({source} == {cidr} && {target} == {allowed}) || ({source} == {allowed} && {target} == {cidr})"
                yield "to-lport", 1001, both, "allow-related", {}, {}


def _spec_entries(view: SubnetView, spec: SubnetSpec) -> Iterator[_Entry]:
    ids = {"subnet": view.name}
    for given in spec.acls:
        yield given.direction, given.priority, given.match, given.action, ids, {}
    if spec.acls and spec.allow_ew_traffic:
        for cidr, _ in view.pairs():
            version = family(cidr)
            among = f"ip{version}.src == {cidr} && ip{version}.dst == {cidr}"
            for direction in ("to-lport", "from-lport"):
                yield direction, 1900, among, "allow", ids, {}

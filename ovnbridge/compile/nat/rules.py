"""OvnFip, OvnSnatRule and OvnDnatRule → validation, rows and status.

A rule can be edited in place. While the edited spec cannot be applied, the spec that was applied last stays in force.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import msgspec

from ovnbridge.compile import ecmp
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nat import contention, takeover, translations, uplinks
from ovnbridge.compile.nat.contention import APPLIED, Rule, User, user_of
from ovnbridge.compile.nat.eip import address_labels, eip_type, is_announced
from ovnbridge.compile.nat.targets import RuleSpec, Target, target
from ovnbridge.compile.nat.translations import DNAT_MARK, Forward, Translation
from ovnbridge.compile.nodes.gateway_config import enabled_config
from ovnbridge.compile.options import PROTOCOLS, options, ours, unknown
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.vpcs import external
from ovnbridge.engine.admission import CONFLICT, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import (
    Annotations,
    Fault,
    Finalizer,
    Hold,
    Item,
    Labels,
    Row,
    Status,
    presentable,
    warning,
)
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Catalogue
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import (
    OvnDnatRule,
    OvnDnatRuleSpec,
    OvnDnatRuleStatus,
    OvnFip,
    OvnFipSpec,
    OvnFipStatus,
    OvnSnatRule,
    OvnSnatRuleSpec,
    OvnSnatRuleStatus,
)
from ovnbridge.model.names import FINALIZER, annotation
from ovnbridge.model.resource import OVN_DNAT_RULE, OVN_FIP, OVN_SNAT_RULE

_KINDS: Final = (Kind(OVN_FIP, OvnFip), Kind(OVN_SNAT_RULE, OvnSnatRule), Kind(OVN_DNAT_RULE, OvnDnatRule))
_SOURCES: Final = "snat-sources"
_UNKNOWN_SCOPE: Final = "nat"


class _Accepted(msgspec.Struct, frozen=True):
    """A spec whose rows can be written."""

    spec: RuleSpec
    eip: Lease
    target: Target
    translations: list[Translation]
    blocker: Fault | None
    """Why the rows cannot carry traffic yet."""


def _rule(kind: str, reader: Reader, name: str) -> list[Item]:
    rule: Rule | None = reader.get(kind, name)
    if rule is None:
        return []
    leftovers = [] if _reserved_name(reader, rule) else takeover.leftovers(reader, rule)
    if rule.metadata.deleting:  # only Kube-OVN adds a finalizer to a rule
        return [*leftovers] or [Finalizer(kind, name, FINALIZER, present=False)]
    accepted = _accept(reader, rule, rule.spec)
    fault = accepted if isinstance(accepted, Fault) else accepted.blocker
    previous = contention.applied_spec(rule) if fault is not None else None
    fallback = _accept(reader, rule, previous) if previous is not None else None
    if fault is not None and isinstance(fallback, _Accepted) and fallback.blocker is None:
        accepted = fallback
        fault = msgspec.structs.replace(fault, message=f"{fault.message}. The previous translation stays in force")
    items: list[Item] = []
    if fault is not None:
        items.append(warning(kind, name, _reason(kind, fault), fault))
    if isinstance(accepted, Fault):
        # The status locates the leftovers, so it stays until they are marked.
        return [*items, *leftovers] if leftovers else [*items, _status(rule, None, _condition(kind, fault, ""), "")]
    placement = _placement(reader, accepted)
    built = list(_rows(reader, name, accepted, distributed=placement is None))
    wanted = {(item.table, item.key) for item in built if isinstance(item, Row)}
    leftovers = [row for row in leftovers if (row.table, row.key) not in wanted]
    if leftovers or _moves(reader, rule, accepted.target.vpc):
        return [*items, *leftovers]
    applied = {annotation("vpc_eip"): accepted.spec.ovn_eip, APPLIED: msgspec.json.encode(accepted.spec).decode()}
    items += [*built, Annotations(kind, name, applied), Labels(kind, name, _labels(accepted))]
    condition = _condition(kind, fault, "; ".join(filter(None, (_untranslated(accepted), placement))))
    return [*items, _status(rule, accepted, condition, accepted.target.mac if placement is None else "")]


def _accept(reader: Reader, rule: Rule, spec: RuleSpec) -> _Accepted | Fault:
    """Validate one spec of a rule against the cluster."""
    inside = _syntax_fault(reader, rule, spec) or target(reader, spec)
    if isinstance(inside, Fault):
        return inside
    eip = usable_eip(reader, spec.ovn_eip)
    if isinstance(eip, Fault):
        return eip
    pairs = [(outer, inner) for outer, inner in ((eip.v4, inside.v4), (eip.v6, inside.v6)) if outer and inner]
    if not pairs:
        internal = address.join(inside.v4, inside.v6)
        message = f"OvnEip {spec.ovn_eip} has no address in the family of {internal}, and OVN cannot translate between"
        return Fault("spec.ovnEip", f"{message} IPv4 and IPv6: use an OvnEip of the same family")
    me = user_of(rule)
    taken = contention.conflict(reader, me, inside.vpc, contention.slots_of(spec), eip=spec.ovn_eip)
    if taken or (taken := _duplicate_snat(reader, me, spec, eip)):
        return Fault("spec.ovnEip", taken)
    link = reader.query(uplinks.uplink, inside.vpc, eip.subnet)
    blocker = link_fault(reader, inside.vpc, eip.subnet, balancer=isinstance(spec, OvnDnatRuleSpec))
    if blocker is not None and link is None and reader.query(external.attached_subnets, inside.vpc):
        return blocker  # OVN would apply the rows on the port of another network
    found = [Translation(outer, inner, inside, link) for outer, inner in pairs]
    return _Accepted(spec, eip, inside, found, blocker or _gateway_fault(found))


def usable_eip(reader: Reader, name: str) -> Lease | Fault:
    """Return the addresses of the OvnEip that a rule names, or why the rule cannot use it."""
    kind, lease = reader.query(eip_type, name), reader.query(eip_addresses, name)
    if not name:
        return Fault("spec.ovnEip", "set ovnEip to the name of an OvnEip")
    if not kind:
        return Fault("spec.ovnEip", f"OvnEip {name} does not exist: create it, or name another one", waits=True)
    if kind == "lsp":
        return Fault("spec.ovnEip", f"OvnEip {name} is a node's next-hop address: name one of type nat or lrp")
    return lease or Fault("spec.ovnEip", f"OvnEip {name} has no address yet: see its conditions", waits=True)


def link_fault(reader: Reader, vpc: str, subnet: str, *, balancer: bool) -> Fault | None:
    """Return why a VPC's router cannot receive packets for the EIPs of a subnet."""
    link = reader.query(uplinks.uplink, vpc, subnet)
    if link is None:
        advice = f"set enableExternal on the Vpc, and list {subnet} in its extraExternalSubnets"
        message = f"Vpc {vpc} has no port on subnet {subnet}: {advice}"
    elif link.problem:
        message = f"the port of Vpc {vpc} on subnet {link.subnet} is not ready: {link.problem}"
    elif balancer and link.ports > 1 and not ecmp.routes_can_hash(reader):  # both came with OVN 25.03
        message = f"this OVN cannot forward ports on a router with {link.ports} external subnets: upgrade to 25.03"
    else:
        return None
    return Fault("spec.ovnEip", message, waits=True)


def _gateway_fault(found: list[Translation]) -> Fault | None:
    """Return a fault if no translated family has a physical gateway."""
    link = found[0].link
    if link is None or any(link.gateway(address.family(one.external) or 4) for one in found):
        return None
    message = f"subnet {link.subnet} has no gateway in the family of {found[0].external}: add that family to it"
    return Fault("spec.ovnEip", message, waits=True)


def _syntax_fault(reader: Reader, rule: Rule, spec: RuleSpec) -> Fault | None:
    if not isinstance(spec, OvnDnatRuleSpec):
        return None
    if _reserved_name(reader, rule):
        return Fault("metadata.name", "a VPC's load balancer has a name of this form: give the rule another name")
    if spec.protocol.lower() not in ("", *PROTOCOLS):
        return Fault("spec.protocol", f"protocol {spec.protocol!r} is not valid: write tcp, udp or sctp")
    for field, text in (("externalPort", spec.external_port), ("internalPort", spec.internal_port)):
        if not (text.isascii() and text.isdecimal() and len(text) <= 5 and 0 < int(text) < 2**16):
            return Fault(f"spec.{field}", f"{field} {text!r} is not valid: write a number from 1 to 65535")
    return None


def _reserved_name(reader: Reader, rule: Rule) -> bool:
    """Return whether the load balancer of an OvnDnatRule would replace one of a VPC."""
    name = rule.metadata.name
    of_vpc = name.startswith("vpc-") and name.endswith("-load")
    return isinstance(rule, OvnDnatRule) and (of_vpc or name in reader.query(_default_balancers))


def _default_balancers(reader: Reader) -> frozenset[str]:
    """Return the names of the default VPC's load balancers. Memoised query."""
    return frozenset(options(reader).load_balancer_names(options(reader).cluster_router))


def _source(spec: OvnSnatRuleSpec) -> str:
    return f"{spec.vpc} {spec.v4_ip_cidr} {spec.v6_ip_cidr} {spec.vpc_subnet or spec.ip_name}"


def _duplicate_snat(reader: Reader, me: User, spec: RuleSpec, eip: Lease) -> str:
    """Return a message if an older rule translates the same source on the same network. OVN would use only one."""
    for user, name in reader.by(_SOURCES, _source(spec)) if isinstance(spec, OvnSnatRuleSpec) else ():
        other = reader.query(eip_addresses, name) if user < me and user.key != me.key else None
        if other is not None and other.subnet == eip.subnet and ((other.v4 and eip.v4) or (other.v6 and eip.v6)):
            return f"the older {user} translates the same source: split the range with v4IpCidr and v6IpCidr"
    return ""


def _placement(reader: Reader, accepted: _Accepted) -> str | None:
    """Return None if the pod's node translates. Otherwise return why it does not, if the spec asks for that."""
    spec, inside, link = accepted.spec, accepted.target, accepted.translations[0].link
    if not isinstance(spec, OvnFipSpec) or spec.type == "centralized":
        return ""
    if not inside.mac:
        why = "the internal address is not a pod's"
    elif reader.query(eip_type, spec.ovn_eip) == "lrp" or reader.query(
        contention.in_use, spec.ovn_eip, contention.SHARED
    ):
        why = "the OvnEip has other users"
    elif (link is not None and not link.on_link) or reader.query(is_announced, spec.ovn_eip):
        why = "the physical network routes the OvnEip to the router port"
    elif not reader.query(uplinks.reaches, inside.node, accepted.eip.subnet):
        why = f"node {inside.node} has no bridge to subnet {accepted.eip.subnet}"
    else:
        return None
    return f"the gateway node translates, because {why}" if spec.type else ""


def _rows(reader: Reader, name: str, accepted: _Accepted, *, distributed: bool) -> Iterator[Item]:
    spec = accepted.spec
    if isinstance(spec, OvnDnatRuleSpec):
        ports = Forward(spec.protocol.lower() or "tcp", int(spec.external_port), int(spec.internal_port))
        yield from translations.forwarded(reader, name, accepted.translations, ports)
        return
    for one in accepted.translations:
        yield from translations.egress(reader, one)
        if isinstance(spec, OvnSnatRuleSpec):
            yield translations.snat_row(one)
            continue
        stateless = distributed and (bool(spec.type) or reader.query(_distributed_gateway))
        yield translations.floating_row(one, distributed=distributed, stateless=stateless)
        yield from translations.hairpin(reader, one, "tcp", one.external, one.internal)


def _distributed_gateway(reader: Reader) -> bool:
    """Return whether the ConfigMap makes floating IPs stateless by default. Memoised query."""
    config = enabled_config(reader)
    return config is not None and config.distributed


def _moves(reader: Reader, rule: Rule, vpc: str) -> bool:
    """Return whether the rule's load balancer is still on another router. Its deletion removes that reference."""
    return isinstance(rule, OvnDnatRule) and reader.get(takeover.BALANCERS, rule.metadata.name) not in (None, "", vpc)


def _untranslated(accepted: _Accepted) -> str:
    for version, outer, inner in ((4, accepted.eip.v4, accepted.target.v4), (6, accepted.eip.v6, accepted.target.v6)):
        if inner and not outer:
            return f"{inner} is not translated, because OvnEip {accepted.spec.ovn_eip} has no IPv{version} address"
    return ""


def _labels(accepted: _Accepted) -> dict[str, str | None]:
    return address_labels(accepted.eip.v4, accepted.eip.v6)


def _reason(kind: str, fault: Fault) -> str:
    return f"{kind}Incomplete" if fault.waits else f"Validate{kind}Failed"


def _condition(kind: str, fault: Fault | None, remark: str) -> Condition:
    if fault is None:
        return Condition(type="Ready", status="True", reason="Reconciled", message=presentable(remark))
    return Condition(type="Ready", status="False", reason=_reason(kind, fault), message=fault.message)


def _status(rule: Rule, accepted: _Accepted | None, condition: Condition, mac: str) -> Status:
    """Build the status. Its addresses are those of the rows, and `ready` waits until the rows are committed."""
    fields: dict[str, Any] = {"conditions": (condition,), "ready": condition.status == "True"}
    fields["vpc"] = accepted.target.vpc if accepted is not None else rule.status.vpc
    for one in accepted.translations if accepted is not None else ():
        prefix = f"v{address.family(one.external)}"
        fields[f"{prefix}_eip"] = one.external
        fields[f"{prefix}_ip_cidr" if isinstance(rule, OvnSnatRule) else f"{prefix}_ip"] = one.internal
    value: msgspec.Struct
    if isinstance(rule, OvnFip):
        value = OvnFipStatus(**fields, mac_address=mac)
    elif isinstance(rule, OvnSnatRule):
        value = OvnSnatRuleStatus(**fields)
    else:
        if accepted is not None and isinstance(spec := accepted.spec, OvnDnatRuleSpec):
            fields |= {"protocol": spec.protocol or "tcp", "ip_name": spec.ip_name}
            fields |= {"external_port": spec.external_port, "internal_port": spec.internal_port}
        value = OvnDnatRuleStatus(**fields)
    return Status(type(rule).__name__, rule.metadata.name, value, after_commit=accepted is not None)


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a write that would take a slot from another rule: an edit, or a new rule of the same second."""
    new, old = request.value, request.old
    if not request.changes_spec or new is None:
        return
    before = contention.slots_of(old.spec) if old is not None and old.spec.ovn_eip == new.spec.ovn_eip else ()
    for slot in set(contention.slots_of(new.spec)).difference(before):
        for user in contention.users(reader, new.spec.ovn_eip, slot):
            if user > user_of(new) and (user.kind, user.key) != (request.kind, request.key):
                message = f"{user} uses this address or port of OvnEip {new.spec.ovn_eip}: delete or edit it first"
                yield Denial("spec", message, CONFLICT)


def _incomplete_input(reader: Reader, _: str) -> Iterator[Item]:
    """Keep all translations while a dump lacks one of the kinds."""
    if any(unknown(reader, kind) for kind in ("ConfigMap", "OvnEip", *(kind.resource.kind for kind in _KINDS))):
        yield Hold(_UNKNOWN_SCOPE)


def _by_source(rule: OvnSnatRule) -> list[tuple[str, tuple[User, str]]]:
    return [] if rule.metadata.deleting else [(_source(rule.spec), (user_of(rule), rule.spec.ovn_eip))]


_OWNS: Final = {
    "NAT": ours,
    "Load_Balancer": marked_with(DNAT_MARK),
    "Logical_Router_Policy": marked_with(uplinks.MARK),
}

FEATURE: Final = Feature(
    name="ovn-nat",
    kinds=_KINDS,
    units=(
        Unit("ovn-fip", "OvnFip", partial(_rule, "OvnFip")),
        Unit("ovn-snat-rule", "OvnSnatRule", partial(_rule, "OvnSnatRule")),
        Unit("ovn-dnat-rule", "OvnDnatRule", partial(_rule, "OvnDnatRule")),
        Unit("ovn-nat-input", "Options", _incomplete_input),
        takeover.UNIT,
    ),
    indexes=(*contention.INDEXES, *translations.INDEXES, Catalogue(_SOURCES, "OvnSnatRule", _by_source)),
    facts=takeover.FACTS,
    owns=_OWNS,
    scopes={table: lambda row, _, own=own: (_UNKNOWN_SCOPE,) if own(row) else () for table, own in _OWNS.items()},  # type: ignore[misc]
    checks=tuple(Check(kind.resource.kind, _check) for kind in _KINDS),
)

"""OvnFip, OvnSnatRule and OvnDnatRule → validation, rows and status.

A rule can be edited in place. While the edited spec cannot be applied, the spec that was applied last stays in force.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile import delays, ecmp, inherited, priorities
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nat import balancers, contention, sources, takeover, translations, uplinks
from ovnbridge.compile.nat.contention import APPLIED, Rule, user_of
from ovnbridge.compile.nat.eip import address_labels, eip_type, is_announced
from ovnbridge.compile.nat.targets import RuleSpec, Target, target
from ovnbridge.compile.nat.translations import DNAT_MARK, Forward, Translation
from ovnbridge.compile.nodes.gateway_config import enabled_config
from ovnbridge.compile.options import PROTOCOLS, options, ours, unknown
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.vpcs import attachments, isolation
from ovnbridge.engine.admission import CONFLICT, Check, Denial, Request
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind, RowTest
from ovnbridge.engine.items import (
    Annotations,
    Event,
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
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import policies_at, with_id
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
from ovnbridge.model.numbers import port_in
from ovnbridge.model.ovn import Key
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.resource import OVN_DNAT_RULE, OVN_FIP, OVN_SNAT_RULE

_KINDS: Final = (Kind(OVN_FIP, OvnFip), Kind(OVN_SNAT_RULE, OvnSnatRule), Kind(OVN_DNAT_RULE, OvnDnatRule))
_UNKNOWN_SCOPE: Final = "nat"


class _Accepted(msgspec.Struct, frozen=True):
    """A spec whose rows can be written."""

    spec: RuleSpec
    eip: Lease
    target: Target
    translations: list[Translation]
    blocker: Fault | None
    """Why the rows cannot carry traffic yet."""
    lost_family: str | None = None
    """Why another object translates the internal address of one family."""
    standby: tuple[Translation, ...] = ()
    """The translations of an SNAT rule that has lost all its sources. They have no rows until the winner is gone."""


class _Placement(NamedTuple):
    """Where a rule is translated. `remark` says why that is not the pod's node, if the spec asks for it."""

    distributed: bool
    remark: str = ""


def _rule(kind: str, reader: Reader, name: str) -> list[Item]:
    """Compile a NAT rule. Kube-OVN's obsolete rows go first, and an invalid edit keeps the applied spec."""
    rule: Rule | None = reader.get(kind, name)
    if rule is None:
        return []
    leftovers = [] if _has_reserved_name(reader, rule) else takeover.leftovers(reader, rule)
    if rule.metadata.deleting:  # only Kube-OVN adds a finalizer to a rule
        return [*leftovers] or [Finalizer(kind, name, FINALIZER, present=False)]
    if delays.is_delayed(reader, kind, name):  # Only a tenant's rule waits. Its former target is withdrawn at once.
        waits = Condition(type="Ready", status="False", reason=delays.REASON, message=delays.MESSAGE)
        return [_status(rule, None, waits, "")]
    accepted = _accept(reader, rule, rule.spec)
    fault = accepted if isinstance(accepted, Fault) else accepted.blocker
    previous = contention.applied_spec(rule) if fault is not None and holder_of(rule) is None else None
    fallback = _accept(reader, rule, previous) if previous is not None else None
    if fault is not None and isinstance(fallback, _Accepted) and fallback.blocker is None:
        accepted = fallback
        fault = msgspec.structs.replace(fault, message=f"{fault.message}. The previous translation stays in force")
    items: list[Item] = []
    if fault is not None:
        items.append(warning(kind, name, _reason(kind, fault), fault))
    if isinstance(accepted, Fault):
        # The status locates the leftovers, so it stays until they are marked.
        if leftovers:
            return [*items, *leftovers]
        return [*items, _status(rule, None, _condition(kind, fault, ""), "")]
    if accepted.standby and accepted.lost_family:  # The webhook shows the fault as a warning.
        precedence = Fault("spec", accepted.lost_family, yields=True)
        items.append(Event(kind, name, "Normal", f"{kind}Standby", precedence.message, (precedence,)))
    placement = _placement(reader, accepted)
    built = list(_rows(reader, name, accepted, distributed=placement.distributed))
    wanted = {(item.table, item.key) for item in built if isinstance(item, Row)}
    leftovers = [row for row in leftovers if (row.table, row.key) not in wanted]
    if leftovers or _is_on_other_router(reader, rule, accepted.target.vpc):
        return [*items, *leftovers]
    applied = {annotation("vpc_eip"): accepted.spec.ovn_eip, APPLIED: msgspec.json.encode(accepted.spec).decode()}
    items += [*built, Annotations(kind, name, applied), Labels(kind, name, _labels(accepted))]
    remarks = (_untranslated_remark(accepted), accepted.lost_family, placement.remark)
    condition = _condition(kind, fault, "; ".join(filter(None, remarks)))
    mac = accepted.target.mac if placement.distributed else ""
    return [*items, *_moved_translation(rule, mac), _status(rule, accepted, condition, mac)]


def _moved_translation(rule: Rule, mac: str) -> Iterator[Item]:
    """Report that a floating IP moves between its pod's node and the gateway node. Conntrack entries do not follow."""
    was_ready = any(entry.reason == "Reconciled" for entry in rule.status.conditions)  # Kube-OVN records no place.
    if isinstance(rule, OvnFip) and was_ready and bool(rule.status.mac_address) != bool(mac):
        place = "the pod's node" if mac else "the gateway node"
        message = f"{place} translates from now on, so open connections can end"
        yield Event("OvnFip", rule.metadata.name, "Normal", "TranslationMoved", message)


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
    user = user_of(rule)
    if taken := contention.conflict(reader, user, inside.vpc, contention.slots_of(spec), eip=spec.ovn_eip):
        return Fault("spec.ovnEip", taken, yields=True)
    link = reader.query(uplinks.uplink, inside.vpc, eip.subnet)
    blocker = link_fault(reader, inside.vpc, eip.subnet, balancer=isinstance(spec, OvnDnatRuleSpec))
    if blocker is not None and link is None and reader.query(attachments.attached_subnets, inside.vpc):
        return blocker  # OVN would apply the rows on the port of another network
    kept: list[Translation] = []
    preceded: list[Translation] = []
    lost = None
    for outer, inner in pairs:
        external_subnet = link.subnet if link is not None else eip.subnet
        source = sources.source_of(inside.vpc, external_subnet, inner)
        if conflict := _source_conflict(reader, rule, spec, source):
            lost = conflict
            preceded.append(Translation(outer, inner, inside, link))
        else:
            kept.append(Translation(outer, inner, inside, link))
    if not kept and isinstance(spec, OvnSnatRuleSpec):  # The sources have egress, which is all that the rule promises.
        return _Accepted(spec, eip, inside, [], blocker or _gateway_fault(preceded), lost, tuple(preceded))
    if not kept:
        assert lost is not None
        return Fault("spec", lost, yields=True)
    blocker = blocker or _gateway_fault(kept) or _cluster_ip_fault(reader, spec, kept)
    return _Accepted(spec, eip, inside, kept, blocker, lost)


def _source_conflict(reader: Reader, rule: Rule, spec: RuleSpec, source: sources.Source) -> str | None:
    if isinstance(spec, OvnDnatRuleSpec):
        return None
    rank = sources.Rank(is_snat=isinstance(spec, OvnSnatRuleSpec), user=user_of(rule))
    return sources.conflict(reader, rank, source, sources.names_in(spec))


def _cluster_ip_fault(reader: Reader, spec: RuleSpec, kept: list[Translation]) -> Fault | None:
    """Return a fault if a rule leads to a cluster IP that it cannot serve. Only a forwarded port can."""
    if isinstance(spec, OvnSnatRuleSpec) or spec.ip_name:
        return None
    for translation in kept:
        services = translations.services_with_cluster_ip(reader, translation.internal)
        if not services:
            continue
        if isinstance(spec, OvnDnatRuleSpec) and translations.served_port(reader, translation, _forward(spec)):
            continue
        message = (
            f"{translation.internal} is the cluster IP of Service {services[0]}:"
            f" use an OvnDnatRule to a port of a Service in Vpc {translation.target.vpc}"
        )
        return Fault("spec", message, waits=True)
    return None


def _forward(spec: OvnDnatRuleSpec) -> Forward:
    return Forward(spec.protocol.lower() or "tcp", int(spec.external_port), int(spec.internal_port))


def usable_eip(reader: Reader, name: str) -> Lease | Fault:
    """Return the addresses of the OvnEip that a rule names, or why the rule cannot use it."""
    kind = reader.query(eip_type, name)
    lease = reader.query(eip_addresses, name)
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


def _gateway_fault(kept: list[Translation]) -> Fault | None:
    """Return a fault if no translated family has a physical gateway."""
    link = kept[0].link
    if link is None or any(link.gateway(address.family(translation.external) or 4) for translation in kept):
        return None
    message = f"subnet {link.subnet} has no gateway in the family of {kept[0].external}: add that family to it"
    return Fault("spec.ovnEip", message, waits=True)


def _syntax_fault(reader: Reader, rule: Rule, spec: RuleSpec) -> Fault | None:
    if not isinstance(spec, OvnDnatRuleSpec):
        return None
    if _has_reserved_name(reader, rule):
        return Fault("metadata.name", "a VPC's load balancer has a name of this form: give the rule another name")
    if spec.protocol.lower() not in ("", *PROTOCOLS):
        return Fault("spec.protocol", f"protocol {spec.protocol!r} is not valid: write tcp, udp or sctp")
    for field, text in (("externalPort", spec.external_port), ("internalPort", spec.internal_port)):
        if not port_in(text):
            return Fault(f"spec.{field}", f"{field} {text!r} is not valid: write a number from 1 to 65535")
    return None


def _has_reserved_name(reader: Reader, rule: Rule) -> bool:
    """Return whether the load balancer of an OvnDnatRule would replace one of a VPC."""
    name = rule.metadata.name
    of_vpc = name.startswith("vpc-") and name.endswith("-load")
    return isinstance(rule, OvnDnatRule) and (of_vpc or name in reader.query(_default_balancers))


@memoised
def _default_balancers(reader: Reader) -> frozenset[str]:
    """Return the names of the default VPC's load balancers."""
    return frozenset(options(reader).load_balancer_names(options(reader).cluster_router))


def _placement(reader: Reader, accepted: _Accepted) -> _Placement:
    """Return whether the pod's node translates. The gateway node translates everything but some floating IPs."""
    wanted = _wanted_placement(reader, accepted)
    if not isinstance(accepted.spec, OvnFipSpec) or not accepted.target.mac:
        return wanted
    external = accepted.translations[0].external
    distributed = inherited.is_distributed(reader, accepted.target.vpc, external, wanted=wanted.distributed)
    return wanted if distributed == wanted.distributed else _Placement(distributed=distributed)


def _wanted_placement(reader: Reader, accepted: _Accepted) -> _Placement:
    spec = accepted.spec
    if not isinstance(spec, OvnFipSpec) or spec.type == "centralized":
        return _Placement(distributed=False)
    reason = _reason_to_centralize(reader, accepted)
    if reason is None:
        return _Placement(distributed=True)
    if not spec.type:
        return _Placement(distributed=False)
    return _Placement(distributed=False, remark=f"the gateway node translates, because {reason}")


def _reason_to_centralize(reader: Reader, accepted: _Accepted) -> str | None:
    eip = accepted.spec.ovn_eip
    inside = accepted.target
    link = accepted.translations[0].link
    if not inside.mac:
        return "the internal address is not a pod's"
    if reader.query(eip_type, eip) == "lrp" or reader.query(contention.in_use, eip, contention.SHARED):
        return "the OvnEip has other users"
    if any(balancers.is_router_backend(reader, inside.vpc, host) for host in (inside.v4, inside.v6) if host):
        return "an OvnDnatRule or RouterLBRule leads to the same pod"
    if (link is not None and not link.on_link) or reader.query(is_announced, eip):
        return "the physical network routes the OvnEip to the router port"
    if not reader.query(uplinks.reaches, inside.node, accepted.eip.subnet):
        return f"node {inside.node} has no bridge to subnet {accepted.eip.subnet}"
    return None


def _rows(reader: Reader, name: str, accepted: _Accepted, *, distributed: bool) -> Iterator[Item]:
    spec = accepted.spec
    for translation in accepted.translations:
        if translation.link is not None and not translation.link.on_link:
            yield isolation.routed_address(translation.link.subnet, translation.external)
    if isinstance(spec, OvnDnatRuleSpec):
        yield from translations.forwarded(reader, name, accepted.translations, _forward(spec))
        return
    for translation in accepted.translations:
        yield from translations.egress(reader, translation)
        if isinstance(spec, OvnSnatRuleSpec):
            yield translations.snat_row(translation)
            continue
        stateless = distributed and prefers_stateless(reader, spec)
        yield translations.floating_row(translation, distributed=distributed, stateless=stateless)
        yield from translations.hairpin(reader, translation, "tcp", translation.external, translation.internal)


def prefers_stateless(reader: Reader, spec: OvnFipSpec) -> bool:
    """Return whether a floating IP does without conntrack while its pod's node translates."""
    return spec.type == "distributed" or (not spec.type and reader.query(_distributed_gateway))


@memoised
def _distributed_gateway(reader: Reader) -> bool:
    """Return whether the ConfigMap makes floating IPs stateless by default."""
    config = enabled_config(reader)
    return config is not None and config.distributed


def _is_on_other_router(reader: Reader, rule: Rule, vpc: str) -> bool:
    """Return whether the rule's load balancer is still on another router. Its deletion removes that reference."""
    return isinstance(rule, OvnDnatRule) and reader.get(takeover.BALANCERS, rule.metadata.name) not in (None, "", vpc)


def _untranslated_remark(accepted: _Accepted) -> str | None:
    for version, outer, inner in ((4, accepted.eip.v4, accepted.target.v4), (6, accepted.eip.v6, accepted.target.v6)):
        if inner and not outer:
            return f"{inner} is not translated, because OvnEip {accepted.spec.ovn_eip} has no IPv{version} address"
    return None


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
    fields["vpc"] = rule.status.vpc
    if accepted is not None:
        fields["vpc"] = accepted.target.vpc
        internal_field = "ip_cidr" if isinstance(rule, OvnSnatRule) else "ip"
        for translation in (*accepted.translations, *accepted.standby):
            version = address.family(translation.external)
            fields[f"v{version}_eip"] = translation.external
            fields[f"v{version}_{internal_field}"] = translation.internal
    value: msgspec.Struct
    if isinstance(rule, OvnFip):
        value = OvnFipStatus(**fields, mac_address=mac)
    elif isinstance(rule, OvnSnatRule):
        value = OvnSnatRuleStatus(**fields)
    else:
        if accepted is not None and isinstance(accepted.spec, OvnDnatRuleSpec):
            spec = accepted.spec
            fields |= {"protocol": spec.protocol or "tcp", "ip_name": spec.ip_name}
            fields |= {"external_port": spec.external_port, "internal_port": spec.internal_port}
        value = OvnDnatRuleStatus(**fields)
    return Status(type(rule).__name__, rule.metadata.name, value, after_commit=accepted is not None)


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Reject a write that would take a slot from another rule: an edit, or a new rule of the same second."""
    new = request.value
    old = request.old
    if not request.changes_spec or new is None:
        return
    before: tuple[str, ...] = ()
    if old is not None and old.spec.ovn_eip == new.spec.ovn_eip:
        before = contention.slots_of(old.spec)
    for slot in set(contention.slots_of(new.spec)).difference(before):
        for user in contention.users(reader, new.spec.ovn_eip, slot):
            if user > user_of(new) and (user.kind, user.key) != (request.kind, request.key):
                message = f"{user} uses this address or port of OvnEip {new.spec.ovn_eip}: delete or edit it first"
                yield Denial("spec", message, CONFLICT)


def _incomplete_input(reader: Reader, _: str) -> Iterator[Item]:
    """Keep all translations while a dump lacks one of the kinds."""
    if any(unknown(reader, kind) for kind in ("ConfigMap", "OvnEip", *(kind.resource.kind for kind in _KINDS))):
        yield Hold(_UNKNOWN_SCOPE)


def _unknown_scope(is_owned: RowTest, row: ActualRow, _: Key) -> tuple[str, ...]:
    return (_UNKNOWN_SCOPE,) if is_owned(row) else ()


_OWNS: Final = {
    "NAT": ours,
    "Load_Balancer": marked_with(DNAT_MARK, balancers.FRAGMENTS_MARK),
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
        balancers.FRAGMENTS_UNIT,
    ),
    indexes=(*contention.INDEXES, *translations.INDEXES, *sources.INDEXES, *balancers.INDEXES),
    facts=(*takeover.FACTS, *balancers.FACTS),
    owns=_OWNS,
    scopes={table: partial(_unknown_scope, is_owned) for table, is_owned in _OWNS.items()},
    checks=tuple(Check(kind.resource.kind, _check) for kind in _KINDS),
    not_in_kube_ovn=(
        with_id(uplinks.MARK),
        with_id(balancers.FRAGMENTS_MARK),
        policies_at(priorities.POD_TO_NEIGHBOUR),
    ),
    tables=(balancers.REMOVALS,),
)

"""Validates IptablesFIPRule, IptablesDnatRule and IptablesSnatRule, and records each accepted rule in its status.

The node agent applies what the status records. After an invalid edit the status stays, and so does the translation.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import msgspec

from ovnbridge.compile.gateways import iptables_eip, iptables_slots, nat_progress, nat_setup
from ovnbridge.compile.nat.eip import address_labels
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Annotations, Fault, Finalizer, Item, Labels, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesFIPRule, IptablesSnatRule
from ovnbridge.model.names import FINALIZER, annotation
from ovnbridge.model.nat_gateway import GATEWAY, PROTOCOLS, Rule, entries, internals, port_number, translations
from ovnbridge.model.resource import IPTABLES_DNAT_RULE, IPTABLES_FIP_RULE, IPTABLES_SNAT_RULE


def _rule(kind: str, reader: Reader, name: str) -> Iterator[Item]:
    """Compile a rule's status, which the gateway applies. An invalid edit keeps the recorded rule."""
    rule: Rule | None = reader.get(kind, name)
    if rule is None:
        return
    if rule.metadata.deleting:  # only Kube-OVN adds the finalizer
        yield Finalizer(kind, name, FINALIZER, present=False)
        return
    accepted = _accept(reader, rule)
    fault = None
    if isinstance(accepted, Fault):
        fault = accepted
        accepted = _recorded_rule(reader, rule)
        if accepted is rule:
            fault = msgspec.structs.replace(fault, message=f"{fault.message}. The previous translation stays in force")
        yield warning(kind, name, nat_progress.reason(kind, fault), fault)
    else:
        yield Annotations(kind, name, {annotation("vpc_eip"): rule.spec.eip})
    status = accepted.status
    gateway = accepted.status.nat_gw_dp
    labels = {GATEWAY: gateway, **address_labels(status.v4_ip, status.v6_ip)}
    if isinstance(accepted, IptablesDnatRule):
        labels[annotation("vpc_dnat_eport")] = accepted.status.external_port
    yield Labels(kind, name, {key: value or None for key, value in labels.items()})
    recorded = rule.status.nat_gw_dp == gateway and entries(rule) == translations(accepted)
    waiting = ""
    if gateway:
        wanted = translations(accepted)
        waiting = nat_progress.pending(reader, gateway, recorded=recorded, was_ready=rule.status.ready, wanted=wanted)
    remarks = dict.fromkeys((*_untranslated_remarks(accepted), *iptables_slots.precedences(reader, accepted)))
    ready = nat_progress.ready_condition(kind, fault, waiting, "; ".join(remarks))
    value = msgspec.structs.replace(status, conditions=(ready,), ready=ready.status == "True", redo="")
    yield Status(kind, name, value, after_commit=False)


def _with_status(rule: Rule, **fields: Any) -> Rule:
    return msgspec.structs.replace(rule, status=type(rule.status)(**fields))


def _recorded_rule(reader: Reader, rule: Rule) -> Rule:
    """Return the rule itself if its recorded addresses are still on its gateway, else the rule without a record."""
    recorded = translations(rule)
    if not recorded:
        return _with_status(rule)
    for translation in recorded:
        if not iptables_eip.has_address(reader, rule.status.nat_gw_dp, translation.external):
            return _with_status(rule)
    outside = filter(None, (rule.status.v4_ip, rule.status.v6_ip))
    return rule if all(map(address.host_family, outside)) else _with_status(rule)


def _accept(reader: Reader, rule: Rule) -> Rule | Fault:
    """Return the rule with the status that records its spec, or the spec's first error."""
    fields = _status_fields(rule)
    name = rule.spec.eip
    if isinstance(fields, Fault):
        return fields
    if not name:
        return Fault("spec.eip", "set eip to the name of an IptablesEIP")
    eip = reader.query(iptables_eip.placed, name)
    if eip is None:
        return Fault("spec.eip", f"IptablesEIP {name} does not exist: create it, or name another one", waits=True)
    if not eip.gateway:
        return Fault("spec.eip", f"IptablesEIP {name} is on no gateway yet: see its conditions", waits=True)
    accepted = _with_status(rule, nat_gw_dp=eip.gateway, v4_ip=eip.v4, v6_ip=eip.v6, **fields)
    wanted = translations(accepted)
    if not wanted:
        message = f"IptablesEIP {name} has no address in the family of {', '.join(_internal_addresses(rule).values())}"
        return Fault("spec.eip", f"{message}: use an EIP of the same family")
    for translation in wanted:
        version = address.family(translation.external)
        if version not in reader.query(_families, eip.gateway):
            message = f"the subnet of VpcNatGateway {eip.gateway} has no IPv{version} addresses: add a CIDR to it"
            return Fault("spec.eip", message, waits=True)
        if taken := iptables_slots.conflict(reader, rule, eip.gateway, translation):
            return Fault("spec.eip", taken, yields=True)
    return accepted


@memoised
def _families(reader: Reader, gateway: str) -> tuple[int, ...]:
    """Return the families in which a gateway reaches its VPC."""
    setup = reader.query(nat_setup.setup, gateway)
    if not isinstance(setup, nat_setup.Setup):
        return 4, 6
    return tuple(network.version for network in address.networks(setup.inner.cidr_block))


def _internal_addresses(rule: Rule) -> dict[int, str]:
    if isinstance(rule, IptablesSnatRule):
        return internals(rule.spec.internal_cidr, ranges=True)
    return internals(rule.spec.internal_ip, ranges=False)


def _status_fields(rule: Rule) -> dict[str, str] | Fault:
    """Return the status fields that repeat the spec."""
    inside = _internal_addresses(rule)
    if isinstance(rule, IptablesSnatRule):
        text = rule.spec.internal_cidr
        wrong = f"internalCIDR {text!r} is not valid: write an address or CIDR, or one of each family with a comma"
        return {"internal_cidr": text} if inside else Fault("spec.internalCIDR", wrong)
    text = rule.spec.internal_ip
    if not inside or any(address.special_range(str(address.network(host))) for host in inside.values()):
        advice = "write a unicast address, or one of each family with a comma"
        return Fault("spec.internalIp", f"internalIp {text!r} is not valid: {advice}")
    if isinstance(rule, IptablesFIPRule):
        return {"internal_ip": text}
    spec = rule.spec
    if spec.protocol.lower() not in ("", *PROTOCOLS):
        return Fault("spec.protocol", f"protocol {spec.protocol!r} is not valid: write tcp or udp")
    for field, port in (("externalPort", spec.external_port), ("internalPort", spec.internal_port)):
        if not port_number(port):
            return Fault(f"spec.{field}", f"{field} {port!r} is not valid: write a number from 1 to 65535")
    ports = {"external_port": spec.external_port, "internal_port": spec.internal_port}
    return {"internal_ip": text, "protocol": spec.protocol or "tcp", **ports}


def _untranslated_remarks(rule: Rule) -> Iterator[str]:
    for version, inside in _internal_addresses(rule).items():
        external = rule.status.v4_ip if version == 4 else rule.status.v6_ip
        if not external:
            yield f"{inside} is not translated, because the EIP has no IPv{version} address"


FEATURE: Final = Feature(
    name="iptables-rules",
    kinds=(
        Kind(IPTABLES_FIP_RULE, IptablesFIPRule, optional=True),
        Kind(IPTABLES_DNAT_RULE, IptablesDnatRule, optional=True),
        Kind(IPTABLES_SNAT_RULE, IptablesSnatRule, optional=True),
    ),
    units=tuple(Unit(f"iptables-{use}-rule", kind, partial(_rule, kind)) for kind, use in iptables_slots.KINDS.items()),
    indexes=iptables_slots.INDEXES,
)

"""Validates a QoSPolicy, and turns it into the limits of an IptablesEIP or a VpcNatGateway."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Finalizer, Item, Status, warning
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.nat_gateway import IptablesEIP, VpcNatGateway
from ovnbridge.model.crd.qos import BandwidthLimit, QoSPolicy, QoSPolicyStatus
from ovnbridge.model.names import FINALIZER
from ovnbridge.model.nat_gateway import Limit
from ovnbridge.model.numbers import decimal
from ovnbridge.model.resource import QOS_POLICY

_KIND: Final = "QoSPolicy"
_INVALID: Final = "ValidateQoSPolicyFailed"
_USERS: Final[IndexName[tuple[bool, str, str, str]]] = IndexName("qos-policy-users")
_FOR_EIP = "EIP"
_FOR_GATEWAY = "NATGW"
_INNER = "eth0"
_OUTER = "net1"
_LEAST_RATE = 0.001
_MAX_RATE = 1_000_000
_MAX_BURST: Final = 4000
"""In MiB. The kernel stores a burst in 32 bits."""


class Bound(msgspec.Struct, frozen=True):
    """The policy in force for an object, its limits, and why it is not the policy that the spec names."""

    name: str = ""
    limits: tuple[Limit, ...] = ()
    fault: Fault | None = None


def bound(reader: Reader, user: IptablesEIP | VpcNatGateway) -> Bound:
    """Return an object's policy. While the spec names an unusable policy, the previous one stays in force."""
    wanted = _usable_policy(reader, user, user.spec.qos_policy)
    if not isinstance(wanted, str):
        return wanted
    before = _usable_policy(reader, user, user.status.qos_policy)
    fault = Fault("spec.qosPolicy", wanted, waits=True)
    if isinstance(before, str):
        return Bound(fault=fault)
    return msgspec.structs.replace(before, fault=fault)


def _usable_policy(reader: Reader, user: IptablesEIP | VpcNatGateway, name: str) -> Bound | str:
    if not name:
        return Bound()
    policy = reader.get(QoSPolicy, name)
    needed = _FOR_EIP if isinstance(user, IptablesEIP) else _FOR_GATEWAY
    if policy is None:
        return f"QoSPolicy {name} does not exist: create it, or name another one"
    if policy.spec.binding_type != needed:
        return f"QoSPolicy {name} is not for this kind: name one with bindingType {needed}"
    if not policy.spec.shared:
        users_of_kind = (key for _, _, kind, key in reader.by(_USERS, name) if kind == type(user).__name__)
        first = next(users_of_kind, user.metadata.name)
        if first != user.metadata.name:
            return f"QoSPolicy {name} is not shared, and {first} uses it: name another one"
    limits = _limits(_rules_in_force(policy), needed)
    if isinstance(limits, Fault) or (not limits and policy.spec.bandwidth_limit_rules):
        return f"QoSPolicy {name} is not valid: see its conditions"
    return Bound(name, limits)


def _rules_in_force(policy: QoSPolicy) -> tuple[BandwidthLimit, ...]:
    """Return the rules of the spec, or those of the status while the spec is invalid."""
    if _spec_fault(policy) is not None:
        return policy.status.bandwidth_limit_rules
    rules = sorted(policy.spec.bandwidth_limit_rules, key=lambda rule: rule.name)
    return tuple(BandwidthLimit(**msgspec.structs.asdict(rule)) for rule in rules)


def _spec_fault(policy: QoSPolicy) -> Fault | None:
    if policy.spec.binding_type not in (_FOR_EIP, _FOR_GATEWAY):
        return Fault("spec.bindingType", "no object can use the policy: create it again with bindingType EIP or NATGW")
    limits = _limits(policy.spec.bandwidth_limit_rules, policy.spec.binding_type)
    return limits if isinstance(limits, Fault) else None


def _limits(rules: Iterable[BandwidthLimit], binding: str) -> tuple[Limit, ...] | Fault:
    limits = []
    for index, rule in enumerate(rules):
        limit = _limit(rule, binding)
        if isinstance(limit, Fault):
            return Fault(f"spec.bandwidthLimitRules[{index}].{limit.field}", f"rule {rule.name!r}: {limit.message}")
        limits.append(limit)
    return tuple(limits)


def _limit(rule: BandwidthLimit, binding: str) -> Limit | Fault:
    """Return a rule's limit, or an invalid field of the rule and what to do about it."""
    if decimal(rule.rate_max, _LEAST_RATE, _MAX_RATE) is None:
        return Fault("rateMax", f"set rateMax to a number of Mbit/s from {_LEAST_RATE} to {_MAX_RATE}")
    if rule.burst_max and decimal(rule.burst_max, 0, _MAX_BURST) is None:
        return Fault("burstMax", f"set burstMax to a number of MiB up to {_MAX_BURST}, or remove it")
    if rule.direction not in ("ingress", "egress"):
        return Fault("direction", "set direction to ingress or egress")
    if rule.interface not in ("", _INNER, _OUTER):
        advice = f"set interface to {_INNER} for the VPC or {_OUTER} for the external network, or remove it"
        return Fault("interface", advice)
    received = rule.direction == "ingress"
    limit = Limit(
        rate=round(float(rule.rate_max) * 10**6),
        burst=round(float(rule.burst_max or 0) * 2**20),
        priority=rule.priority,
        inner=binding == _FOR_GATEWAY and (rule.interface == _INNER or (received and not rule.interface)),
        received=received,
    )
    if not rule.match_type:
        return limit
    side, _, cidr = rule.match_value.partition(" ")
    if rule.match_type != "ip" or side not in ("src", "dst") or address.family(cidr) is None:
        return Fault("matchValue", "set matchType to ip, and matchValue to src or dst, a space and a CIDR")
    network = str(address.network(cidr))
    return msgspec.structs.replace(limit, side="saddr" if side == "src" else "daddr", cidr=network)


def _policy(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a QoSPolicy's status. Its finalizer stays while an EIP or a gateway uses it."""
    policy = reader.get(QoSPolicy, name)
    if policy is None:
        return
    if policy.metadata.deleting:
        users = reader.by(_USERS, name)
        if not users:
            yield Finalizer(_KIND, name, FINALIZER, present=False)
            return
        _, _, user_kind, _ = users[0]
        message = deletion.in_use(f"QoSPolicy {name}", user_kind, [key for *_, key in users])
        yield deletion.waits(_KIND, name, message)
    yield Finalizer(_KIND, name, FINALIZER)
    ready = Condition(type="Ready", status="True", reason="Reconciled")
    if fault := _spec_fault(policy):
        yield warning(_KIND, name, _INVALID, fault)
        ready = Condition(type="Ready", status="False", reason=_INVALID, message=fault.message)
    status = QoSPolicyStatus(
        bandwidth_limit_rules=_rules_in_force(policy),
        shared=policy.spec.shared,
        binding_type=policy.spec.binding_type,
        conditions=(ready,),
    )
    yield Status(_KIND, name, status, after_commit=False)


def _by_policy(user: IptablesEIP | VpcNatGateway) -> Iterator[tuple[str, tuple[bool, str, str, str]]]:
    """List an object under its policies. One that has the policy already sorts first, then the oldest."""
    meta = user.metadata
    current = user.status.qos_policy
    for name in {user.spec.qos_policy, current} - {""}:
        yield name, (name != current, meta.creation_timestamp, type(user).__name__, meta.name)


FEATURE: Final = Feature(
    name="qos-policy",
    kinds=(Kind(QOS_POLICY, QoSPolicy, optional=True),),
    units=(Unit("qos-policy", _KIND, _policy),),
    indexes=(_USERS.catalogue("IptablesEIP", _by_policy), _USERS.catalogue("VpcNatGateway", _by_policy)),
)

"""SwitchLBRule → the Service that makes it work (spec A.14, D.11): a load balancer on an address inside a VPC.

The Service `slr-<rule>` has no cluster IP; an annotation names its address, and `compile/service.py` balances it as any
other. Kubernetes finds its endpoints by the rule's selector; those that the rule lists are a slice of ours.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import lb_health, lb_service
from ovnbridge.compile.service import ROUTER_NOTE, SWITCH_VIP_NOTE, subnets_around
from ovnbridge.compile.vip import SWITCH_LB
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.loadbalancer import SwitchLBRule
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE, SWITCH_LB_RULE, VIP

PREFIX: Final = "slr-"
"""Of the names of such Services."""
_KIND: Final = "SwitchLBRule"
_COPIED: Final = (ROUTER_NOTE, annotation("logical_switch"), lb_health.NOTE)


def _rule(reader: Reader, name: str) -> Iterator[Item]:
    rule = reader.get(SwitchLBRule, name)
    if rule is None or rule.metadata.deleting:
        return
    spec = rule.spec
    if wrong := tuple(_faults(rule)):
        yield from lb_service.outcome(rule, "", wrong)
        return
    notes = {SWITCH_VIP_NOTE: spec.vip, **{note: rule.metadata.annotation(note) or None for note in _COPIED}}
    key = f"{spec.namespace or 'default'}/{PREFIX}{name}"
    yield from lb_service.items(reader, key, spec, notes, [host_family(vip) or 4 for vip in _vips(rule)])
    yield from lb_service.outcome(rule, key, tuple(_unanswered(reader, rule)))


def _unanswered(reader: Reader, rule: SwitchLBRule) -> Iterator[Fault]:
    """Addresses that pods of the same subnet look for on their switch, where nobody answers for them."""
    for vip in _vips(rule):
        for subnet in reader.query(subnets_around, vip):
            held = [reader.get(Vip, key) for key in reader.by("vip-address", f"{subnet}|{vip}")]
            if not any(found is not None and found.spec.type == SWITCH_LB for found in held):
                message = f"{vip} is an address of subnet {subnet}: reserve it with a Vip of type {SWITCH_LB}"
                yield Fault("spec.vip", message, waits=True)


def _vips(rule: SwitchLBRule) -> list[str]:
    return [vip.strip() for vip in rule.spec.vip.split(",")]


def _faults(rule: SwitchLBRule) -> Iterator[Fault]:
    for vip in _vips(rule):
        if host_family(vip) is None:
            yield Fault("spec.vip", f"vip {vip!r} is not an address")
    yield from lb_service.faults(rule.spec)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    return lb_service.leftover(reader, key, SwitchLBRule, PREFIX, SWITCH_VIP_NOTE)


FEATURE = Feature(
    name="switch-lb-rule",
    kinds=(
        Kind(SWITCH_LB_RULE, SwitchLBRule, optional=True),
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        Kind(VIP, Vip),
    ),
    units=(lb_health.UNIT, Unit("switch-lb-rule", _KIND, _rule), Unit("switch-lb-service", "Service", _service)),
)

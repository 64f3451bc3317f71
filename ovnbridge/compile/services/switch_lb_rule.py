"""Compiles a SwitchLBRule into the Service `slr-<rule>`: a load balancer on an address inside a VPC.

The Service is headless. An annotation has its address, and `service.py` compiles it like any other Service.
Kubernetes finds the endpoints for a selector. The controller writes an EndpointSlice for endpoints that the rule lists.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import SLICES_BY_SERVICE, VIPS_BY_ADDRESS
from ovnbridge.compile.services import health_checks, rule_service
from ovnbridge.compile.services.placement import ROUTER_NOTE, SWITCH_NOTE, placement, vpc_exists, vpc_of_service
from ovnbridge.compile.services.rule_service import WRITES
from ovnbridge.compile.services.service import subnets_around
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.workloads.vip import SWITCH_LB
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import contains, host_family
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.loadbalancer import SwitchLBRule
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, SERVICE, SWITCH_LB_RULE, VIP
from ovnbridge.model.service import SWITCH_VIP_NOTE

PREFIX: Final = "slr-"
"""Name prefix of the rules' Services."""
_KIND: Final = "SwitchLBRule"
_COPIED: Final = (ROUTER_NOTE, SWITCH_NOTE, health_checks.NOTE)


def _rule(reader: Reader, name: str) -> Iterator[Item]:
    rule = reader.get(SwitchLBRule, name)
    if rule is None or rule.metadata.deleting:
        return
    spec = rule.spec
    if faults := tuple(_faults(rule)):
        yield from rule_service.outcome(rule, "", faults)
        return
    annotations = {SWITCH_VIP_NOTE: spec.vip, **{note: rule.metadata.annotation(note) or None for note in _COPIED}}
    key = f"{spec.namespace or 'default'}/{PREFIX}{name}"
    vip_families = [host_family(vip) or 4 for vip in _vips(rule)]
    yield from rule_service.items(reader, key, spec, annotations, vip_families)
    obstacles = (
        *rule_service.without_load_balancers(reader),
        *_placement_faults(reader, rule, key),
        *_missing_vip_faults(reader, rule, key),
    )
    yield from rule_service.outcome(rule, key, obstacles)


def _placement_faults(reader: Reader, rule: SwitchLBRule, key: str) -> Iterator[Fault]:
    """Yield an error for a missing VPC or subnet, or for an endpoint that is only in another VPC."""
    vpc, fault = reader.query(placement, key)
    if fault is not None:
        yield fault
    if vpc and not vpc_exists(reader, vpc):
        yield Fault("spec", f"the rule's subnet is in Vpc {vpc!r}, which does not exist: create it", waits=True)
    if not reader.any(SLICES_BY_SERVICE, key) or any(map(rule.metadata.annotation, (ROUTER_NOTE, SWITCH_NOTE))):
        return
    for endpoint in rule.spec.endpoints:
        if not _subnets(reader, vpc, endpoint) and reader.query(subnets_around, endpoint):
            message = (
                f"the rule is in Vpc {vpc}, and endpoint {endpoint} is in none of its subnets: "
                f"set the rule's Vpc in its annotation {ROUTER_NOTE}"
            )
            yield Fault("spec.endpoints", message, waits=True)
            return


def _subnets(reader: Reader, vpc: str, host: str) -> list[str]:
    """Return a VPC's subnets whose CIDR contains an address."""
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc))
    return [view.name for view in views if view and view.is_ovn and contains(view.cidr_block, host)]


def _missing_vip_faults(reader: Reader, rule: SwitchLBRule, key: str) -> Iterator[Fault]:
    """Yield an error for each VIP inside a subnet that has no `switch_lb_vip` Vip to answer ARP requests."""
    slices = (reader.get(EndpointSlice, name) for name in reader.by(SLICES_BY_SERVICE, key))
    has_endpoints = any(endpoint_slice is not None and endpoint_slice.endpoints for endpoint_slice in slices)
    vpc = vpc_of_service(reader, key) if has_endpoints else ""
    for vip in _vips(rule):
        subnets = _subnets(reader, vpc, vip) if vpc else reader.query(subnets_around, vip)
        for subnet in subnets:
            holders = [reader.get(Vip, name) for name in reader.by(VIPS_BY_ADDRESS, f"{subnet}|{vip}")]
            if not any(holder is not None and holder.spec.type == SWITCH_LB for holder in holders):
                message = f"{vip} is an address of subnet {subnet}: reserve it with a Vip of type {SWITCH_LB}"
                yield Fault("spec.vip", message, waits=True)


def _vips(rule: SwitchLBRule) -> list[str]:
    return [vip.strip() for vip in rule.spec.vip.split(",")]


def _faults(rule: SwitchLBRule) -> Iterator[Fault]:
    for vip in _vips(rule):
        if host_family(vip) is None:
            yield Fault("spec.vip", f"vip {vip!r} is not an address")
    yield from rule_service.faults(rule.spec)


def _leftover_service(reader: Reader, key: str) -> Iterator[Item]:
    return rule_service.leftover(reader, key, SwitchLBRule, PREFIX, SWITCH_VIP_NOTE)


FEATURE = Feature(
    name="switch-lb-rule",
    kinds=(
        Kind(SWITCH_LB_RULE, SwitchLBRule, optional=True),
        Kind(SERVICE, Service),
        Kind(ENDPOINT_SLICE, EndpointSlice),
        rule_service.ENDPOINTS_KIND,
        Kind(VIP, Vip),
    ),
    units=(
        health_checks.UNIT,
        Unit("switch-lb-rule", _KIND, _rule),
        Unit("switch-lb-service", "Service", _leftover_service),
    ),
    indexes=(health_checks.INDEX,),
    writes=WRITES,
)

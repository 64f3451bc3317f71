"""Compiles a RouterLBRule into the Service `rlr-<rule>`: a load balancer on an external address of a VPC's router.

An annotation of the Service has the address of the rule's OvnEip. `services/service.py` adds it to the VPC's switch
load balancers, and to a separate router load balancer, so that no other Service is reachable from outside.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.addresses.slots import port_slot
from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nat import contention, uplinks
from ovnbridge.compile.nat.rules import link_fault, usable_eip
from ovnbridge.compile.options import unknown
from ovnbridge.compile.services import rule_service
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.services.placement import ROUTER_NOTE
from ovnbridge.compile.services.rule_service import WRITES
from ovnbridge.compile.vpcs.isolation import routed_address
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Absent, Annotations, Fault, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import Lease
from ovnbridge.model.address import host_family, join
from ovnbridge.model.crd.loadbalancer import RouterLBRule
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.resource import OVN_EIP, ROUTER_LB_RULE, SERVICE, VPC
from ovnbridge.model.service import ROUTER_VIP_NOTE, destinations

_PREFIX: Final = "rlr-"
_KIND: Final = "RouterLBRule"


def _rule(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a RouterLBRule to a Service whose VIPs are the addresses of its OvnEip."""
    rule = reader.get(RouterLBRule, name)
    if rule is None or rule.metadata.deleting:
        return
    spec = rule.spec
    key = f"{spec.namespace or 'default'}/{_PREFIX}{name}"
    lease = usable_eip(reader, spec.ovn_eip)
    if not spec.ovn_eip:  # Emptying the field detaches the rule, as in Kube-OVN.
        detached = Fault("spec.ovnEip", "the rule serves nothing until ovnEip names an OvnEip", waits=True)
        yield from rule_service.outcome(rule, "", (*rule_service.faults(spec), detached))
        service = reader.get(Service, key)
        if service is not None and service.metadata.annotation(ROUTER_VIP_NOTE):
            yield Absent("Service", key)
        else:
            yield _record(name, None)
        return
    faults = (*rule_service.faults(spec), *_conflicts(reader, rule)) or tuple(_missing_dependency(reader, rule, lease))
    if faults or isinstance(lease, Fault):
        yield from rule_service.outcome(rule, "", faults)
        if reader.get(Service, key) is None:
            yield _record(name, None)
        elif _serves_lost_port(reader, rule, key):
            yield Absent("Service", key)
        return
    vips = [vip for vip in (lease.v4, lease.v6) if vip]
    link = reader.query(uplinks.uplink, spec.vpc, lease.subnet)
    if link is not None:
        yield from _through_uplink(reader, link, key, vips)
    annotations = {ROUTER_VIP_NOTE: ",".join(vips), ROUTER_NOTE: spec.vpc}
    yield from rule_service.items(reader, key, spec, annotations, [host_family(vip) or 4 for vip in vips])
    yield _record(name, msgspec.json.encode(spec).decode())
    unreachable = filter(None, [link_fault(reader, spec.vpc, lease.subnet, balancer=True)])
    yield from rule_service.outcome(rule, key, (*rule_service.without_load_balancers(reader), *unreachable))


def _through_uplink(reader: Reader, link: uplinks.Uplink, service: str, vips: list[str]) -> Iterator[Item]:
    """Yield what leads outside clients to the router, and the endpoints' replies back through the same port."""
    if not link.on_link:
        yield from (routed_address(link.subnet, vip) for vip in vips)
    slices = filter(None, (permitted_slice(reader, name) for name in reader.by(SLICES_BY_SERVICE, service)))
    for endpoint in destinations(slices):
        replies = f" && {endpoint.protocol}.src == {endpoint.port}"
        yield from uplinks.egress(reader, link, endpoint.address, uplinks.PORT, replies)


def _missing_dependency(reader: Reader, rule: RouterLBRule, lease: Lease | Fault) -> Iterator[Fault]:
    """Yield the first dependency that the Service lacks. Clients inside the VPC do not need a working port."""
    if reader.get(Vpc, rule.spec.vpc) is None:
        yield Fault("spec.vpc", f"there is no Vpc {rule.spec.vpc!r}", waits=True)
    elif isinstance(lease, Fault):
        yield lease
    elif fault := link_fault(reader, rule.spec.vpc, lease.subnet, balancer=True):
        link = reader.query(uplinks.uplink, rule.spec.vpc, lease.subnet)
        if link is None or not link.problem:
            yield fault


def _conflicts(reader: Reader, rule: RouterLBRule) -> Iterator[Fault]:
    """Yield an error if the OvnEip belongs to another VPC, or an older object uses one of the ports."""
    spec = rule.spec
    slots = [port_slot(port.protocol, port.port) for port in spec.ports]
    if taken := contention.conflict(reader, contention.user_of(rule), spec.vpc, slots, eip=spec.ovn_eip):
        yield Fault("spec.ports", taken, yields=True)


def _serves_lost_port(reader: Reader, rule: RouterLBRule, key: str) -> bool:
    """Return whether the Service of a rule with errors serves an address or port that the rule no longer has.

    Otherwise the Service stays as it was before the rejected edit.
    """
    service = reader.get(Service, key)
    served = service.metadata.annotation(ROUTER_VIP_NOTE) if service is not None else ""
    if service is None or not served or unknown(reader, OVN_EIP.kind):
        return False
    applied = contention.applied_balancer_spec(rule)
    eip = (applied or rule.spec).ovn_eip
    lease = reader.query(eip_addresses, eip)
    if lease is None or served != join(lease.v4, lease.v6):
        return applied is not None  # Release 0.2.0 kept no record, so the Service may be that of an earlier spec.
    slots = [port_slot(port.protocol, port.port) for port in service.spec.ports or ()]
    vpc = service.metadata.annotation(ROUTER_NOTE)
    return bool(contention.conflict(reader, contention.user_of(rule), vpc, slots, eip=eip))


def _record(name: str, applied: str | None) -> Annotations:
    return Annotations(_KIND, name, {contention.APPLIED: applied})


def _leftover_service(reader: Reader, key: str) -> Iterator[Item]:
    return rule_service.leftover(reader, key, RouterLBRule, _PREFIX, ROUTER_VIP_NOTE)


FEATURE = Feature(
    name="router-lb-rule",
    kinds=(
        Kind(ROUTER_LB_RULE, RouterLBRule, optional=True),
        Kind(SERVICE, Service),
        rule_service.ENDPOINTS_KIND,
        Kind(OVN_EIP, OvnEip),
        Kind(VPC, Vpc),
    ),
    units=(Unit("router-lb-rule", _KIND, _rule), Unit("router-lb-service", "Service", _leftover_service)),
    indexes=contention.INDEXES,
    writes=WRITES,
)

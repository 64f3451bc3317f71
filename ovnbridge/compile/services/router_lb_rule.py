"""Compiles a RouterLBRule into the Service `rlr-<rule>`: a load balancer on an external address of a VPC's router.

An annotation of the Service holds the address of the rule's OvnEip. `service.py` adds it to the VPC's switch load
balancers, and to a separate router load balancer, so that no other Service is reachable from outside.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.lease import eip_lease
from ovnbridge.compile.services import rule_service as lb_service
from ovnbridge.compile.services.placement import ROUTER_NOTE
from ovnbridge.compile.services.rule_service import WRITES
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.loadbalancer import RouterLBRule
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.resource import OVN_EIP, ROUTER_LB_RULE, SERVICE, VPC
from ovnbridge.model.service import ROUTER_VIP_NOTE

_PREFIX: Final = "rlr-"
_KIND: Final = "RouterLBRule"


def _rule(reader: Reader, name: str) -> Iterator[Item]:
    rule = reader.get(RouterLBRule, name)
    if rule is None or rule.metadata.deleting:
        return
    spec = rule.spec
    eip = reader.get(OvnEip, spec.ovn_eip)
    lease = eip_lease(eip) if eip is not None else None
    error = (*lb_service.faults(spec), *_conflicts(reader, rule)) or tuple(_missing(reader, rule, eip))
    if error or lease is None:
        yield from lb_service.outcome(rule, "", error)
        return
    vips = [vip for vip in (lease.v4, lease.v6) if vip]
    annotations = {ROUTER_VIP_NOTE: ",".join(vips), ROUTER_NOTE: spec.vpc}
    key = f"{spec.namespace or 'default'}/{_PREFIX}{name}"
    yield from lb_service.items(reader, key, spec, annotations, [host_family(vip) or 4 for vip in vips])
    yield from lb_service.outcome(rule, key)


def _missing(reader: Reader, rule: RouterLBRule, eip: OvnEip | None) -> Iterator[Fault]:
    """Yield the rule's unmet dependencies."""
    spec = rule.spec
    if reader.get(Vpc, spec.vpc) is None:
        yield Fault("spec.vpc", f"there is no Vpc {spec.vpc!r}", waits=True)
    elif eip is None:
        yield Fault("spec.ovnEip", f"there is no OvnEip {spec.ovn_eip!r}", waits=True)
    elif eip.spec.type == "lsp":
        message = f"OvnEip {spec.ovn_eip} is a node's gateway port: use one of type nat or lrp"
        yield Fault("spec.ovnEip", message, waits=True)
    elif (lease := eip_lease(eip)) is None:
        message = f"OvnEip {spec.ovn_eip} has no address yet: wait, or set spec.v4Ip or spec.v6Ip"
        yield Fault("spec.ovnEip", message, waits=True)
    else:
        port = reader.get(OvnEip, f"{spec.vpc}-{lease.subnet}")
        if port is None or eip_lease(port) is None:
            message = (
                f"the router of Vpc {spec.vpc} has no port in subnet {lease.subnet}: set spec.enableExternal of the Vpc"
            )
            yield Fault("spec.vpc", message, waits=True)


def _conflicts(reader: Reader, rule: RouterLBRule) -> Iterator[Fault]:
    """Yield an error for each port that an older rule uses on the same OvnEip."""
    mine = {(port.port, port.protocol.upper() or "TCP") for port in rule.spec.ports}
    age = (rule.metadata.creation_timestamp, rule.metadata.name)
    for name in reader.by("router-lb-rule-eip", rule.spec.ovn_eip):
        other = reader.get(RouterLBRule, name)
        if other is not None and (other.metadata.creation_timestamp, name) < age:
            for port in other.spec.ports:
                if (port.port, port.protocol.upper() or "TCP") in mine:
                    message = f"RouterLBRule {name} already uses port {port.port} of OvnEip {rule.spec.ovn_eip}"
                    yield Fault("spec.ports", message)


def _service(reader: Reader, key: str) -> Iterator[Item]:
    return lb_service.leftover(reader, key, RouterLBRule, _PREFIX, ROUTER_VIP_NOTE)


def _by_eip(rule: RouterLBRule) -> tuple[str, ...]:
    return (rule.spec.ovn_eip,)


FEATURE = Feature(
    name="router-lb-rule",
    kinds=(
        Kind(ROUTER_LB_RULE, RouterLBRule, optional=True),
        Kind(SERVICE, Service),
        lb_service.ENDPOINTS_KIND,
        Kind(OVN_EIP, OvnEip),
        Kind(VPC, Vpc),
    ),
    units=(Unit("router-lb-rule", _KIND, _rule), Unit("router-lb-service", "Service", _service)),
    indexes=(Index("router-lb-rule-eip", _KIND, _by_eip),),
    writes=WRITES,
)

"""Resolves the internal side of a NAT rule: a pod's IP object, a Vip, a subnet or plain addresses."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from ovnbridge.compile.lease import lease_of, vip_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.spec import described
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.ovn_nat import OvnDnatRuleSpec, OvnFipSpec, OvnSnatRuleSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import is_ovn

RuleSpec: TypeAlias = OvnFipSpec | OvnSnatRuleSpec | OvnDnatRuleSpec


class Target(msgspec.Struct, frozen=True):
    """The internal addresses of a rule. `v4` and `v6` are CIDRs only in an OvnSnatRule.

    `port` is the name of the IP object or Vip. Only an IP object has `mac` and `node`.
    """

    vpc: str
    v4: str
    v6: str
    port: str = ""
    mac: str = ""
    node: str = ""


def target(reader: Reader, spec: RuleSpec) -> Target | Fault:
    """Return what a rule translates, or why that is not known. The fields have Kube-OVN's order of precedence."""
    if not isinstance(spec, OvnSnatRuleSpec):
        if spec.ip_name and spec.ip_type == "vip":
            return _of_vip(reader, spec.ip_name)
        if spec.ip_name:
            return _of_ip(reader, spec.ip_name)
        if spec.v4_ip or spec.v6_ip:
            ip_fields = {"v4Ip": spec.v4_ip, "v6Ip": spec.v6_ip}
            return _of_addresses(reader, spec.vpc, ip_fields, ranges=False)
        return Fault("spec.ipName", "the rule has no internal address: set ipName, or vpc with v4Ip or v6Ip")
    named: Target | Fault | None = None
    if spec.vpc_subnet:
        named = _of_subnet(reader, spec.vpc_subnet)
    elif spec.ip_name:
        named = _of_ip(reader, spec.ip_name)
    if spec.v4_ip_cidr or spec.v6_ip_cidr:
        vpc = spec.vpc or (named.vpc if isinstance(named, Target) else "")
        if not vpc and isinstance(named, Fault):
            return named
        cidr_fields = {"v4IpCidr": spec.v4_ip_cidr, "v6IpCidr": spec.v6_ip_cidr}
        return _of_addresses(reader, vpc, cidr_fields, ranges=True)
    return named or Fault("spec", "the rule has no source: set vpcSubnet, ipName, or vpc with v4IpCidr or v6IpCidr")


def _of_addresses(reader: Reader, vpc: str, given: dict[str, str], *, ranges: bool) -> Target | Fault:
    family_of = address.family if ranges else address.host_family
    expected = "address or CIDR" if ranges else "address"
    texts = []
    for version, (field, text) in zip((4, 6), given.items()):
        if text and family_of(text) != version:
            return Fault(f"spec.{field}", f"{field} {text!r} is not an IPv{version} {expected}")
        texts.append(address.normalise(text) if "/" in text else text)
    if not vpc:
        return Fault("spec.vpc", "set vpc to the VPC of the internal addresses")
    if reader.query(_missing_vpc, vpc):
        return Fault("spec.vpc", f"Vpc {vpc} does not exist: create it", waits=True)
    return Target(vpc, *texts)


def _of_ip(reader: Reader, name: str) -> Target | Fault:
    ip = lease_of(reader, name)
    if ip is None or ip.metadata.deleting:
        advice = "a pod's IP object is named POD.NAMESPACE; for a Vip, set ipType to vip"
        return Fault("spec.ipName", f"IP object {name} does not exist: {advice}", waits=True)
    spec = ip.spec
    vpc = reader.query(_routing_vpc, ip.spec.subnet, "spec.ipName")
    if isinstance(vpc, Fault):
        return vpc
    return Target(vpc, spec.v4_ip_address, spec.v6_ip_address, name, spec.mac_address, spec.node_name)


def _of_vip(reader: Reader, name: str) -> Target | Fault:
    vip = reader.get(Vip, name)
    lease = vip_lease(vip) if vip is not None else None
    if lease is None:
        return Fault("spec.ipName", f"Vip {name} does not exist or has no address: create it", waits=True)
    vpc = reader.query(_routing_vpc, lease.subnet, "spec.ipName")
    return vpc if isinstance(vpc, Fault) else Target(vpc, lease.v4, lease.v6, name)


def _of_subnet(reader: Reader, name: str) -> Target | Fault:
    vpc = reader.query(_routing_vpc, name, "spec.vpcSubnet")
    subnet = reader.query(described, name)
    if isinstance(vpc, Fault):
        return vpc
    assert subnet is not None
    try:
        return Target(vpc, *address.split(address.normalise(subnet.spec.cidr_block)))
    except ValueError:
        return Fault("spec.vpcSubnet", f"subnet {name} has no valid cidrBlock: correct the subnet", waits=True)


@memoised
def _routing_vpc(reader: Reader, name: str, field: str) -> str | Fault:
    """Return the VPC whose router is the gateway of a subnet.

    This reads the spec without validating it, so that an invalid edit of the subnet does not remove translations.
    """
    subnet = reader.query(described, name)
    if subnet is None:
        return Fault(field, f"subnet {name} does not exist: create it", waits=True)
    spec = subnet.spec
    if not is_ovn(spec.provider) or (spec.vlan and not (spec.logical_gateway or spec.u2o_interconnection)):
        return Fault(field, f"no VPC routes the packets of subnet {name}: use an overlay subnet, or set logicalGateway")
    vpc = spec.vpc or options(reader).cluster_router
    if reader.query(_missing_vpc, vpc):
        return Fault(field, f"Vpc {vpc} of subnet {name} does not exist: create it", waits=True)
    return vpc


@memoised
def _missing_vpc(reader: Reader, name: str) -> bool:
    """Return whether a Vpc is absent. Rules then do not depend on the Vpc's status."""
    return reader.get(Vpc, name) is None

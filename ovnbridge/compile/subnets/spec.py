"""Applies defaults to a Subnet's spec and validates it, without regard to other objects.

The controller, the webhook and `doctor` share these functions. `conflicts.py` has the checks against other objects.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.options import Options, options
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import NatOutgoingPolicyRule, Subnet, SubnetSpec, SubnetStatus
from ovnbridge.model.names import OVN_PROVIDER, is_ovn

DISTRIBUTED: Final = "distributed"
CENTRALIZED: Final = "centralized"
INVALID: Final = "ValidateLogicalSwitchFailed"
"""Reason of every validation error of a Subnet."""
NO_EFFECT: Final = "NoEffectInVpc"
"""Reason of the event for a setting that works only in the default VPC."""
_PROTOCOLS: Final = ("", address.IPV4, address.IPV6, address.DUAL, address.MAC_ONLY)


class SubnetProblem(msgspec.Struct, frozen=True):
    """Why a subnet is invalid or not ready. `reason` is the reason of its conditions."""

    reason: str
    fault: Fault


def default_spec(name: str, spec: SubnetSpec, opts: Options) -> SubnetSpec:
    """Return the spec with defaults applied. Raise ValueError if `cidrBlock` or `gateway` is malformed."""
    changes: dict[str, object] = {}
    if spec.cidr_block:
        cidr = address.normalise(_with_flag_family(name, spec.cidr_block, opts))
        gateway = address.default_gateway(cidr, spec.gateway)
        changes |= {
            "cidr_block": cidr,
            "gateway": gateway,
            "protocol": address.protocol(cidr),
            "exclude_ips": address.normalise_excludes(spec.exclude_ips, gateway.split(",")),
        }
    elif spec.vlan:
        changes["protocol"] = address.MAC_ONLY
    provider = spec.provider or OVN_PROVIDER
    changes["provider"] = provider
    vpc = spec.vpc or (opts.cluster_router if is_ovn(provider) else "")
    changes["vpc"] = vpc
    if vpc == opts.cluster_router and name != opts.node_switch:
        kind = changes["gateway_type"] = spec.gateway_type or DISTRIBUTED
        changes["default"] = spec.default and name == opts.default_ls
        if kind == DISTRIBUTED:
            changes["gateway_node"] = ""
        elif kind == CENTRALIZED and opts.enable_ecmp:
            changes["enable_ecmp"] = True
    if name == opts.node_switch:
        changes["enable_lb"] = None
    elif spec.enable_lb is None:
        changes["enable_lb"] = opts.enable_lb
    if not spec.u2o_interconnection or not spec.vlan:
        changes |= {"u2o_interconnection": False, "u2o_interconnection_ip": ""}
    return msgspec.structs.replace(spec, **changes)


def _with_flag_family(name: str, cidr_block: str, opts: Options) -> str:
    """Add the missing family to the join or default subnet's `cidrBlock` if its flag is dual-stack.

    For the family that the subnet already has, the object takes precedence over the flag.
    """
    flag = {opts.node_switch: opts.node_switch_cidr, opts.default_ls: opts.default_cidr}.get(name, "")
    if address.protocol(flag) != address.DUAL or address.protocol(cidr_block) not in (address.IPV4, address.IPV6):
        return cidr_block
    return address.join(
        *(present or of_flag for present, of_flag in zip(address.split(cidr_block), address.split(flag)))
    )


@memoised
def described(reader: Reader, name: str) -> Subnet | None:
    """Return a Subnet without its status, so that status writes do not recompile its readers."""
    subnet = reader.get(Subnet, name)
    return msgspec.structs.replace(subnet, status=SubnetStatus()) if subnet is not None else None


@memoised
def accepted_spec(reader: Reader, name: str) -> SubnetSpec | SubnetProblem | None:
    """Return a subnet's spec with defaults, its validation error, or None if it does not exist."""
    subnet = reader.query(described, name)
    if subnet is None:
        return None
    opts = options(reader)
    try:
        spec = default_spec(name, subnet.spec, opts)
        given_fault = next(_given_faults(name, subnet.spec), None)
        fault = given_fault or next(_defaulted_faults(spec, opts), None)
    except ValueError as error:
        fault = Fault("spec.cidrBlock", f"cidrBlock {error}")
    return SubnetProblem(INVALID, fault) if fault is not None else spec


def _given_faults(name: str, spec: SubnetSpec) -> Iterator[Fault]:
    """Validate a spec as the user wrote it."""
    if spec.gateway_type not in ("", DISTRIBUTED, CENTRALIZED):
        yield Fault("spec.gatewayType", f"gatewayType {spec.gateway_type!r} must be distributed or centralized")
    if spec.protocol not in _PROTOCOLS:
        yield Fault("spec.protocol", f"protocol {spec.protocol!r} must be IPv4, IPv6, Dual or Mac")
    if name == spec.vpc:
        yield Fault("spec.vpc", "a subnet must not have the name of its VPC")
    yield from _upper_case_faults(spec)
    for text in spec.allow_subnets:
        if "/" not in text or address.family(text) is None:
            yield Fault("spec.allowSubnets", f"{text!r} in allowSubnets is not a CIDR")
    if spec.logical_gateway and spec.u2o_interconnection:
        yield Fault("spec.logicalGateway", "logicalGateway and u2oInterconnection are mutually exclusive")
    if spec.u2o_features.overlay_only_routing and not (spec.u2o_interconnection and spec.vlan):
        yield Fault("spec.u2oFeatures", "u2oFeatures.overlayOnlyRouting needs u2oInterconnection and vlan")
    if error := address.exclude_problem(spec.exclude_ips):
        yield Fault("spec.excludeIps", error)


def _upper_case_faults(spec: SubnetSpec) -> Iterator[Fault]:
    written = (
        ("cidrBlock", spec.cidr_block),
        ("gateway", spec.gateway),
        ("externalEgressGateway", spec.external_egress_gateway),
        *(("allowSubnets", text) for text in spec.allow_subnets),
    )
    for field, text in written:
        if text != text.lower():
            yield Fault(f"spec.{field}", f"{field} {text} must be in lower case")


def _defaulted_faults(spec: SubnetSpec, opts: Options) -> Iterator[Fault]:
    """Validate a defaulted spec."""
    if spec.cidr_block:
        yield from _network_faults(spec, opts)
    elif not spec.vlan:
        yield Fault("spec.cidrBlock", "cidrBlock is required")
    elif spec.gateway or spec.exclude_ips or spec.logical_gateway or spec.u2o_interconnection:
        message = "a subnet without cidrBlock must not set gateway, excludeIps, logicalGateway or u2oInterconnection"
        yield Fault("spec.cidrBlock", message)
    yield from _egress_gateway_faults(spec)
    for vip in spec.vips:
        if not address.host_family(vip) or not address.contains(spec.cidr_block, vip):
            yield Fault("spec.vips", f"{vip!r} in vips is not an address in cidrBlock {spec.cidr_block or '(none)'}")
    for number, rule in enumerate(spec.nat_outgoing_policy_rules):
        yield from _nat_rule_faults(number, rule)
    for text in filter(None, spec.u2o_interconnection_ip.split(",")):
        if not address.host_family(text) or not address.contains(spec.cidr_block, text):
            message = f"u2oInterconnectionIP {text!r} is not an address in cidrBlock {spec.cidr_block}"
            yield Fault("spec.u2oInterconnectionIP", message)
        elif address.canonical(text) in map(address.canonical, spec.gateway.split(",")):
            yield Fault("spec.u2oInterconnectionIP", f"u2oInterconnectionIP {text} is the gateway")


def _network_faults(spec: SubnetSpec, opts: Options) -> Iterator[Fault]:
    """Validate cidrBlock and gateway."""
    if 0 < spec.mtu < 1280 and spec.protocol in (address.IPV6, address.DUAL):
        yield Fault("spec.mtu", f"mtu {spec.mtu} is too small for IPv6")
    for net in address.networks(spec.cidr_block):
        if net.num_addresses == 1:
            yield Fault("spec.cidrBlock", f"cidrBlock {net} has no room for a gateway and pods")
    if not spec.protocol:
        yield Fault(
            "spec.cidrBlock", f"cidrBlock {spec.cidr_block} must contain one CIDR, or one IPv4 and one IPv6 CIDR"
        )
        return
    special = address.special_range(spec.cidr_block)
    if special:
        yield Fault("spec.cidrBlock", f"cidrBlock {spec.cidr_block} overlaps the reserved range {special}")
    if not address.contains(spec.cidr_block, spec.gateway) or address.protocol(spec.gateway) != spec.protocol:
        yield Fault("spec.gateway", f"gateway {spec.gateway} is not in cidrBlock {spec.cidr_block}")
        return
    yield from _border_gateway_faults(spec)
    host = opts.kubernetes_service_host
    if spec.vpc == opts.cluster_router and address.host_family(host) and address.contains(spec.cidr_block, host):
        yield Fault("spec.cidrBlock", f"cidrBlock {spec.cidr_block} contains the address {host} of the Kubernetes API")


def _border_gateway_faults(spec: SubnetSpec) -> Iterator[Fault]:
    for net in address.networks(spec.cidr_block):
        text = dict(zip((4, 6), address.split(spec.gateway)))[net.version]
        first, last = address.usable(net)
        if net.version == 6:
            last += 1  # IPv6 has no broadcast address, so the last address is usable.
        if not first <= address.number_of(text) <= last:
            yield Fault("spec.gateway", f"gateway {text} is the network or broadcast address of {net}")


def _egress_gateway_faults(spec: SubnetSpec) -> Iterator[Fault]:
    name = "externalEgressGateway"
    given = spec.external_egress_gateway
    if not given:
        return
    if spec.nat_outgoing:
        yield Fault("spec.natOutgoing", "natOutgoing and externalEgressGateway are mutually exclusive")
    families = [address.host_family(hop) for hop in given.split(",")]
    if None in families or len(families) > 2:
        yield Fault(f"spec.{name}", f"{name} {given!r} must be one or two addresses")
    elif spec.protocol != address.DUAL and address.protocol(given) != spec.protocol:
        yield Fault(f"spec.{name}", f"{name} {given} is not of the family {spec.protocol}")


def _nat_rule_faults(number: int, rule: NatOutgoingPolicyRule) -> Iterator[Fault]:
    name = f"natOutgoingPolicyRules[{number}]"
    rule_families = set()
    for text in filter(None, (rule.match.src_ips, rule.match.dst_ips)):
        families = {address.family(part.strip()) for part in text.split(",")}
        if None in families:
            yield Fault(f"spec.{name}", f"{text!r} in {name} is not a list of addresses and CIDRs")
            return
        rule_families |= families
    if len(rule_families) > 1:
        yield Fault(f"spec.{name}", f"{name} mixes IPv4 and IPv6")

"""The CEL rules of a Subnet: the checks that need no other object and fit the API server's cost limit.

The controller applies all checks (`compile/subnets/spec.py`), including to objects stored earlier. Only the controller
checks the broadcast address, that `vips` are in `cidrBlock`, and the lists in `natOutgoingPolicyRules`, because these
exceed the cost limit.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.model.address import SPECIAL
from ovnbridge.model.crd.base import Rule, typed
from ovnbridge.model.crd.cel import (
    ADDRESS,
    ADDRESS_LENGTH,
    CIDR,
    LOWER_CASE,
    PAIR_LENGTH,
    RANGE,
    is_address,
    is_cidr,
    is_set,
    lies_in,
    on,
    one_or_two,
)

ALLOWED: Final = typed(LOWER_CASE, CIDR, maxLength=ADDRESS_LENGTH)
EXCLUDED: Final = typed(
    LOWER_CASE,
    Rule(RANGE, "must be an address or a range first..last"),
    maxLength=PAIR_LENGTH,
)
VIP: Final = typed(ADDRESS, maxLength=ADDRESS_LENGTH)

CIDR_BLOCK: Final = (
    LOWER_CASE,
    Rule(
        f"self == '' || ({one_or_two('self', is_cidr)}"
        " && (!self.contains(',') || self.split(',').exists_one(c, c.contains(':'))))",
        "must be a CIDR, or an IPv4 and an IPv6 one separated by a comma",
    ),
    Rule(
        "!self.split(',').exists(c, isCIDR(c) && cidr(c).prefixLength() == (c.contains(':') ? 128 : 32))",
        "must have room for a gateway and pods: at most /31 for IPv4, /127 for IPv6",
    ),
    Rule(
        f"!self.split(',').exists(c, isCIDR(c) && {list(map(str, SPECIAL))}"
        ".exists(s, cidr(s).containsCIDR(c) || cidr(c).containsCIDR(s)))",
        f"must not overlap a reserved range: {', '.join(map(str, SPECIAL))}",
    ),
)
EGRESS_GATEWAY: Final = (
    LOWER_CASE,
    Rule(f"self == '' || {one_or_two('self', is_address)}", "must be an address, or two separated by a comma"),
)
SPEC: Final = (
    Rule(
        f"{is_set('cidrBlock')} || {is_set('vlan')}",
        "cidrBlock is required, except for a subnet with vlan that manages no addresses",
        ".cidrBlock",
    ),
    Rule(
        f"!({is_set('vlan')} && !{is_set('cidrBlock')})"
        f" || (!{is_set('gateway')} && (!has(self.excludeIps) || size(self.excludeIps) == 0))",
        "a subnet with vlan and without cidrBlock manages no addresses: gateway and excludeIps must be empty",
        ".cidrBlock",
    ),
    Rule(lies_in("gateway", "cidrBlock"), "gateway must be an address in cidrBlock, one per family", ".gateway"),
    Rule(
        # CEL has no address arithmetic to find the IPv4 broadcast address, so only the network address is checked.
        f"!{is_set('gateway')} || !{is_set('cidrBlock')} || !self.cidrBlock.split(',').exists(c, isCIDR(c)"
        " && cidr(c).prefixLength() < (c.contains(':') ? 127 : 31)"
        " && self.gateway.split(',').exists(g, isIP(g) && ip(g) == cidr(c).masked().ip()))",
        "gateway must not be the network address of cidrBlock",
        ".gateway",
    ),
    Rule(
        f"!{on('natOutgoing')} || !{is_set('externalEgressGateway')}",
        "natOutgoing and externalEgressGateway are mutually exclusive",
        ".externalEgressGateway",
    ),
    Rule(
        f"!{is_set('externalEgressGateway')} || !{is_set('cidrBlock')} || self.externalEgressGateway.split(',').all(e,"
        " self.cidrBlock.split(',').exists(c, c.contains(':') == e.contains(':')))",
        "externalEgressGateway must be of a family of cidrBlock",
        ".externalEgressGateway",
    ),
    Rule(
        f"!{on('logicalGateway')} || !{on('u2oInterconnection')}",
        "logicalGateway and u2oInterconnection are mutually exclusive",
        ".u2oInterconnection",
    ),
    Rule(
        "!(has(self.u2oFeatures) && has(self.u2oFeatures.overlayOnlyRouting) && self.u2oFeatures.overlayOnlyRouting)"
        f" || ({on('u2oInterconnection')} && {is_set('vlan')})",
        "u2oFeatures.overlayOnlyRouting needs u2oInterconnection and vlan",
        ".u2oFeatures",
    ),
    Rule(
        f"!{on('u2oInterconnection')} || {lies_in('u2oInterconnectionIP', 'cidrBlock')}",
        "u2oInterconnectionIP must be an address in cidrBlock, one per family",
        ".u2oInterconnectionIP",
    ),
    Rule(
        f"!{on('u2oInterconnection')} || !{is_set('u2oInterconnectionIP')} || !{is_set('gateway')}"
        " || !self.u2oInterconnectionIP.split(',').exists(u, isIP(u)"
        " && self.gateway.split(',').exists(g, isIP(g) && ip(g) == ip(u)))",
        "u2oInterconnectionIP must not be the gateway",
        ".u2oInterconnectionIP",
    ),
    Rule(
        f"!(has(self.mtu) && self.mtu > 0 && self.mtu < 1280 && {is_set('cidrBlock')} && self.cidrBlock.contains(':'))",
        "mtu must be at least 1280 when the subnet has an IPv6 CIDR",
        ".mtu",
    ),
)
NAME: Final = Rule(
    "!has(self.spec) || !has(self.spec.vpc) || self.spec.vpc != self.metadata.name || oldSelf.hasValue()"
    " && has(oldSelf.value().spec) && has(oldSelf.value().spec.vpc)"
    " && oldSelf.value().spec.vpc == self.spec.vpc",
    "a subnet must not have the name of its VPC",
    ".spec.vpc",
    at_creation=True,
)
"""This rule needs the name, so it is at the root and runs on every update.

It passes if `spec.vpc` is unchanged. Otherwise an existing subnet with its VPC's name could not get a status or have
its finalizer removed.
"""

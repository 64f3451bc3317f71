"""SecurityGroup: allow and drop rules for the pods that name the group."""

from __future__ import annotations

from typing import Annotated, ClassVar

from ovnbridge.model.crd.base import Object, ObjectSchema, Rule, Status, Value, doc
from ovnbridge.model.crd.cel import ADDRESS_LENGTH, MANY, address_or_cidr, is_set

_TRANSPORT = "(has(self.protocol) && self.protocol in ['tcp', 'udp'])"
_PORT = {"minimum": 0, "maximum": 65535}


def _ports(first: str, last: str) -> str:
    """Return CEL that tests whether two fields form a valid port range."""
    return f"has(self.{first}) && has(self.{last}) && 1 <= self.{first} && self.{first} <= self.{last}"


class SecurityGroupRule(Value, frozen=True, kw_only=True):
    """One rule of a security group."""

    addresses: ClassVar[tuple[str, ...]] = ("remote_address", "local_address")

    schema: ClassVar[ObjectSchema] = ObjectSchema(
        rules=(
            Rule(
                "!(has(self.remoteType) && self.remoteType == 'address')"
                f" || (has(self.remoteAddress) && {address_or_cidr('self.remoteAddress')})",
                "remoteType address needs remoteAddress: an address or a CIDR",
                ".remoteAddress",
            ),
            Rule(
                f"!(has(self.remoteType) && self.remoteType == 'securityGroup') || {is_set('remoteSecurityGroup')}",
                "remoteType securityGroup needs remoteSecurityGroup",
                ".remoteSecurityGroup",
            ),
            Rule(
                f"!{_TRANSPORT} || ({_ports('portRangeMin', 'portRangeMax')})",
                "protocol tcp or udp needs portRangeMin and portRangeMax: 1 to 65535, with min <= max",
                ".portRangeMin",
            ),
            Rule(
                f"!{is_set('localAddress')} || {address_or_cidr('self.localAddress')}",
                "localAddress must be an address or a CIDR",
                ".localAddress",
            ),
            Rule(
                f"!{is_set('localAddress')} || !{_TRANSPORT} || ({_ports('sourcePortRangeMin', 'sourcePortRangeMax')})",
                "localAddress with protocol tcp or udp needs sourcePortRangeMin and sourcePortRangeMax: 1 to 65535,"
                " with min <= max",
                ".sourcePortRangeMin",
            ),
        )
    )

    ip_version: Annotated[
        str,
        doc("Address family that the rule applies to: ipv4 or ipv6.", required=True, enum=["ipv4", "ipv6"]),
    ] = ""
    protocol: Annotated[
        str,
        doc(
            "Protocol that the rule applies to: all (when empty), icmp, tcp or udp.",
            enum=["", "all", "icmp", "tcp", "udp"],
        ),
    ] = ""
    priority: Annotated[
        int,
        doc(
            "Priority from 1 to 16384. The matching rule with the lowest value applies.",
            required=True,
            minimum=1,
            maximum=16384,
        ),
    ] = 0
    remote_type: Annotated[
        str,
        doc(
            "Type of the peer: address or securityGroup.",
            required=True,
            enum=["address", "securityGroup"],
        ),
    ] = ""
    remote_address: Annotated[
        str, doc("Address or CIDR of the peer, for remoteType address.", maxLength=ADDRESS_LENGTH)
    ] = ""
    remote_security_group: Annotated[str, doc("SecurityGroup of the peer, for remoteType securityGroup.")] = ""
    port_range_min: Annotated[int, doc("First destination port, for tcp and udp.", **_PORT)] = 0
    port_range_max: Annotated[int, doc("Last destination port, for tcp and udp.", **_PORT)] = 0
    local_address: Annotated[
        str, doc("Address or CIDR of the member pod; any when empty.", maxLength=ADDRESS_LENGTH)
    ] = ""
    source_port_range_min: Annotated[int, doc("First source port, for tcp and udp with localAddress.", **_PORT)] = 0
    source_port_range_max: Annotated[int, doc("Last source port, for tcp and udp with localAddress.", **_PORT)] = 0
    policy: Annotated[
        str,
        doc(
            "Action for matching traffic: allow, drop (or deny, or empty), or pass (continue in the next tier).",
            enum=["", "allow", "drop", "deny", "pass"],
        ),
    ] = ""


class SecurityGroupSpec(Value, frozen=True, kw_only=True):
    """The traffic that the group's members may send and receive."""

    schema: ClassVar[ObjectSchema] = ObjectSchema(
        rules=tuple(
            Rule(
                "!(has(self.tier) && self.tier == 1)"
                f" || !has(self.{rules}) || !self.{rules}.exists(r, has(r.policy) && r.policy == 'pass')",
                "policy pass is not possible in tier 1, which is the last tier",
                f".{rules}",
            )
            for rules in ("ingressRules", "egressRules")
        )
    )

    ingress_rules: Annotated[
        tuple[SecurityGroupRule, ...], doc("Rules for traffic to the members.", maxItems=MANY)
    ] = ()
    egress_rules: Annotated[
        tuple[SecurityGroupRule, ...], doc("Rules for traffic from the members.", maxItems=MANY)
    ] = ()
    allow_same_group_traffic: Annotated[bool, doc("Allow traffic between the members.")] = False
    tier: Annotated[int, doc("OVN ACL tier of the rules: 0 is evaluated before 1.", minimum=0, maximum=1)] = 0


class SecurityGroupStatus(Status, frozen=True, kw_only=True):
    """The observed state of the group."""

    port_group: Annotated[str, doc("Name of the OVN port group.")] = ""
    allow_same_group_traffic: Annotated[bool, doc("Whether traffic between the members is allowed.")] = False
    ingress_md5: Annotated[str, doc("MD5 hash of the ingress rules in effect.")] = ""
    egress_md5: Annotated[str, doc("MD5 hash of the egress rules in effect.")] = ""
    ingress_last_sync_success: Annotated[bool, doc("Whether the current ingress rules are in effect.")] = False
    egress_last_sync_success: Annotated[bool, doc("Whether the current egress rules are in effect.")] = False


class SecurityGroup(Object, frozen=True, kw_only=True):
    """A named set of traffic rules for pods."""

    spec: SecurityGroupSpec = SecurityGroupSpec()
    status: SecurityGroupStatus = SecurityGroupStatus()

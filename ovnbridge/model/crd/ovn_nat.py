"""OvnEip, OvnFip, OvnSnatRule and OvnDnatRule: external addresses and NAT on a VPC's logical router."""

from __future__ import annotations

from typing import Annotated, ClassVar

from ovnbridge.model.crd.base import Conditions, Object, Status, Value, doc, shorten


class OvnEipSpec(Value, frozen=True, kw_only=True):
    """The external address to reserve, and its purpose."""

    addresses: ClassVar[tuple[str, ...]] = ("v6_ip",)

    external_subnet: Annotated[
        str,
        doc(
            "External (underlay) subnet that the address is taken from; the controller's --external-gateway-switch "
            "when "
            "empty."
        ),
    ] = ""
    v4_ip: Annotated[str, doc("IPv4 address; allocated when empty.")] = ""
    v6_ip: Annotated[str, doc("IPv6 address; allocated when empty.")] = ""
    mac_address: Annotated[str, doc("MAC address; allocated when empty.")] = ""
    type: Annotated[
        str,
        doc(
            "Use of the address: nat (NAT rules, when empty), lrp (a router port) or lsp (a node's external gateway "
            "port).",
            enum=["", "nat", "lrp", "lsp"],
        ),
    ] = ""


class OvnEipStatus(Status, frozen=True, kw_only=True):
    """The observed state of the external address."""

    conditions: Annotated[Conditions, doc("Conditions of the address.")] = ()
    type: Annotated[str, doc("Use of the address: nat, lrp or lsp.")] = ""
    nat: Annotated[str, doc("Kinds of NAT rules that use the address (fip, snat, dnat), separated by commas.")] = ""
    ready: Annotated[bool, doc("Whether the address can be used.")] = False
    v4_ip: Annotated[str, doc("IPv4 address reserved.")] = ""
    v6_ip: Annotated[str, doc("IPv6 address reserved.")] = ""
    mac_address: Annotated[str, doc("MAC address reserved.")] = ""

    def __post_init__(self) -> None:
        """Normalise the IPv6 address, which Kube-OVN copies from the spec unchanged."""
        shorten(self, "v6_ip")


class OvnEip(Object, frozen=True, kw_only=True):
    """An external address of OVN routers."""

    spec: OvnEipSpec = OvnEipSpec()
    status: OvnEipStatus = OvnEipStatus()


class OvnFipSpec(Value, frozen=True, kw_only=True):
    """The external and internal address of a floating IP."""

    addresses: ClassVar[tuple[str, ...]] = ("v6_ip",)

    ovn_eip: Annotated[str, doc("OvnEip that provides the external address.")] = ""
    ip_type: Annotated[
        str, doc("Kind of object that ipName refers to: vip, or ip (when empty).", enum=["", "ip", "vip"])
    ] = ""
    ip_name: Annotated[str, doc("Vip or IP object that provides the internal address.")] = ""
    vpc: Annotated[str, doc("Vpc of v4Ip and v6Ip; needed when ipName is empty.")] = ""
    v4_ip: Annotated[str, doc("Internal IPv4 address, instead of ipName.")] = ""
    v6_ip: Annotated[str, doc("Internal IPv6 address, instead of ipName.")] = ""
    type: Annotated[
        str,
        doc(
            "Where NAT is performed: distributed (the pod's node) or centralized (the gateway node). Defaults to "
            "the type of the external gateway.",
            enum=["", "distributed", "centralized"],
        ),
    ] = ""


class OvnFipStatus(Status, frozen=True, kw_only=True):
    """The observed state of the floating IP."""

    conditions: Annotated[Conditions, doc("Conditions of the rule.")] = ()
    ready: Annotated[bool, doc("Whether the NAT rule is in effect.")] = False
    vpc: Annotated[str, doc("Vpc whose router performs the NAT.")] = ""
    v4_eip: Annotated[str, doc("External IPv4 address.")] = ""
    v6_eip: Annotated[str, doc("External IPv6 address.")] = ""
    v4_ip: Annotated[str, doc("Internal IPv4 address.")] = ""
    v6_ip: Annotated[str, doc("Internal IPv6 address.")] = ""
    mac_address: Annotated[str, doc("MAC address in ARP replies for the external address.")] = ""


class OvnFip(Object, frozen=True, kw_only=True):
    """A floating IP: one-to-one NAT between an external and an internal address."""

    spec: OvnFipSpec = OvnFipSpec()
    status: OvnFipStatus = OvnFipStatus()


class OvnSnatRuleSpec(Value, frozen=True, kw_only=True):
    """The internal sources and the external address of an SNAT rule."""

    addresses: ClassVar[tuple[str, ...]] = ("v6_ip_cidr",)

    ovn_eip: Annotated[str, doc("OvnEip whose address replaces the source.")] = ""
    vpc_subnet: Annotated[str, doc("Subnet to apply SNAT to.")] = ""
    ip_name: Annotated[str, doc("IP object to apply SNAT to, instead of vpcSubnet.")] = ""
    vpc: Annotated[str, doc("Vpc of v4IpCidr and v6IpCidr; needed when neither subnet nor ipName is given.")] = ""
    v4_ip_cidr: Annotated[str, doc("Internal IPv4 address or CIDR to apply SNAT to.")] = ""
    v6_ip_cidr: Annotated[str, doc("Internal IPv6 address or CIDR to apply SNAT to.")] = ""


class OvnSnatRuleStatus(Status, frozen=True, kw_only=True):
    """The observed state of the SNAT rule."""

    conditions: Annotated[Conditions, doc("Conditions of the rule.")] = ()
    ready: Annotated[bool, doc("Whether the NAT rule is in effect.")] = False
    vpc: Annotated[str, doc("Vpc whose router performs the NAT.")] = ""
    v4_eip: Annotated[str, doc("External IPv4 address.")] = ""
    v6_eip: Annotated[str, doc("External IPv6 address.")] = ""
    v4_ip_cidr: Annotated[str, doc("Internal IPv4 address or CIDR.")] = ""
    v6_ip_cidr: Annotated[str, doc("Internal IPv6 address or CIDR.")] = ""


class OvnSnatRule(Object, frozen=True, kw_only=True):
    """An SNAT rule: traffic from internal addresses leaves the VPC with one external source address."""

    spec: OvnSnatRuleSpec = OvnSnatRuleSpec()
    status: OvnSnatRuleStatus = OvnSnatRuleStatus()


class OvnDnatRuleSpec(Value, frozen=True, kw_only=True):
    """The external and internal address and port of a DNAT rule."""

    addresses: ClassVar[tuple[str, ...]] = ("v6_ip",)

    ovn_eip: Annotated[str, doc("OvnEip that provides the external address.")] = ""
    ip_type: Annotated[
        str, doc("Kind of object that ipName refers to: vip, or ip (when empty).", enum=["", "ip", "vip"])
    ] = ""
    ip_name: Annotated[str, doc("Vip or IP object that provides the internal address.")] = ""
    internal_port: Annotated[str, doc("Port on the internal address, 1 to 65535.")] = ""
    external_port: Annotated[str, doc("Port on the external address, 1 to 65535.")] = ""
    protocol: Annotated[str, doc("tcp (when empty), udp or sctp.")] = ""
    vpc: Annotated[str, doc("Vpc of v4Ip and v6Ip; needed when ipName is empty.")] = ""
    v4_ip: Annotated[str, doc("Internal IPv4 address, instead of ipName.")] = ""
    v6_ip: Annotated[str, doc("Internal IPv6 address, instead of ipName.")] = ""


class OvnDnatRuleStatus(Status, frozen=True, kw_only=True):
    """The observed state of the DNAT rule."""

    conditions: Annotated[Conditions, doc("Conditions of the rule.")] = ()
    vpc: Annotated[str, doc("Vpc whose router performs the NAT.")] = ""
    v4_eip: Annotated[str, doc("External IPv4 address.")] = ""
    v6_eip: Annotated[str, doc("External IPv6 address.")] = ""
    external_port: Annotated[str, doc("Port on the external address.")] = ""
    v4_ip: Annotated[str, doc("Internal IPv4 address.")] = ""
    v6_ip: Annotated[str, doc("Internal IPv6 address.")] = ""
    internal_port: Annotated[str, doc("Port on the internal address.")] = ""
    protocol: Annotated[str, doc("tcp, udp or sctp.")] = ""
    ip_name: Annotated[str, doc("Vip or IP object that provides the internal address.")] = ""
    ready: Annotated[bool, doc("Whether the NAT rule is in effect.")] = False


class OvnDnatRule(Object, frozen=True, kw_only=True):
    """Port forwarding from an external address to an internal one."""

    spec: OvnDnatRuleSpec = OvnDnatRuleSpec()
    status: OvnDnatRuleStatus = OvnDnatRuleStatus()

"""Vpc: an isolated address space, which is one OVN logical router and the subnets attached to it."""

from __future__ import annotations

from typing import Annotated, ClassVar

from ovnbridge.model.crd.base import Conditions, Object, ObjectSchema, Rule, Status, Value, doc, names
from ovnbridge.model.crd.cel import (
    ADDRESS,
    ADDRESS_LENGTH,
    ADDRESS_OR_CIDR,
    MANY,
    PAIR_LENGTH,
    address_or_cidr,
    is_cidr,
    is_set,
    on,
    one_or_two,
)
from ovnbridge.model.crd.core import LabelSelector


class StaticRoute(Value, frozen=True, kw_only=True, rename=names(next_hop_ip="nextHopIP")):
    """One static route of the router."""

    addresses: ClassVar[tuple[str, ...]] = ("cidr", "next_hop_ip")

    policy: Annotated[
        str,
        doc(
            "Address to match: policyDst (destination, the default) or policySrc (source).",
            enum=["", "policyDst", "policySrc"],
        ),
    ] = ""
    cidr: Annotated[
        str,
        doc(
            "Prefix to match: a CIDR or a single address.",
            required=True,
            rules=(ADDRESS_OR_CIDR,),
            maxLength=ADDRESS_LENGTH,
        ),
    ] = ""
    next_hop_ip: Annotated[
        str,
        doc(
            "Next hop address. Several routes for the same prefix form an ECMP route.",
            required=True,
            rules=(ADDRESS,),
            maxLength=ADDRESS_LENGTH,
        ),
    ] = ""
    ecmp_mode: Annotated[
        str,
        doc(
            "Empty or ecmp_symmetric_reply. A route with bfdId always sends replies through the next hop that the "
            "request came from. Without bfdId, this field has no effect."
        ),
    ] = ""
    bfd_id: Annotated[str, doc("UUID of the OVN BFD session that must be up for the route to be used.")] = ""
    route_table: Annotated[str, doc("Route table of the router; the main table when empty.")] = ""


class PolicyRoute(Value, frozen=True, kw_only=True, rename=names(next_hop_ip="nextHopIP")):
    """One routing policy of the router."""

    addresses: ClassVar[tuple[str, ...]] = ("next_hop_ip",)

    schema: ClassVar[ObjectSchema] = ObjectSchema(
        rules=(
            # Validating each address would exceed the CEL cost limit.
            Rule(
                f"!(has(self.action) && self.action == 'reroute') || {is_set('nextHopIP')}",
                "reroute needs nextHopIP: addresses separated by commas",
                ".nextHopIP",
            ),
        )
    )

    priority: Annotated[
        int,
        doc(
            "Priority from 0 to 32767. The matching policy with the highest priority applies. The controller uses "
            "28900 to 31000, and 1 for source routes.",
            minimum=0,
            maximum=32767,
        ),
    ] = 0
    match: Annotated[str, doc("OVN match expression that selects the traffic.")] = ""
    action: Annotated[
        str,
        doc("Action for matching traffic: allow, drop or reroute.", enum=["allow", "drop", "reroute"]),
    ] = ""
    next_hop_ip: Annotated[str, doc("Next hops for reroute, separated by commas; ignored otherwise.")] = ""


class VpcPeering(Value, frozen=True, kw_only=True, rename=names(local_connect_ip="localConnectIP")):
    """A direct link to another VPC's router."""

    addresses: ClassVar[tuple[str, ...]] = ("local_connect_ip",)

    remote_vpc: Annotated[str, doc("Vpc at the other end, which must declare the link as well.", required=True)] = ""
    local_connect_ip: Annotated[
        str,
        doc(
            "Address of this end with its prefix length; one per family, separated by a comma.",
            required=True,
            rules=(
                Rule(
                    one_or_two("self", is_cidr),
                    "must be addresses with a prefix length (10.0.0.1/30), one per family, separated by a comma",
                ),
            ),
            maxLength=PAIR_LENGTH,
        ),
    ] = ""


class BfdPort(Value, frozen=True, kw_only=True):
    """The router port that terminates the BFD sessions of egress and NAT gateways."""

    addresses: ClassVar[tuple[str, ...]] = ("ip",)

    schema: ClassVar[ObjectSchema] = ObjectSchema(
        rules=(
            Rule(
                f"!{on('enabled')} || ({is_set('ip')} && {one_or_two('self.ip', address_or_cidr)})",
                "bfdPort needs ip: an address, one per family separated by a comma",
                ".ip",
            ),
        )
    )

    enabled: Annotated[bool, doc("Whether the router has a BFD port.", defaulted=True)] = False
    ip: Annotated[str, doc("Address of the port; one per family, separated by a comma.", maxLength=PAIR_LENGTH)] = ""
    node_selector: Annotated[
        LabelSelector | None, doc("Nodes that may host the port; when absent, the first three that are ready.")
    ] = None


class VpcSpec(Value, frozen=True, kw_only=True):
    """The desired state of a VPC."""

    default_subnet: Annotated[str, doc("Default subnet for pods in the VPC's namespaces.")] = ""
    namespaces: Annotated[
        tuple[str, ...], doc("Namespaces bound to the VPC: their pods get addresses from its subnets.")
    ] = ()
    static_routes: Annotated[tuple[StaticRoute, ...], doc("Static routes of the router.", maxItems=MANY)] = ()
    policy_routes: Annotated[tuple[PolicyRoute, ...], doc("Routing policies of the router.")] = ()
    vpc_peerings: Annotated[tuple[VpcPeering, ...], doc("Peerings with other VPCs.", maxItems=MANY)] = ()
    enable_external: Annotated[
        bool, doc("Attach the router to extraExternalSubnets, or to the default external subnet when there are none.")
    ] = False
    extra_external_subnets: Annotated[
        tuple[str, ...],
        doc(
            "External (underlay) subnets that the router is attached to instead of the default one; with "
            "enableExternal."
        ),
    ] = ()
    enable_bfd: Annotated[
        bool,
        doc(
            "Run BFD with the gateway of the default external subnet, and move the router's port to another node if "
            "the session fails. OVN sends BFD packets only while a static route refers to the session (bfdId)."
        ),
    ] = False
    bfd_port: Annotated[BfdPort | None, doc("Router port for the BFD sessions of egress and NAT gateways.")] = None


class BfdPortStatus(Status, frozen=True, kw_only=True):
    """The observed state of the BFD port."""

    ip: Annotated[str, doc("Addresses of the port, separated by commas.")] = ""
    name: Annotated[str, doc("Name of the logical router port.")] = ""
    nodes: Annotated[tuple[str, ...], doc("Nodes that may host the port.")] = ()


class VpcStatus(Status, frozen=True, kw_only=True):
    """The observed state of a VPC."""

    conditions: Annotated[Conditions, doc("Conditions of the VPC.")] = ()
    standby: Annotated[bool, doc("Whether the router exists, so that subnets can be attached.")] = False
    default: Annotated[bool, doc("Whether this is the cluster's default VPC.")] = False
    default_logical_switch: Annotated[str, doc("Subnet that pods of the VPC get by default.")] = ""
    router: Annotated[str, doc("Name of the logical router.")] = ""
    tcp_load_balancer: Annotated[str, doc("Load balancer for TCP services.")] = ""
    udp_load_balancer: Annotated[str, doc("Load balancer for UDP services.")] = ""
    sctp_load_balancer: Annotated[str, doc("Load balancer for SCTP services.")] = ""
    tcp_session_load_balancer: Annotated[str, doc("Load balancer for TCP services with session affinity.")] = ""
    udp_session_load_balancer: Annotated[str, doc("Load balancer for UDP services with session affinity.")] = ""
    sctp_session_load_balancer: Annotated[str, doc("Load balancer for SCTP services with session affinity.")] = ""
    subnets: Annotated[tuple[str, ...], doc("Subnets attached to the router.")] = ()
    vpc_peerings: Annotated[tuple[str, ...], doc("Peered VPCs.")] = ()
    enable_external: Annotated[bool, doc("Whether the router is attached to an external subnet.")] = False
    extra_external_subnets: Annotated[
        tuple[str, ...], doc("Entries of spec.extraExternalSubnets that the router is attached to.")
    ] = ()
    enable_bfd: Annotated[bool, doc("Whether BFD monitors the default external next hops.")] = False
    bfd_port: Annotated[BfdPortStatus, doc("The router port for BFD; empty when there is none.")] = BfdPortStatus()


class Vpc(Object, frozen=True, kw_only=True):
    """An isolated address space with its own logical router."""

    spec: VpcSpec = VpcSpec()
    status: VpcStatus = VpcStatus()

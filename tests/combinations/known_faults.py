"""The faults that ovnbridge still has. Each is a strict expected failure: its seed's test fails when it is gone."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.combinations import addresses
from tests.combinations.addresses import NODES
from tests.combinations.expectations import losing_rules, overridden_rules
from tests.combinations.forwarding import Hop
from tests.combinations.model import (
    DEFAULT_VPC,
    GATEWAY_NAMESPACE,
    Attachment,
    Cluster,
    Dnat,
    EgressGateway,
    Fip,
    LostUplink,
    NatGateway,
    NetworkPolicy,
    Subnet,
)
from tests.combinations.violations import Symptom, Violation

_NO_ANSWER = (Symptom.UNANSWERED, Symptom.NO_RECOVERY, Symptom.CONNECTION_BROKEN)
_TRANSLATED_BY_OVN = (Hop.OVN_SNAT, Hop.OVN_FIP, Hop.OVN_DNAT)


@dataclass(frozen=True)
class KnownFault:
    name: str
    seed: int
    """The fixed seed that shows it."""
    explains: Callable[[Violation, Cluster], bool]


def known_faults(violation, cluster):
    """Return the known faults that may have caused a violation."""
    return [fault for fault in KNOWN_FAULTS if fault.explains(violation, cluster)]


def _crosses(violation, *hops):
    return any(hop in violation.subject.split(", ") for hop in hops)


def _routes_through_router_port(violation, cluster):
    if violation.symptom is not Symptom.ARRIVED:
        return False
    sender = violation.probe.sender
    return bool(cluster[sender].routes if sender in cluster else sender == "host-external" and violation.probe.next_hop)


def _routes_through_u2o(violation, cluster):
    return violation.symptom is Symptom.ARRIVED and violation.subject == "host-plant through a neighbour"


def _tenant_joins_external(violation, cluster):
    return violation.symptom is Symptom.TENANT_POD_CONNECTED and violation.subject.endswith("external")


def _large_packet_in_ovn(violation, cluster):
    return violation.symptom is Symptom.FULL_SIZE_LOST and _crosses(violation, *_TRANSLATED_BY_OVN)


def _large_packet_in_egress_gateway(violation, cluster):
    return violation.symptom is Symptom.FULL_SIZE_LOST and _crosses(violation, Hop.EGRESS_GATEWAY)


def _two_rules_for_one_pod(violation, cluster):
    symptoms = (*_NO_ANSWER, Symptom.ARRIVED, Symptom.WRONG_SOURCE, Symptom.LOSER_IS_READY)
    return violation.symptom in symptoms and bool(losing_rules(cluster) | overridden_rules(cluster))


def _forwarded_port_of_floating_ip(violation, cluster):
    has_both = any(cluster.all(Dnat, internal=rule.internal) for rule in cluster.all(Fip))
    symptoms = (*_NO_ANSWER, Symptom.PRIVATE_ADDRESS_OUTSIDE)
    return has_both and violation.symptom in symptoms and _crosses(violation, Hop.OVN_FIP)


def _client_that_vpc_routes(violation, cluster):
    if violation.symptom not in _NO_ANSWER or not _crosses(violation, Hop.OVN_FIP, Hop.OVN_DNAT):
        return False
    sender = violation.probe.sender
    if sender in NODES:
        return bool(cluster.all(Attachment, vpc=DEFAULT_VPC))
    on_plant = sender == "host-plant" or (sender in cluster and cluster[sender].subnet == "plant")
    return on_plant and bool(cluster.all(Subnet, u2o=True))


def _port_stays_on_dead_node(violation, cluster):
    failed_over = cluster.all(LostUplink) and cluster.all(Attachment, bfd=True)
    return bool(failed_over) and violation.symptom in _NO_ANSWER and _crosses(violation, *_TRANSLATED_BY_OVN)


def _gateway_takes_peering(violation, cluster):
    has_gateway = bool(cluster.all((NatGateway, EgressGateway)))
    return has_gateway and violation.symptom in _NO_ANSWER and _crosses(violation, Hop.PEERING)


def _policy_stops_gateway(violation, cluster):
    has_policy = bool(cluster.all(NetworkPolicy, namespace=GATEWAY_NAMESPACE))
    return has_policy and violation.symptom in _NO_ANSWER and _crosses(violation, Hop.NAT_GATEWAY, Hop.EGRESS_GATEWAY)


def _u2o_without_ipv6_gateway(violation, cluster):
    if violation.symptom not in _NO_ANSWER or not cluster.all(Subnet, u2o=True):
        return False
    probe = violation.probe
    from_u2o_pod = probe.sender in cluster and cluster[probe.sender].subnet == "plant"
    return probe.address.version == 6 and (from_u2o_pod or probe.address in addresses.PLANT)


def _floating_ip_and_u2o(violation, cluster):
    has_both = cluster.all(Fip) and cluster.all(Subnet, u2o=True)
    return bool(has_both) and violation.symptom in _NO_ANSWER and _crosses(violation, Hop.U2O, Hop.CLUSTER_IP)


def _floating_ip_and_port_rejected(violation, cluster):
    return violation.symptom is Symptom.VALID_OBJECT_REJECTED and "uses the address of IptablesEIP" in violation.detail


KNOWN_FAULTS = (
    KnownFault("a pod with a floating IP does not reach U2O pods", 11, _floating_ip_and_u2o),
    KnownFault("a NAT gateway rejects a floating IP and a port on one EIP", 261, _floating_ip_and_port_rejected),
    KnownFault("a neighbour routes through the router port of a VPC with NAT", 395, _routes_through_router_port),
    KnownFault("a physical host routes through a U2O address", 245, _routes_through_u2o),
    KnownFault("a tenant joins a subnet with other VPCs' router ports", 11, _tenant_joins_external),
    KnownFault("NAT in OVN drops a large packet without an ICMP error", 113, _large_packet_in_ovn),
    KnownFault("an egress gateway's ICMP error does not reach the sender", 245, _large_packet_in_egress_gateway),
    KnownFault("two rules for one internal address are both in force", 395, _two_rules_for_one_pod),
    KnownFault("a forwarded port breaks the pod's floating IP", 395, _forwarded_port_of_floating_ip),
    KnownFault("nodes and U2O networks do not reach the EIPs of their VPC", 395, _client_that_vpc_routes),
    KnownFault("the gateway port stays on a node without a link", 11, _port_stays_on_dead_node),
    KnownFault("a gateway takes the packets for a peered VPC", 245, _gateway_takes_peering),
    KnownFault("a policy in a gateway's namespace stops what it forwards", 47, _policy_stops_gateway),
    KnownFault("a router with U2O does not find the physical IPv6 gateway", 245, _u2o_without_ipv6_gateway),
)

"""The faults that ovnbridge still has. The model demands the right behaviour, and these entries explain the violations.

Each has a row in docs/reference/limits.md or userspace-datapath.md, and a scenario that `test_known_faults.py` runs.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from ovnbridge_lab.options import DEFAULT_DATAPATH

from tests.combinations import addresses, forwarding
from tests.combinations.forwarding import Hop
from tests.combinations.model import (
    Attachment,
    Cluster,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    NatGateway,
    Pod,
    Protocol,
    Service,
    Snat,
    Subnet,
    Vpc,
)
from tests.combinations.steps import Fault, FaultKind, Put, Remove, Step
from tests.combinations.violations import Symptom, Violation


@dataclass(frozen=True)
class KnownFault:
    name: str
    explains: Callable[[Violation, Cluster], bool]
    scenario: tuple[Step, ...]
    reported_on: str
    """The object of the scenario that gets the event `KnownLimit`, or "" if the fault is no object's."""
    is_certain: bool = True
    """False if OVN's order of flows or a race decides whether the scenario shows it."""
    datapaths: tuple[str, ...] = ("userspace", "kernel")
    remedy: tuple[Put | Remove, ...] = ()
    """The changes of objects that the manual advises."""


def known_faults(violation, cluster):
    """Return the known faults that may have caused a violation."""
    possible = [fault for fault in KNOWN_FAULTS if DEFAULT_DATAPATH in fault.datapaths]
    return [fault for fault in possible if violation.probe and fault.explains(violation, cluster)]


def _is_unanswered(violation):
    return violation.symptom in (Symptom.UNANSWERED, Symptom.NO_RECOVERY, Symptom.CONNECTION_BROKEN)


def _crosses(violation, *hops):
    return any(hop in violation.subject.split(", ") for hop in hops)


def _routes(violation, cluster):
    probe = violation.probe
    return forwarding.routes(cluster, probe.sender, probe.address, probe.protocol, probe.port)


def _is_marked(name, violation, cluster):
    """Return whether a packet is lost on a route that `forwarding` marks with a fault's name."""
    is_lost = _is_unanswered(violation) or violation.symptom is Symptom.FULL_SIZE_LOST
    return is_lost and any(route.known_fault == name for route in _routes(violation, cluster))


def _u2o_host_and_eip(violation, cluster):
    if not _is_unanswered(violation) or not _crosses(violation, Hop.OVN_FIP, Hop.OVN_DNAT):
        return False
    address = violation.probe.address
    vpcs = {subnet.vpc for subnet in cluster.all(Subnet, u2o=True)}
    own_eips = {cluster.address_of(eip, address.version) for eip in cluster.all(Eip) if cluster.vpc_of(eip) in vpcs}
    return violation.probe.sender == "host-plant" and address in own_eips


def _u2o_pod_and_vlan(violation, cluster):
    if violation.symptom is not Symptom.FULL_SIZE_LOST:
        return False
    ends = [violation.probe.sender, *(route.receiver for route in _routes(violation, cluster))]
    subnets = [cluster.subnet_of(cluster[name]) if name in cluster else None for name in ends]
    return any(subnet and subnet.u2o for subnet in subnets) and not all(subnet and subnet.routed for subnet in subnets)


def _changed_mtu(violation, cluster):
    """Return whether the sender got an error whose MTU Open vSwitch has changed.

    When its userspace connection tracker translates the address of an ICMPv6 error, it updates a checksum at the offset
    that the connection's protocol has. For UDP, that is the MTU. It translates the errors for a server's replies even
    without NAT, because OVN commits each connection with `nat(src)`.
    """
    return violation.symptom is Symptom.FULL_SIZE_LOST and violation.impossible_mtu is not None


def _untranslated_error(violation, cluster):
    # The handshake and the request have passed, and the reply has full-size segments.
    reply_is_lost_silently = violation.request_arrived and violation.impossible_mtu is None
    hangs = violation.probe.protocol is Protocol.TCP and reply_is_lost_silently
    is_large_and_lost = hangs or violation.symptom is Symptom.FULL_SIZE_LOST
    if not is_large_and_lost or not any(subnet.mtu for subnet in cluster.all(Subnet)):
        return False
    stateless = [rule for rule in cluster.all(Fip, type="distributed") if forwarding.is_on_pods_node(cluster, rule)]
    return any(rule in route.state for route in _routes(violation, cluster) for rule in stateless)


def _restart_and_hairpin(violation, cluster):
    fault = violation.fault
    if fault is None or fault.kind is not FaultKind.KILL or not fault.target.startswith("ovn-controller"):
        return False
    return any(route.receiver == violation.probe.sender for route in _routes(violation, cluster))


def _created(*items):
    return (Step(tuple(map(Put, items))),)


_BLUE = (Vpc("blue"), Subnet("blue-net", "blue", addresses.overlay_block(41)), Pod("web", "blue-net", 20, "node1"))
_ATTACHED = (
    *_BLUE,
    Subnet("external", "ovn-cluster", addresses.PHYSICAL_NETWORKS["external"]),
    GatewayNodes("gateway-nodes", ("node2",)),
    Attachment("blue-port", "blue", 40),
    Eip("first", "blue-port", 42),
)
_FLOATING = Fip("floating", "first", "web", "centralized")
_PLANT = Subnet("plant", "blue", addresses.PHYSICAL_NETWORKS["plant"], u2o=True)
_RED = (
    *(Vpc("red"), Subnet("red-net", "red", addresses.overlay_block(42)), Pod("client", "red-net", 22, "node2")),
    *(Attachment("red-port", "red", 44), Eip("second", "red-port", 46), Snat("shared", "second", "red-net")),
)

_IN_NAT_GATEWAY = (NatGateway("nat", "blue-net", 50), Eip("third", "nat", 52), Fip("other", "third", "web"))
BESIDE_EGRESS_GATEWAY = _created(*_ATTACHED, _FLOATING, EgressGateway("egress", "blue-net", 60, "blue-net"))
"""Like the first known fault, but the floating IP gets its replies."""

KNOWN_FAULTS = (
    KnownFault(
        "an address has a floating IP or forwarded port both in OVN and in a NAT gateway",
        partial(_is_marked, "two ways out"),
        _created(*_ATTACHED, _FLOATING, *_IN_NAT_GATEWAY),
        reported_on="other",
        remedy=(Remove("other"),),
    ),
    KnownFault(
        "a host of a U2O network does not reach the EIPs of that VPC",
        _u2o_host_and_eip,
        _created(*_ATTACHED, _FLOATING, _PLANT),
        reported_on="floating",
    ),
    KnownFault(
        "the userspace datapath drops a connection that one node translates twice",
        partial(_is_marked, "recirculation"),
        _created(*_ATTACHED, _FLOATING, *_RED),
        reported_on="floating",
        remedy=(Put(Fip("floating", "first", "web", "distributed")),),
        is_certain=False,
        datapaths=("userspace",),
    ),
    KnownFault(
        "the userspace datapath changes the MTU in an ICMPv6 error",
        _changed_mtu,
        _created(
            *_ATTACHED,
            Subnet("narrow", "blue", addresses.overlay_block(43), mtu=1300),
            Dnat("port", "first", "web", Protocol.UDP, 8000),
            *_RED,
        ),
        reported_on="narrow",
        datapaths=("userspace",),
    ),
    KnownFault(
        "a floating IP without conntrack does not translate the packet in an ICMP error",
        _untranslated_error,
        _created(
            *_ATTACHED,
            Fip("floating", "first", "web", "distributed"),
            *_RED,
            Subnet("narrow", "red", addresses.overlay_block(43), mtu=1360),
        ),
        reported_on="floating",
        remedy=(Put(_FLOATING),),
    ),
    KnownFault(
        "a full-size frame of the VLAN is too large for a pod with U2O",
        _u2o_pod_and_vlan,
        _created(*_BLUE, _PLANT, Pod("sensor", "plant", 24, "node1")),
        reported_on="plant",
    ),
    KnownFault(
        "a pod does not reach itself through a forwarded port on another pod's floating IP",
        partial(_is_marked, "shared EIP"),
        _created(
            *_ATTACHED, _FLOATING, Pod("db", "blue-net", 22, "node1"), Dnat("port", "first", "db", Protocol.TCP, 8000)
        ),
        reported_on="port",
        remedy=(Put(Eip("own", "blue-port", 48)), Put(Dnat("port", "own", "db", Protocol.TCP, 8000))),
        is_certain=False,
    ),
    KnownFault(
        "a restart of ovn-controller ends a pod's connection to itself",
        _restart_and_hairpin,
        (
            *_created(*_BLUE, Service("service", "blue-net", 70, "web")),
            Step(fault=Fault(FaultKind.KILL, "ovn-controller-node1")),
        ),
        reported_on="",
        is_certain=False,
    ),
)

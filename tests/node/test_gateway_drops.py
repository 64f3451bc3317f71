"""For each `drop` in a gateway pod's nftables rules, a packet that passes without the rules and not with them."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack, suppress

import pytest
from gateway_net import V4, V6, Net, both
from msgspec.structs import replace
from single_packets import FIN_ACK, Path

from ovnbridge.gateway.egress import rules
from ovnbridge.gateway.nat.sandbox import NotRunning, Sandbox
from ovnbridge.gateway.nat.wanted import Wanted
from ovnbridge.model import egress_plan, nat_gateway
from ovnbridge.model.egress_plan import Evpn, Side

pytestmark = pytest.mark.root

BFD = 3784
VXLAN = 4789
ANY_PORT = 9000
UDP = None
INNER = {V4: "10.0.1.254", V6: "fd01::254"}
EGRESS = egress_plan.Plan(
    internal=Side(addresses=tuple(INNER.values()), cidrs=(V4.cidr, V6.cidr), gateways=(V4.a, V6.a)),
    external=Side(addresses=(V4.own, V6.own), cidrs=("198.51.100.0/24", "2001:db8::/64"), gateways=(V4.far, V6.far)),
)
BGP = egress_plan.Bgp(
    local_as=65001,
    neighbour_as=65000,
    neighbours=(V4.far,),
    router_id=V4.own,
    prefixes=(),
    evpn=Evpn(vni=7, route_targets=(), endpoint=V4.own),
)
NAT = nat_gateway.Plan(workload="kube-system/vpc-nat-gw-g", lan=tuple(INNER.values()), connected=(V4.cidr, V6.cidr))
EIPS = (nat_gateway.Binding(subnet="e", addresses=(f"{V4.eip}/24", f"{V6.eip}/64")),)


@pytest.fixture
def net():
    """The pod forwards everything, until a test gives it rules."""
    with ExitStack() as stack:
        net = Net(stack)
        net.inside(net.pod, "sysctl", "-w", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        yield net


def become_egress_gateway(net, **changes):
    script = rules.table(replace(EGRESS, **changes), rules.Links("eth0", "net1"))
    subprocess.run(["ip", "netns", "exec", net.pod.name, "nft", "-f", "-"], input=script, text=True, check=True)


def become_nat_gateway(net, *translations, **changes):
    with suppress(NotRunning):  # the pod's own program, which a second replica needs
        Sandbox(net.pod.path).apply(Wanted(replace(NAT, **changes), EIPS, translations), "net1")


@both
def test_an_invalid_packet_does_not_leave_an_egress_gateway_with_the_clients_address(net, f):
    outward = Path(net.vpc, f.a, net.outside, f.far)
    assert outward.passes(ANY_PORT, FIN_ACK)
    become_egress_gateway(net)
    assert outward.passes(ANY_PORT)
    assert outward.drops(ANY_PORT, FIN_ACK)


@both
def test_a_routed_source_needs_no_valid_connection(net, f):
    """Its two directions can use different replicas."""
    become_egress_gateway(net, routed=(f.b,))
    assert Path(net.vpc, f.b, net.outside, f.far).passes(ANY_PORT, FIN_ACK)
    assert Path(net.outside, f.far, net.vpc, f.b).passes(ANY_PORT, FIN_ACK)


@both
def test_an_egress_gateway_forwards_no_new_connection_into_the_vpc(net, f):
    inward = Path(net.outside, f.far, net.vpc, f.a)
    assert inward.passes(ANY_PORT)
    become_egress_gateway(net, routed=(f.b,))
    assert inward.drops(ANY_PORT)


@both
def test_only_the_vpc_speaks_bfd_with_an_egress_gateway(net, f):
    become_egress_gateway(net)
    from_outside = Path(net.outside, f.far, net.pod, f.own)
    assert Path(net.vpc, f.a, net.pod, INNER[f]).passes(BFD, UDP)
    assert from_outside.passes(ANY_PORT, UDP)
    assert from_outside.drops(BFD, UDP)


def test_the_vpc_cannot_send_vxlan_into_the_vpn(net):
    become_egress_gateway(net, bgp=BGP)
    from_vpc = Path(net.vpc, V4.a, net.pod, INNER[V4])
    assert Path(net.outside, V4.far, net.pod, V4.own).passes(VXLAN, UDP)
    assert from_vpc.passes(ANY_PORT, UDP)
    assert from_vpc.drops(VXLAN, UDP)


def test_the_vpn_reaches_no_socket_of_an_egress_gateway(net):
    """A veth has the name of the VPN's bridge, so that the test needs no module for VRFs."""
    link = f"link add br-vpn up type veth peer name vpn netns {net.outside.name}"
    net.script(net.pod, link, "address add 192.0.2.1/30 dev br-vpn")
    net.script(net.outside, "link set vpn up", "address add 192.0.2.2/30 dev vpn")
    from_vpn = Path(net.outside, "192.0.2.2", net.pod, "192.0.2.1")
    assert from_vpn.passes(ANY_PORT)
    become_egress_gateway(net, bgp=BGP)
    assert from_vpn.drops(ANY_PORT)


@both
def test_only_valid_and_translated_packets_leave_a_nat_gateway(net, f):
    with_rule = Path(net.vpc, f.a, net.outside, f.far)
    without_rule = Path(net.vpc, f.b, net.outside, f.far)
    assert with_rule.passes(ANY_PORT, FIN_ACK)
    assert without_rule.passes(ANY_PORT)
    become_nat_gateway(net, nat_gateway.Translation(nat_gateway.FIP, f.eip, f.a))
    assert with_rule.passes(ANY_PORT)
    assert with_rule.drops(ANY_PORT, FIN_ACK)
    assert without_rule.drops(ANY_PORT)


@both
def test_a_nat_gateway_forwards_nothing_without_a_rule_into_the_vpc(net, f):
    inward = Path(net.outside, f.far, net.vpc, f.a)
    assert inward.passes(ANY_PORT)
    become_nat_gateway(net)
    assert inward.drops(ANY_PORT)


@both
def test_the_kernel_of_a_nat_replica_sees_no_segment_of_an_unknown_connection(net, f):
    """It would answer with a reset, although the other replica may be about to hand the connection over."""
    to_replica = Path(net.outside, f.far, net.pod, f.own)
    assert to_replica.passes(ANY_PORT, FIN_ACK)
    replicas = (nat_gateway.Replica(pod="own", lan=NAT.lan), nat_gateway.Replica(pod="peer", lan=(V4.a, V6.a)))
    failover = nat_gateway.Failover(key="key", interval=100, multiplier=3, replicas=replicas)
    become_nat_gateway(net, pod="own", lan=("10.0.1.250",), failover=failover)
    assert to_replica.passes(ANY_PORT)
    assert to_replica.drops(ANY_PORT, FIN_ACK)

"""The pure parts of the egress gateway's pod: who holds which next hop, and which plans it rejects."""

from __future__ import annotations

import itertools
import socket

import pytest
from msgspec.structs import replace

from ovnbridge.gateway.egress.election import Peer, assign
from ovnbridge.gateway.egress.failover import Sessions
from ovnbridge.gateway.egress.rules import Links, sysctls
from ovnbridge.gateway.egress.vpn import link_commands
from ovnbridge.model.egress_plan import Bgp, Evpn, Failover, Member, Observer, Plan, Side, decode, encode

MEMBERS = [Member(address=f"10.0.0.{number}", next_hops=(f"10.0.1.{number}",)) for number in range(1, 6)]
SIDE = Side(addresses=("10.0.0.1",), cidrs=("10.0.0.0/24",), gateways=("10.0.0.254",))
BGP = Bgp(local_as=1, neighbour_as=2, neighbours=("10.0.0.254",), router_id="10.0.0.1", prefixes=())


def assignment_of(own, members, states, *, healthy=True):
    peers = tuple(member for member in members if member != own)
    failover = Failover(own=own, peers=peers, min_tx=100, min_rx=100, multiplier=3)
    return assign(failover, {peer.address: states.get(peer, Peer.UP) for peer in peers}, healthy=healthy)


@pytest.mark.parametrize("count", [2, 3, 4, 5])
@pytest.mark.parametrize("state", [Peer.SILENT, Peer.WITHDRAWN])
def test_while_half_of_the_replicas_survive_every_next_hop_has_one_holder(count, state):
    members = MEMBERS[:count]
    for failures in range(count // 2 + 1):
        for failed in itertools.combinations(members, failures):
            assignments = {
                own: assignment_of(own, members, dict.fromkeys(failed, state)) for own in members if own not in failed
            }
            assert sorted(hop for one in assignments.values() for hop in one.next_hops) == [
                m.next_hops[0] for m in members
            ]
            assert all(one.announces and own.next_hops[0] in one.next_hops for own, one in assignments.items())


def test_a_replica_that_is_cut_off_announces_nothing():
    assert not assignment_of(MEMBERS[0], MEMBERS[:3], dict.fromkeys(MEMBERS, Peer.SILENT)).announces


def test_a_starting_replica_takes_nothing_from_the_others():
    assert assignment_of(MEMBERS[0], MEMBERS[:2], dict.fromkeys(MEMBERS, Peer.STARTING)) == ({"10.0.1.1"}, True)


def test_without_an_uplink_a_replica_hands_over_unless_no_other_has_one():
    assert assignment_of(MEMBERS[0], MEMBERS[:2], {}, healthy=False) == (set(), False)
    assert assignment_of(MEMBERS[0], MEMBERS[:2], {MEMBERS[1]: Peer.WITHDRAWN}, healthy=False) == ({"10.0.1.1"}, True)


@pytest.mark.parametrize(
    "edit",
    [
        {"routed": ("10.0.0.0/8 }; flush ruleset",)},
        {"routed": ("fe80::1%a;b",)},
        {"router_mac": "00:00:00:00:00:01 accept"},
        {"external": replace(SIDE, gateways=("10.0.0.1\nlink del eth0",))},
        {"external": replace(SIDE, addresses=())},
        {"bgp": replace(BGP, password="a\nno router bgp")},
        {"bgp": replace(BGP, neighbours=("eth0 interface",))},
        {"bgp": replace(BGP, evpn=Evpn(vni=1, route_targets=("1:1\nno router bgp",), endpoint="10.0.0.1"))},
        {"bgp": replace(BGP, evpn=Evpn(vni=1, route_targets=("1:1",), endpoint="10.0.0.1\nlink del eth0"))},
    ],
    ids=str,
)
def test_a_plan_with_commands_in_its_text_is_rejected(edit):
    plan = Plan(internal=SIDE, external=SIDE, bgp=BGP)
    assert decode(encode(plan).encode()) == plan
    with pytest.raises(ValueError, match=r"is not|has no"):
        decode(encode(replace(plan, **edit)).encode())


VPN = replace(BGP, evpn=Evpn(vni=7, route_targets=("1:1",), endpoint="10.0.0.1"))


def links_with(vni):
    return {"vrf-vpn": {}, "br-vpn": {}, "vxlan-vpn": {"linkinfo": {"info_data": {"id": vni}}}}


@pytest.mark.parametrize(
    ("bgp", "present", "deleted", "added"),
    [
        (VPN, {}, [], ["vrf-vpn", "br-vpn", "vxlan-vpn"]),
        (VPN, links_with(7), [], []),
        (VPN, links_with(8), ["vxlan-vpn"], ["vxlan-vpn"]),
        (BGP, links_with(7), ["vxlan-vpn", "br-vpn", "vrf-vpn"], []),
        (BGP, {}, [], []),
    ],
    ids=["new", "unchanged", "another VNI", "EVPN removed", "no EVPN"],
)
def test_only_the_links_of_a_vpn_that_differ_are_replaced(bgp, present, deleted, added):
    commands = [one.split() for one in link_commands(Plan(internal=SIDE, external=SIDE, bgp=bgp), present, 1500)]
    assert [words[2] for words in commands if words[1] == "del"] == deleted
    assert [words[3] for words in commands if words[1] == "add"] == added
    assert {words[5] for words in commands if "mtu" in words} == ({"1450"} if bgp.evpn else set())


@pytest.mark.parametrize(("observer", "accounting"), [(None, None), (Observer(identity={}), "1")])
def test_the_kernel_counts_the_bytes_of_connections_only_for_an_observer(observer, accounting):
    values = sysctls(Plan(internal=SIDE, external=SIDE, observer=observer), Links("eth0", "net1"))
    assert values.get("netfilter/nf_conntrack_acct") == accounting


@pytest.mark.parametrize(
    ("edit", "states"),
    [
        ({}, {"10.0.0.2": Peer.SILENT}),
        ({"peers": (MEMBERS[2],)}, {"10.0.0.3": Peer.STARTING}),
        ({"peers": tuple(MEMBERS[1:3])}, {"10.0.0.2": Peer.SILENT, "10.0.0.3": Peer.STARTING}),
        ({"min_tx": 200}, {"10.0.0.2": Peer.STARTING}),
    ],
    ids=["unchanged", "replaced peer", "added peer", "other timers"],
)
async def test_sessions_follow_the_peers_and_timers_of_a_plan(monkeypatch, edit, states):
    monkeypatch.setattr("ovnbridge.node.linux.bfd.open_sockets", lambda host: socket.socketpair())
    monkeypatch.setattr(Sessions, "_transmit", lambda self, peer: self._schedule(peer, "send", 60, self._transmit))
    failover = Failover(own=MEMBERS[0], peers=(MEMBERS[1],), min_tx=100, min_rx=100, multiplier=3)
    sessions = Sessions(failover, lambda: None)
    sessions._expire("10.0.0.2")
    sessions.follow(replace(failover, **edit))
    assert (sessions.states, set(sessions.sessions)) == (states, set(states))
    sessions.close()

"""The speaker's decisions about EVPN: its VNIs, the routes that a VPC takes, and whether its node is active."""

from __future__ import annotations

import json

import pytest

from ovnbridge.bgp.evpn import wanted
from ovnbridge.bgp.evpn.activity import Activity
from ovnbridge.bgp.evpn.admission import admitted
from ovnbridge.bgp.evpn.commands import Announcement
from ovnbridge.bgp.evpn.gateway_mac import GatewayMac
from ovnbridge.bgp.evpn.reports import WITHOUT_EVPN, session_states
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.evpn import Network, Vrf, links_of, vni_of_link

LEAF = frozenset({"192.0.2.1"})
TWO_LEAVES = frozenset({"192.0.2.1", "192.0.2.2"})
CIDRS = ("10.40.0.0/24", "fd00:40::/64")


def vrf(**fields):
    return Vrf(**{"vni": 5000, "route_targets": (), "mac": "02:00:00:00:00:01", "max_routes": 100, **fields})


def offered(*prefixes):
    return dict.fromkeys(prefixes, LEAF)


@pytest.mark.parametrize(
    ("prefix", "is_taken"),
    [
        ("10.40.0.7/32", False),
        ("10.40.0.0/24", False),
        ("fd00:40::/65", False),
        ("10.96.0.10/32", False),
        ("10.40.0.0/23", True),
        ("10.40.1.0/24", True),
        ("::a28:0/120", True),
    ],
)
def test_no_route_leads_into_the_addresses_of_the_vpc(prefix, is_taken):
    result = admitted(offered(prefix), {}, vrf(reserved=("10.96.0.0/12",)), CIDRS)
    assert (prefix in result.routes, result.overriding) == (is_taken, int(not is_taken))


def test_a_default_route_becomes_two_halves_in_the_families_that_take_it():
    routes = {**offered("0.0.0.0/0", "::/0"), "128.0.0.0/1": TWO_LEAVES}
    assert admitted(routes, {}, vrf(default_families=(4,)), CIDRS).routes == {
        "0.0.0.0/1": LEAF,
        "128.0.0.0/1": TWO_LEAVES,
    }


def test_at_the_limit_the_present_routes_stay_and_then_the_shortest_prefixes_come():
    routes = offered("172.16.1.1/32", "172.16.0.0/12", "172.16.2.0/24")
    result = admitted(routes, offered("172.16.1.1/32", "192.0.2.0/24"), vrf(max_routes=2), CIDRS)
    assert (set(result.routes), result.over_limit) == ({"172.16.1.1/32", "172.16.0.0/12"}, 1)


def test_each_next_hop_counts_towards_the_limit():
    routes = dict.fromkeys(("172.16.0.0/24", "172.16.1.0/24"), TWO_LEAVES)
    assert admitted(routes, {}, vrf(max_routes=3), CIDRS).over_limit == 1


def timeline(*observations):
    """Observe (time, is_advertised, is_disputed), and return `since` and whether to question the route after each."""
    activity = Activity()
    results = []
    for now, is_advertised, is_disputed in observations:
        questions = activity.observe(now, is_advertised=is_advertised, is_disputed=is_disputed)
        results.append((activity.since, questions))
    return results


def test_a_node_takes_over_at_once_and_stays_active_while_the_controller_is_down():
    takeover = [(100, False, True), (101, True, True)]
    rounds = [(106, True, True), (106.1, False, True), (107, True, True), (112, True, True), (113, True, True)]
    assert timeline(*takeover, *rounds) == [
        (None, False),
        *((101, questions) for questions in (False, True, False, False, True, False)),
    ]


def test_a_route_that_does_not_return_ends_the_activity():
    assert timeline((100, True, False), (101, True, True), (106, True, True), (110, False, True))[-1] == (None, False)


def test_a_disputed_route_from_before_the_start_does_not_count():
    assert timeline((100, True, True), (101, False, True)) == [(None, True), (None, False)]


def takeovers(*observations):
    """Observe (time, is_advertised), and return `took_over_at` after each."""
    activity = Activity()
    results = []
    for now, is_advertised in observations:
        activity.observe(now, is_advertised=is_advertised, is_disputed=False)
        results.append(activity.took_over_at)
    return results


def test_a_takeover_counts_once_it_has_lasted_and_outlives_a_gap():
    short_claim = [(1000, False), (1001, True), (1002, True), (1003, False), (1010, False)]
    assert takeovers(*short_claim) == [0] * 5
    with_a_gap = [(1000, False), (1001, True), (1006, True), (2000, False), (2001, True), (2006, True)]
    assert takeovers(*with_a_gap) == [0, 0, 1001, 1001, 1001, 2001]


@pytest.mark.parametrize("delay", [2, 10, 40])
def test_two_nodes_stop_passing_the_port_although_their_order_takes_effect_late(delay):
    """The first node's report is missing for 8 s. Each second, the port goes to the first node of an earlier order."""
    nodes = [Activity(), Activity()]
    holders = [0] * delay
    for second in range(600):
        for number, activity in enumerate(nodes):
            activity.observe(1000 + second, is_advertised=holders[second] == number, is_disputed=False)
        holders.append(int(100 <= second < 108 or nodes[1].took_over_at > nodes[0].took_over_at))
    assert len(set(holders[300:])) == 1


def test_a_speaker_that_starts_on_the_active_node_reports_a_takeover_at_once():
    assert takeovers((100, True)) == [100]


@pytest.mark.parametrize(("has_stayed_active", "since"), [(True, 40), (False, 101)])
def test_a_restart_keeps_the_time_of_the_takeover_only_on_a_node_that_has_the_port(has_stayed_active, since):
    activity = Activity(former_since=40)
    activity.observe(100, is_advertised=has_stayed_active, is_disputed=False)
    activity.observe(101, is_advertised=True, is_disputed=False)
    assert activity.since == since


def test_a_later_takeover_has_the_better_metric():
    earlier, later = (Announcement(frozenset(), time).metric for time in (1_800_000_000, 1_800_000_001))
    assert 0 < later < earlier < 2**31


def vnis_of(**records):
    world = World(wanted.INDEXES)
    for name, record in records.items():
        text = json.dumps({"vpc": "red", "cidrs": ["10.40.0.0/24"], "origin": 7, **record})
        metadata = {"name": name, "annotations": {"ovnbridge.io/evpn-networks": text}}
        world.put("Subnet", name, convert({"metadata": metadata}, Subnet))
    return wanted.of_node(world, "n-1")


def routed(**fields):
    network = {"vni": 5000, "routeTargets": ["65000:1"], "gateways": ["n-1"]}
    return {**network, "mac": "02:00:00:00:00:01", "maxRoutes": 9, **fields}


def test_a_node_serves_every_segment_and_the_vpcs_whose_gateway_it_can_be():
    served = vnis_of(
        a={"vrf": routed(), "segment": {"vni": 100, "routeTargets": []}},
        b={"vrf": routed(), "cidrs": ["10.41.0.0/24"]},
        c={"vpc": "blue", "vrf": routed(vni=5001, gateways=["n-2"])},
        d={"vpc": "green", "vrf": routed(), "cidrs": ["10.66.0.0/24"]},
    )
    assert {vni: one.cidrs for vni, one in served.items()} == {100: (), 5000: ("10.40.0.0/24", "10.41.0.0/24")}


@pytest.mark.parametrize(
    "record",
    [
        {"vrf": routed(routeTargets=["65000:1\nno router bgp"])},
        {"vrf": routed(mac="02:00:00:00:00:01 netns 1")},
        {"vrf": routed(vni=2**24)},
        {"vrf": routed(), "cidrs": ["fe80::%eth0 x/64"]},
    ],
)
def test_a_malformed_record_reaches_no_command(record):
    assert vnis_of(a=record) == {}


def test_vnis_with_the_same_low_bits_get_different_numbers():
    vnis = (wanted.MAX_VNIS, 2 * wanted.MAX_VNIS, 1, 2**24 - 1)
    served = vnis_of(**{f"s{vni}": {"segment": {"vni": vni, "routeTargets": []}} for vni in vnis})
    numbers = {one.number for one in served.values()}
    assert (len(numbers), min(numbers) >= 1, max(numbers) <= wanted.MAX_VNIS) == (4, True, True)


def test_the_names_of_the_links_fit_linux():
    assert {(len(name), vni_of_link(name)) for name in links_of(2**24 - 1)} == {(15, 2**24 - 1)}
    assert [vni_of_link(name) for name in ("evpn-xx5", "evpn-br05", "br-int", "bridge-100")] == [None] * 4


def test_a_session_without_the_address_family_does_not_count():
    def peer(state, **capability):
        return {"bgpState": state, "neighborCapabilities": {"multiprotocolExtensions": {"l2VpnEvpn": capability}}}

    listing = {
        "192.0.2.1": peer("Established", advertisedAndReceived=True),
        "192.0.2.2": peer("Established", advertised=True),
        "2001:db8::1": peer("Active"),
    }
    states = session_states(("192.0.2.1", "192.0.2.2", "2001:DB8:0::1"), listing)
    assert list(states.values()) == ["Established", WITHOUT_EVPN, "down"]


@pytest.mark.parametrize(("preferred_at_first", "is_sticky"), [("failed", True), ("this", False)])
def test_the_gateway_is_sticky_only_while_a_failed_node_may_have_a_route(preferred_at_first, is_sticky):
    mac = "02:00:00:00:00:01"
    gateway = GatewayMac("this", stale_seconds=90)
    activity = Activity()

    def entry(now, preferred, is_active=True):
        activity.observe(now, is_advertised=is_active, is_disputed=False)
        return gateway.wanted(now, Network(vni=1, route_targets=(), gateway_mac=mac, preferred=preferred), activity)

    assert entry(999, "failed", is_active=False) is None
    assert entry(1000, preferred_at_first) == (mac, is_sticky)
    assert entry(1089, "this") == (mac, is_sticky)
    assert entry(1090, "this") == (mac, False)
    assert entry(1091, "this", is_active=False) is None

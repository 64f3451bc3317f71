"""The rules of a VPN's gateway pod stop a packet in a real kernel, and let its near miss pass.

The outer link of `gateway_net` stands for the tunnel. The hosts `far` and `remote` are two peers.
"""

from __future__ import annotations

from contextlib import ExitStack

import pytest
from gateway_net import V4, V6, Net, both
from rig import inside
from single_packets import Path

from ovnbridge.gateway.vpn import pod, rules
from ovnbridge.model.vpn_plan import REPORT_PORT, Plan, Way
from ovnbridge.node.linux import nft

pytestmark = pytest.mark.root

UDP = None
WIREGUARD = 51820
MAC = "02:00:00:00:00:02"
INNER = {V4: "10.0.1.254", V6: "fd01::254"}
PLAN = Plan(
    port=WIREGUARD,
    own=INNER[V4],
    shared=(),
    partners=(V4.a, V6.a),
    ways=(
        Way(sources=(V4.far, V6.far, V4.remote, V6.remote), destinations=(V4.a, V6.a)),
        Way(sources=(V4.remote, V6.remote), destinations=(V4.b, V6.b)),
    ),
    name_servers=(V4.a, V6.a),
)


@pytest.fixture
def net():
    with ExitStack() as stack:
        made = Net(stack)
        routes = (f"route add {f.remote} via {f.far}" for f in (V4, V6))
        made.script(made.pod, *routes, f"link set net1 address {MAC}")
        made.script(made.outside, f"neighbour replace {V6.own} lladdr {MAC} dev wire")  # A tunnel needs none.
        with inside(made.pod.name):
            pod.prepare()
        yield made


def follow(net, plan=PLAN):
    with inside(net.pod.name):
        nft.load(rules.table(plan, "eth0", "net1"))


@both
def test_a_peer_reaches_only_the_destinations_of_its_own_ways(net, f):
    follow(net)
    assert Path(net.outside, f.remote, net.vpc, f.b).seen_from(80) == f.remote
    assert Path(net.outside, f.far, net.vpc, f.a).seen_from(80) == f.far
    assert Path(net.outside, f.far, net.vpc, f.b).drops(80)


def test_the_network_reaches_a_peer(net):
    follow(net)
    assert Path(net.vpc, V4.b, net.outside, V4.far).passes(80)


def test_a_way_without_sources_of_a_family_opens_nothing_in_it(net):
    ways = (Way(sources=(V6.far,), destinations=(V4.a, V6.a)), Way(sources=(V4.far,), destinations=(V4.b,)))
    follow(net, Plan(port=WIREGUARD, own=INNER[V4], shared=(), ways=ways))
    assert Path(net.outside, V4.far, net.vpc, V4.b).passes(80)
    assert Path(net.outside, V4.far, net.vpc, V4.a).drops(80)


def test_nothing_passes_before_the_first_plan_or_after_a_way_is_removed(net):
    path = Path(net.outside, V4.far, net.vpc, V4.a, source_port=4000)
    assert path.drops(80)
    follow(net)
    assert path.passes(80)
    follow(net, Plan(port=WIREGUARD, own=INNER[V4], shared=()))
    assert path.drops(80)


@both
def test_the_pod_itself_takes_only_wireguard_and_its_partners_heartbeat(net, f):
    follow(net)
    heartbeat = rules.heartbeat_port(PLAN)
    partner, stranger = (Path(net.vpc, host, net.pod, INNER[f]) for host in (f.a, f.b))
    assert stranger.passes(WIREGUARD, UDP)
    assert partner.passes(heartbeat, UDP)
    assert stranger.drops(heartbeat, UDP)
    assert partner.drops(REPORT_PORT)
    assert Path(net.outside, f.far, net.pod, f.own).drops(WIREGUARD, UDP)


@both
def test_only_a_query_to_the_clusters_dns_gets_the_pods_address(net, f):
    follow(net)
    assert Path(net.outside, f.remote, net.vpc, f.a).seen_from(53, UDP) == INNER[f]
    assert Path(net.outside, f.remote, net.vpc, f.b).seen_from(53, UDP) == f.remote


@pytest.mark.parametrize("port", [10667, 10668])
def test_the_heartbeat_never_uses_the_port_that_is_open_to_all(port):
    assert rules.heartbeat_port(Plan(port=port, own=INNER[V4], shared=())) != port

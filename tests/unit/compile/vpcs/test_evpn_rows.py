"""EVPN in the controller: who gets a VNI, the order of its gateway nodes, its records and its condition."""

from __future__ import annotations

import json

import pytest

from ovnbridge.bgp.evpn import wanted
from ovnbridge.compile.options import Options
from ovnbridge.operations.policy.check import Checker, check
from tests.boundary import neighbours
from tests.support.admission import accepted, rejected, review, validator_of, warned
from tests.support.cluster import Cluster, namespace, node, pod, settled, subnet, underlay, vpc
from tests.support.memory import MemoryDatabase, publish_release
from tests.support.scenarios import tenant_networks
from tests.support.scenarios.evpn import EVPN, NODES, conf, joined, network, report
from tests.support.scenarios.nat import GATEWAY, created, custom, events

PORT = "red-evpn_fabric"


def condition(cluster, kind="Vpc", name="red", of="Evpn"):
    listed = cluster.get(kind, name).get("status", {}).get("conditions", ())
    return next((f"{one['status']} {one['reason']}: {one['message']}" for one in listed if one["type"] == of), None)


def record(cluster, name="red-net"):
    text = cluster.get("Subnet", name)["metadata"].get("annotations", {}).get("ovnbridge.io/evpn-networks")
    return json.loads(text) if text else None


def vnis(cluster):
    switches = (key for table, key in cluster.memory.snapshot() if table == "Logical_Switch")
    configs = {name: dict(cluster.row("Logical_Switch", name).get("other_config") or {}) for name in switches}
    return {name: config["dynamic-routing-vni"] for name, config in configs.items() if "dynamic-routing-vni" in config}


def annotate(cluster, kind, name, value, key=EVPN):
    cluster.api.patch(kind, name, {"metadata": {"annotations": {key: value}}})
    cluster.run()


def reported(cluster, name, **fields):
    annotate(cluster, "Node", name, report(**fields), "ovnbridge.io/evpn-report")


def order(cluster, port=PORT):
    """Return the nodes of a gateway port, highest priority first."""
    rows = (cluster.row(*at) for at in cluster.memory.snapshot() if at[0] == "Gateway_Chassis")
    of_port = [row for row in rows if row["name"].startswith(f"{port}-")]
    return [row["chassis_name"].replace("c", "n") for row in sorted(of_port, key=lambda row: -row["priority"])]


def bind(cluster, name, port=PORT):
    """Report the node that has a gateway port, as ovn-northd does."""
    status = ["map", [["hosting-chassis", name.replace("n", "c")]]]
    update = {
        "op": "update",
        "table": "Logical_Router_Port",
        "where": [["name", "==", port]],
        "row": {"status": status},
    }
    cluster.database.transact([update])
    cluster.run()


def red(*more, **options):
    return settled(
        *NODES, namespace("red"), conf("red", 5000), joined(vpc("red"), "red"), network("red"), *more, **options
    )


@pytest.mark.parametrize("layout", ["standard", "large"])
def test_without_the_annotations_the_rows_are_those_of_a_cluster_that_never_had_them(layout):
    options = Options(nb_layout=layout)
    never = settled(*NODES, namespace("red"), vpc("red"), network("red"), options=options)
    cluster = red(conf("segment", 100), joined(network("red"), "segment"), options=options)
    assert vnis(cluster) == {"evpn_fabric.red": "5000", "red-net": "100"}
    annotate(cluster, "Vpc", "red", None)
    annotate(cluster, "Subnet", "red-net", None)
    assert cluster.memory.snapshot().keys() == never.memory.snapshot().keys()
    for at in (("Logical_Switch", "red-net"), ("Logical_Router", "red")):
        for column in ("options", "other_config"):
            assert cluster.row(*at).get(column) == never.row(*at).get(column)
    assert (record(cluster), condition(cluster), condition(cluster, "Subnet", "red-net")) == (None, None, None)


def test_the_annotation_of_an_older_object_does_not_take_a_vni_away():
    cluster = red(vpc("old"), network("old"), conf("same", 5000))
    created(cluster, "Vpc", "old", 1)
    created(cluster, "Vpc", "red", 2)
    annotate(cluster, "Vpc", "old", "same")
    annotate(cluster, "Subnet", "old-net", "red")
    cluster.start()
    cluster.run()
    assert vnis(cluster) == {"evpn_fabric.red": "5000"}
    for at in (("Vpc", "old"), ("Subnet", "old-net")):
        assert condition(cluster, *at).startswith("False EvpnRefused: VNI 5000 belongs to Vpc red")
    assert record(cluster, "old-net") is None
    annotate(cluster, "Subnet", "old-net", None)
    annotate(cluster, "Vpc", "red", None)
    assert vnis(cluster) == {"evpn_fabric.old": "5000"}


def test_two_vpcs_exchange_their_vnis_and_never_have_the_same_one():
    cluster = red(conf("blue", 5001), joined(vpc("blue"), "blue"), network("blue"))
    cluster.apply(joined(vpc("red"), "blue"), joined(vpc("blue"), "red"))

    def are_distinct():
        assert len(set(vnis(cluster).values())) == len(vnis(cluster))

    cluster.run(batch=1, each=are_distinct)
    assert vnis(cluster) == {"evpn_fabric.red": "5001", "evpn_fabric.blue": "5000"}


def gateway(space):
    made = custom("VpcEgressGateway", "out", externalSubnet="outer", bgpConf="fabric", evpnConf="red")
    made["metadata"]["namespace"] = space
    return made


@pytest.mark.parametrize(("labels", "has_vni"), [({}, True), ({"ovnbridge.io/network-admin": "true"}, False)])
def test_only_the_egress_gateway_of_an_administrator_keeps_a_vpc_from_a_vni(labels, has_vni):
    cluster = red(namespace("team", **labels), gateway("team"), options=Options(tenancy="strict"))
    assert bool(vnis(cluster)) is has_vni
    assert ("belongs to VpcEgressGateway team/out" in condition(cluster)) is not has_vni


def test_an_egress_gateway_does_not_get_the_vni_of_a_vpc():
    cluster = red()
    sessions = custom("BgpConf", "fabric", localASN=65002, peerASN=65001, neighbours=["172.31.0.1"])
    made = gateway("red")
    made["spec"]["policies"] = [{"snat": True, "subnets": ["ovn-default"]}]
    cluster.apply(sessions, made).run()
    assert vnis(cluster) == {"evpn_fabric.red": "5000"}
    assert "VNI 5000 belongs to Vpc red" in str(cluster.get("VpcEgressGateway", "red/out")["status"])


@pytest.mark.parametrize(
    ("asking", "words"),
    [
        (vpc("ovn-cluster"), "the default VPC cannot join"),
        (subnet("plain", cidrBlock="10.70.0.0/24"), "a subnet of the default VPC cannot join"),
        (subnet("wired", vpc="blue", vlan="v", cidrBlock="10.70.0.0/24"), "only an overlay subnet"),
        (subnet("foreign", provider="macvlan.default", cidrBlock="10.70.0.0/24"), "only an overlay subnet"),
    ],
)
def test_an_object_that_cannot_join_gets_an_error(asking, words):
    others = (*NODES, *underlay(), vpc("blue"), conf("red", 5000))
    cluster = settled(*others, joined(asking, "red"))
    at = asking["kind"], asking["metadata"]["name"]
    assert vnis(cluster) == {}
    assert words in condition(cluster, *at)
    assert words in str(events(cluster, *at))
    rejected(review(validator_of(*others), "CREATE", joined(asking, "red")), f"metadata.annotations[{EVPN}]", words)
    annotated = review(validator_of(*others, asking), "UPDATE", joined(asking, "red"), asking)
    rejected(annotated, f"metadata.annotations[{EVPN}]", words)
    accepted(review(validator_of(*others, joined(asking, "red")), "UPDATE", asking, joined(asking, "red")))


def test_the_webhook_admits_a_vpc_before_its_conf_and_warns_of_a_taken_vni():
    accepted(review(validator_of(), "CREATE", joined(vpc("red"), "red")))
    taken = validator_of(conf("red", 5000), joined(vpc("red"), "red"))
    warned(review(taken, "CREATE", joined(vpc("blue"), "red")), "VNI 5000 belongs to Vpc red")
    warned(review(taken, "UPDATE", joined(vpc("blue"), "red"), vpc("blue")), "VNI 5000 belongs to Vpc red")


@pytest.mark.parametrize(("spec", "words"), [(None, "does not exist"), ({"vni": 0}, "vni 0 is not valid")])
def test_a_vpc_leaves_the_fabric_with_its_conf(spec, words):
    cluster = red()
    cluster.delete("EvpnConf", "red") if spec is None else cluster.api.patch("EvpnConf", "red", {"spec": spec})
    cluster.run()
    assert (vnis(cluster), record(cluster)) == ({}, None)
    assert words in condition(cluster)


def test_an_old_ovn_gives_supported_false_and_no_row():
    database = MemoryDatabase()
    cluster = Cluster(database=database)
    publish_release(database, "25.09.0")
    cluster.apply(*NODES, conf("red", 5000), conf("l2", 100), joined(vpc("red"), "red"), joined(network("red"), "l2"))
    cluster.run()
    for at in (("Vpc", "red"), ("Subnet", "red-net")):
        assert "Upgrade to OVN 26.03" in condition(cluster, *at, of="Supported")
    assert vnis(cluster) == {}
    publish_release(database, "26.03.1")
    cluster.run()
    assert (len(vnis(cluster)), condition(cluster, of="Supported")) == (2, None)


def test_an_invalid_edit_of_a_subnet_keeps_its_announcement_and_its_segment():
    cluster = red(conf("segment", 100), joined(network("red"), "segment"))
    before = record(cluster), vnis(cluster), cluster.memory.snapshot().keys()
    cluster.api.patch("Subnet", "red-net", {"spec": {"cidrBlock": "10.40.0.0/99"}})
    cluster.run()
    assert (record(cluster), vnis(cluster), cluster.memory.snapshot().keys()) == before


def test_another_namespaces_annotation_does_not_keep_a_segments_mac_addresses_on_a_node():
    cluster = red(conf("segment", 100), joined(network("red"), "segment"), namespace("evil"))
    forged = {"made-up.kubernetes.io/logical_switch": "red-net"}
    member = neighbours.pod("red/web", "n-1", {"ovn.kubernetes.io/logical_switch": "red-net"})
    cluster.apply(member, neighbours.pod("evil/web", "n-2", forged)).run()
    cluster.world.add_indexes(wanted.INDEXES[1:])
    assert cluster.get("Pod", "evil/web")["metadata"]["annotations"].items() >= forged.items()
    assert wanted.has_pods(cluster.world, "n-1", "red-net")
    assert not wanted.has_pods(cluster.world, "n-2", "red-net")


def test_a_node_with_a_session_comes_first_and_the_active_one_keeps_the_port():
    cluster = red()
    first, second, third = order(cluster)
    reported(cluster, third)
    assert order(cluster)[0] == third
    bind(cluster, third)
    reported(cluster, third, tookOverAt=100)
    for name in (first, second):
        reported(cluster, name)
    assert order(cluster) == [third, first, second]
    reported(cluster, third, state="down")
    assert order(cluster)[:2] == [first, second]


def test_a_node_that_returns_does_not_get_the_port_by_a_late_release_or_a_short_claim():
    cluster = red()
    failed, successor, third = order(cluster)
    for name, took_over_at in ((failed, 100), (successor, 200), (third, 0)):
        reported(cluster, name, tookOverAt=took_over_at)
    for hosting in (successor, "", failed, third, successor):
        bind(cluster, hosting)
        assert order(cluster) == [successor, failed, third], hosting


def test_the_port_stays_on_its_node_when_the_last_session_ends():
    cluster = red()
    former, active, _ = order(cluster)
    bind(cluster, active)
    reported(cluster, former, state="down", tookOverAt=100)
    reported(cluster, active, state="down")
    assert order(cluster)[0] == active


def test_the_port_of_a_new_vni_does_not_move_to_the_node_that_reports_first():
    cluster = red()
    first, second, third = order(cluster)
    bind(cluster, first)
    for name in (first, second, third):
        reported(cluster, name, vni=7)
    reported(cluster, second)
    assert order(cluster)[0] == first


def test_nodes_that_cannot_set_up_a_vni_lose_it_and_do_not_take_turns():
    cluster = red()
    names = [one["metadata"]["name"] for one in NODES]
    active = order(cluster)[0]
    bind(cluster, active)
    for name in names:
        reported(cluster, name, problem="no VRF")
    assert "cannot set up VNI 5000: no VRF" in condition(cluster)
    working = order(cluster)[-1]
    reported(cluster, working)
    assert order(cluster)[0] == working


def test_the_condition_names_what_is_missing():
    cluster = settled(node("n-9", "192.168.0.19", chassis="c-9"), conf("red", 5000), joined(vpc("red"), "red"))
    assert condition(cluster).startswith("False NoGatewayNode: no node with label")
    assert ("Logical_Router_Port", PORT) not in cluster.memory.snapshot()
    cluster.api.patch("Node", "n-9", {"metadata": {"labels": {GATEWAY: "true"}}})
    cluster.run()
    assert condition(cluster).startswith("False NoSubnet")
    cluster.apply(network("red")).run()
    bind(cluster, "n-9")
    assert condition(cluster).startswith("False NoSpeaker")
    for fields, start in (
        ({"state": "down"}, "False SessionsDown: node n-9 has no EVPN session: 192.168.0.1 is down"),
        ({"vni": 7}, "False Pending"),
        ({"overLimit": 3}, "False TooManyRoutes"),
        (
            {"learnt": 4, "announced": 1},
            "True Connected: VNI 5000 on node n-9; sessions: 1 of 1; routes: 1 announced, 4 l",
        ),
    ):
        reported(cluster, "n-9", **fields)
        assert condition(cluster).startswith(start)
    annotate(cluster, "Node", "n-9", "{not JSON", "ovnbridge.io/evpn-report")
    assert condition(cluster).startswith("False NoSpeaker")


def test_a_vpc_takes_the_default_route_only_in_a_family_without_one_of_its_own():
    assert record(red())["vrf"]["defaultFamilies"] == [4, 6]
    routed = vpc("red", staticRoutes=[{"cidr": "0.0.0.0/0", "nextHopIP": "10.40.0.9"}])
    assert record(red(joined(routed, "red")))["vrf"]["defaultFamilies"] == [6]
    cluster = red()
    annotate(cluster, "Vpc", "red", "true", "ovnbridge.io/cluster-access")
    assert record(cluster)["vrf"]["defaultFamilies"] == [6]
    assert record(cluster)["vrf"]["reserved"] == ["10.96.0.0/12", "100.65.0.0/29"]


def test_a_tenant_network_passes_no_annotation_on():
    asking = joined(tenant_networks.network("team/main"), "red")
    team = joined(namespace("team", **tenant_networks.REQUIRED), "red")
    rules = tenant_networks.network_class()
    cluster = settled(*NODES, conf("red", 5000), team, rules, asking, options=Options(tenancy="strict"))
    generated = [kind for kind, key in cluster.api.objects if kind in ("Subnet", "Vpc") and "main" in key]
    assert (sorted(generated), vnis(cluster)) == (["Subnet", "Vpc"], {})


def test_policy_check_follows_a_packet_to_the_fabric():
    client = pod("red/client", "n-1", logical_switch="red-net")
    cluster = red(
        conf("segment", 100), joined(network("red"), "segment"), client, options=Options(vpc_source_routes=False)
    )
    for target, vni in (("198.51.100.10", 5000), ("10.40.0.200", 100)):
        assert f"the fabric must announce {target} in VNI {vni}" in str(
            check(Checker(cluster.state), "red/client", target, "80").value
        )

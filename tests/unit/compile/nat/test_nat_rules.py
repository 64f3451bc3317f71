"""OvnFip, OvnSnatRule and OvnDnatRule: their rows, their conflicts, and edits."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import node, pod, subnet, underlay, vpc
from tests.support.scenarios.nat import (
    GATEWAY,
    config,
    created,
    custom,
    dnat,
    eip,
    events,
    fip,
    ready,
    rows,
    snat,
    tenant,
)

FLOATING = ("dnat_and_snat", "172.16.0.20", "10.70.0.10")
RED = (vpc("red", enableExternal=True), subnet("red-net", vpc="red", cidrBlock="10.70.0.0/24"))


def vips(cluster, name):
    found = ("Load_Balancer", name) in cluster.memory.row_keys()
    return dict(cluster.row("Load_Balancer", name)["vips"]) if found else {}


@pytest.mark.parametrize(
    ("spec", "port", "mac", "stateless"),
    [
        ({}, "web.app", "02:00:00:00:00:10", "false"),
        ({"type": "distributed"}, "web.app", "02:00:00:00:00:10", "true"),
        ({"type": "centralized"}, None, None, "false"),
        ({"target": "", "vpc": "blue", "v4Ip": "10.70.0.10"}, None, None, "false"),
        ({"vpc": "ovn-cluster", "v4Ip": "10.16.0.99"}, "web.app", "02:00:00:00:00:10", "false"),
    ],
)
def test_the_row_of_a_floating_ip(spec, port, mac, stateless):
    cluster = tenant(eip("e", 20), fip("f", "e", **spec))
    row = cluster.row("NAT", ("blue", *FLOATING))
    assert (row["logical_port"], row["external_mac"], row["options"]) == (port, mac, {"stateless": stateless})
    status = cluster.get("OvnFip", "f")["status"]
    assert [status[key] for key in ("ready", "vpc", "v4Eip", "v4Ip")] == [True, "blue", *FLOATING[1:]]


def test_a_floating_ip_of_a_vip():
    vip = custom("Vip", "shared", subnet="inside", v4ip="10.70.0.50")
    cluster = tenant(vip, eip("e", 20), fip("f", "e", "shared", ipType="vip"))
    row = cluster.row("NAT", ("blue", "dnat_and_snat", "172.16.0.20", "10.70.0.50"))
    assert (row["logical_port"], row["external_mac"]) == ("shared", None)


@pytest.mark.parametrize("why", ["other users", "no bridge", "routes the OvnEip"])
def test_the_gateway_node_translates_where_the_pods_node_cannot(why):
    cluster = tenant(eip("e", 20), fip("f", "e", type="distributed"))
    if why == "other users":
        cluster.apply(snat("s", "e"))
    elif why == "routes the OvnEip":
        cluster.api.patch("OvnEip", "e", {"metadata": {"annotations": {"ovn.kubernetes.io/bgp": "true"}}})
    else:
        cluster.api.patch("ProviderNetwork", "net1", {"spec": {"excludeNodes": ["n-1"]}})
    cluster.run()
    assert cluster.row("NAT", ("blue", *FLOATING))["external_mac"] is None
    assert ready(cluster, "OvnFip", "f")[0]
    assert why in ready(cluster, "OvnFip", "f")[1]


@pytest.mark.parametrize(
    ("spec", "source"),
    [
        ({"ipName": "web.app"}, "10.70.0.10"),
        ({"ipName": "web.app", "vpcSubnet": "inside"}, "10.70.0.0/24"),
        ({"vpcSubnet": "inside", "v4IpCidr": "10.70.0.7/28"}, "10.70.0.0/28"),
        ({"vpc": "blue", "v4IpCidr": "10.70.0.9"}, "10.70.0.9"),
    ],
)
def test_the_source_of_snat(spec, source):
    assert rows(tenant(eip("e", 20), snat("s", "e", **spec)), "NAT", "blue") == {("snat", "172.16.0.20", source)}


def test_ready_waits_for_the_commit_and_for_the_port():
    cluster = tenant(eip("e", 20)).apply(snat("s", "e"))
    cluster.hear()
    cluster.write("OvnSnatRule", "s")
    assert "status" not in cluster.get("OvnSnatRule", "s")
    cluster.run()
    assert cluster.get("OvnSnatRule", "s")["status"]["ready"]
    for name in ("n-1", "n-2"):
        cluster.api.patch("Node", name, {"metadata": {"labels": {GATEWAY: None}}})
    assert cluster.run() == []
    assert "label the gateway nodes" in ready(cluster, "OvnSnatRule", "s")[1]
    cluster.apply(vpc("blue")).run()
    assert "set enableExternal" in ready(cluster, "OvnSnatRule", "s")[1]


@pytest.mark.parametrize(
    ("rule", "words"),
    [
        (fip("x", "absent"), "OvnEip absent does not exist"),
        (fip("x", ""), "set ovnEip"),
        (fip("x", "e", "absent.app"), "IP object absent.app does not exist"),
        (fip("x", "e", ""), "set ipName"),
        (fip("x", "e", "", v4Ip="10.70.0.9"), "set vpc"),
        (fip("x", "e", "", vpc="blue", v4Ip='1" || 1'), "is not an IPv4 address"),
        (fip("x", "four", "", vpc="blue", v6Ip="fd70::1"), "cannot translate between IPv4 and IPv6"),
        (fip("x", "n-1"), "next-hop address"),
        (snat("x", "e", vpcSubnet="external"), "no VPC routes the packets"),
        (dnat("x", "e", 0), "from 1 to 65535"),
        (dnat("x", "e", 65536), "from 1 to 65535"),
        (dnat("x", "e", protocol="icmp"), "write tcp, udp or sctp"),
        (dnat("vpc-blue-tcp-load", "e"), "another name"),
        (fip("x", "red-external"), "belongs to Vpc red"),
    ],
)
def test_an_invalid_rule_reports_what_to_change_and_writes_no_row(rule, words):
    four = (
        subnet("four", cidrBlock="198.51.100.0/24", provider="a.b"),
        custom("OvnEip", "four", externalSubnet="four"),
    )
    cluster = tenant(eip("e", 20), eip("n-1", 21, type="lsp"), *four, *RED)
    assert cluster.apply(rule).run() == []
    key = (rule["kind"], rule["metadata"]["name"])
    assert not cluster.get(*key)["status"].get("ready")
    assert words in ready(cluster, *key)[1]
    assert words in events(cluster, *key)


def test_a_rule_works_once_its_eip_exists():
    cluster = tenant(fip("f", "e"))
    cluster.apply(eip("e", 20)).run()
    assert ready(cluster, "OvnFip", "f")[0]
    assert rows(cluster, "NAT", "blue") == {FLOATING}


BALANCER = custom("RouterLBRule", "b", vpc="blue", ovnEip="e", endpoints=["10.70.0.11"], ports=[{"port": 8080}])


@pytest.mark.parametrize("swap", [False, True])
@pytest.mark.parametrize(
    "pair",
    [
        (fip("a", "e"), fip("b", "e", "db.app")),
        (dnat("a", "e"), dnat("b", "e", target="web.app", protocol="TCP")),
        (dnat("a", "e"), BALANCER),
        (snat("a", "e"), snat("b", "e", vpcSubnet="red-net")),
    ],
    ids=["floating IP", "port", "RouterLBRule", "VPC"],
)
def test_the_older_object_wins_and_the_other_names_it(pair, swap):
    older, younger = ((one["kind"], one["metadata"]["name"]) for one in pair[:: -1 if swap else 1])
    cluster = tenant(eip("e", 20), eip("other", 21), *RED).apply(*pair)
    created(cluster, *older, 1)
    cluster.run()
    assert ready(cluster, *older)[0]
    assert not ready(cluster, *younger)[0]
    assert " ".join(older) in ready(cluster, *younger)[1]
    cluster.delete(*older).run()
    assert ready(cluster, *younger)[0]


def test_a_router_lb_rule_serves_its_vpc_without_a_gateway_node():
    unlabelled = (node(f"n-{n}", f"192.168.0.1{n}", labels={GATEWAY: "false"}, chassis=f"c{n}") for n in (1, 2))
    cluster = tenant(*unlabelled, eip("e", 20), BALANCER)
    assert cluster.get("RouterLBRule", "b")["status"]["service"] == "default/rlr-b"
    assert "172.16.0.20:8080" in vips(cluster, "vpc-blue-tcp-load")
    assert "label the gateway nodes" in ready(cluster, "RouterLBRule", "b")[1]


def test_the_eip_of_a_router_lb_rule_can_be_deleted_and_then_serves_nothing():
    cluster = tenant(eip("e", 20), BALANCER)
    assert "172.16.0.20:8080" in vips(cluster, "vpc-blue-tcp-load")
    cluster.delete("OvnEip", "e").run()
    assert ("OvnEip", "e") not in cluster.api.objects
    assert vips(cluster, "vpc-blue-tcp-load") == vips(cluster, "vpc-blue-router-tcp-load") == {}


def test_a_displaced_router_lb_rule_stops_serving_the_port():
    cluster = tenant(eip("e", 20), BALANCER, dnat("a", "e", 9090))
    created(cluster, "OvnDnatRule", "a", 1)
    cluster.apply(dnat("a", "e")).run()
    assert vips(cluster, "vpc-blue-router-tcp-load") == {}
    assert vips(cluster, "a") == {"172.16.0.20:8080": "10.70.0.11:80"}


TO_RED = {"ipName": "", "vpc": "red", "v4Ip": "10.70.0.11"}
REJECTED_EDITS = [{"ovnEip": "absent"}, {"ports": [{"port": 0}]}, {"vpc": "absent"}]


@pytest.mark.parametrize("edit", REJECTED_EDITS, ids=str)
def test_a_router_lb_rule_keeps_its_port_and_its_vpc_after_a_rejected_edit(edit):
    cluster = tenant(eip("e", 20), BALANCER, *RED)
    created(cluster, "RouterLBRule", "b", 1)
    cluster.api.patch("RouterLBRule", "b", {"spec": edit})
    cluster.apply(dnat("a", "e"), snat("s", "e", vpcSubnet="red-net")).run()
    assert vips(cluster, "vpc-blue-router-tcp-load") == {"172.16.0.20:8080": "10.70.0.11:8080"}
    assert "the older RouterLBRule b" in ready(cluster, "OvnDnatRule", "a")[1]
    assert "belongs to Vpc blue" in ready(cluster, "OvnSnatRule", "s")[1]


@pytest.mark.parametrize("edit", REJECTED_EDITS, ids=str)
def test_an_older_rule_takes_the_port_that_a_router_lb_rule_kept(edit):
    cluster = tenant(eip("e", 20), BALANCER, dnat("a", "e", 9090))
    created(cluster, "OvnDnatRule", "a", 1)
    cluster.api.patch("RouterLBRule", "b", {"spec": edit})
    cluster.run()
    cluster.apply(dnat("a", "e")).run()
    assert vips(cluster, "vpc-blue-router-tcp-load") == {}
    assert vips(cluster, "a") == {"172.16.0.20:8080": "10.70.0.11:80"}


def test_a_router_lb_rule_takes_its_address_to_another_vpc():
    cluster = tenant(eip("e", 20), BALANCER, *RED)
    cluster.api.patch("RouterLBRule", "b", {"spec": {"vpc": "red"}})
    cluster.run()
    assert vips(cluster, "vpc-blue-router-tcp-load") == {}
    assert vips(cluster, "vpc-red-router-tcp-load") == {"172.16.0.20:8080": "10.70.0.11:8080"}


def test_protocols_and_kinds_share_an_eip():
    cluster = tenant(eip("e", 20), dnat("tcp", "e"), dnat("udp", "e", protocol="udp"), snat("s", "e"))
    assert [cluster.row("Load_Balancer", name)["protocol"] for name in ("tcp", "udp")] == ["tcp", "udp"]
    cluster.delete("OvnDnatRule", "tcp").run()
    balancers = {("Load_Balancer", "udp"), ("Load_Balancer", "fragments_blue")}
    assert cluster.row("Logical_Router", "blue")["load_balancer"] == balancers
    assert rows(cluster, "NAT", "blue") == {("snat", "172.16.0.20", "10.70.0.0/24")}


def test_only_udp_backends_have_a_vip_without_a_port():
    cluster = tenant(eip("e", 20), dnat("tcp", "e"), dnat("udp", "e", protocol="udp"))
    assert vips(cluster, "fragments_blue") == {"0.0.0.1": "10.70.0.11"}
    cluster.delete("OvnDnatRule", "udp").run()
    assert cluster.row("Logical_Router", "blue")["load_balancer"] == {("Load_Balancer", "tcp")}


def test_dnat_does_not_need_the_load_balancers_of_services():
    cluster = tenant(eip("e", 20), dnat("d", "e"), options=Options(enable_lb=False, vpc_source_routes=False))
    assert ready(cluster, "OvnDnatRule", "d")[0]
    assert vips(cluster, "d") == {"172.16.0.20:8080": "10.70.0.11:80"}


@pytest.mark.parametrize(
    "edit", [{"ovnEip": "absent"}, {"externalPort": "x"}, {"ipName": "typo"}, {"externalPort": "22"}]
)
def test_a_rejected_edit_keeps_the_previous_translation_also_after_a_restart(edit):
    cluster = tenant(eip("e", 20), dnat("d", "e"), dnat("a-ssh", "e", 22))
    cluster.api.patch("OvnDnatRule", "d", {"spec": edit})
    assert cluster.run() == []
    cluster.start()
    assert cluster.run() == []
    assert ready(cluster, "OvnDnatRule", "d")[1].endswith("The previous translation stays in force")
    cluster.apply(dnat("late", "e")).run()
    assert "the older OvnDnatRule d" in ready(cluster, "OvnDnatRule", "late")[1]


@pytest.mark.parametrize("edit", [{"ovnEip": "absent"}, {"externalPort": "x"}], ids=str)
def test_a_rejected_move_to_another_vpc_keeps_every_rule_of_the_eip(edit):
    cluster = tenant(eip("e", 20), *RED, dnat("d", "e"), dnat("younger", "e", 22))
    cluster.api.patch("OvnDnatRule", "d", {"spec": {**TO_RED, **edit}})
    assert cluster.run() == []
    assert ready(cluster, "OvnDnatRule", "d")[1].endswith("The previous translation stays in force")
    assert ready(cluster, "OvnDnatRule", "younger")[0]


def test_a_move_to_the_eip_of_another_vpc_does_not_interrupt_the_rules_that_stay():
    cluster = tenant(eip("e", 20), eip("f", 21), *RED, dnat("d", "e"), dnat("younger", "e", 22))
    cluster.api.patch("OvnDnatRule", "d", {"spec": {**TO_RED, "ovnEip": "f"}})
    changes = cluster.run()
    assert vips(cluster, "d") == {"172.16.0.21:8080": "10.70.0.11:80"}
    assert [change for change in changes if change.key == "younger"] == []


def test_an_edit_moves_a_forwarded_port_to_another_vpc():
    cluster = tenant(eip("e", 20), *RED, dnat("d", "e"))
    cluster.apply(dnat("d", "e", target="", vpc="red", v4Ip="10.70.0.5")).run()
    assert cluster.row("Logical_Router", "blue")["load_balancer"] == set()
    assert cluster.row("Logical_Router", "red")["load_balancer"] == {("Load_Balancer", "d")}


def test_the_rows_of_a_deleted_pod_do_not_apply_to_the_next_holder_of_its_address():
    cluster = tenant(eip("e", 20), fip("f", "e"), dnat("d", "e", target="web.app"))
    cluster.delete("Pod", "app/web").apply(pod("app/next", "n-1", logical_switch="inside", ip_address="10.70.0.10"))

    def never_both():
        if ("Logical_Switch_Port", "next.app") in cluster.memory.row_keys():
            assert (rows(cluster, "NAT", "blue"), vips(cluster, "d")) == (set(), {})

    cluster.run(batch=1, each=never_both)
    assert cluster.get("IP", "next.app")["spec"]["ipAddress"] == "10.70.0.10"
    cluster.apply(pod("app/web", "n-1", logical_switch="inside", ip_address="10.70.0.12")).run()
    assert rows(cluster, "NAT", "blue") == {("dnat_and_snat", "172.16.0.20", "10.70.0.12")}


def test_a_family_that_the_eip_lacks_is_explained():
    dual = (subnet("dual", vpc="blue", cidrBlock="10.71.0.0/24,fd71::/64"), snat("s", "e", vpcSubnet="dual"))
    wire = subnet("four", cidrBlock="198.51.100.0/24", provider="a.b")
    cluster = tenant(wire, custom("OvnEip", "e", externalSubnet="four"), *dual)
    assert ready(cluster, "OvnSnatRule", "s") == (
        True,
        "fd71::/64 is not translated, because OvnEip e has no IPv6 address",
    )


def test_an_eip_of_a_network_without_a_port_is_not_applied_on_another_one():
    far = (*underlay("w", 20, "net2"), subnet("far", vlan="w", cidrBlock="172.17.0.0/24"))
    cluster = tenant(*far, custom("OvnEip", "e", externalSubnet="far"), snat("s", "e"))
    assert rows(cluster, "NAT", "blue") == set()
    assert "list far in its extraExternalSubnets" in ready(cluster, "OvnSnatRule", "s")[1]


def test_policies_stay_when_a_subnet_joins_the_vpc():
    cluster = tenant(config(), eip("e", 20), snat("s", "e", vpcSubnet="ovn-default"))
    before = rows(cluster, "Logical_Router_Policy", "ovn-cluster")
    assert any(match == "ip4.src == 10.16.0.0/16" for _, match in before)
    cluster.apply(subnet("more", cidrBlock="10.17.0.0/24")).run()
    assert rows(cluster, "Logical_Router_Policy", "ovn-cluster") > before


def test_one_more_rule_runs_the_same_units_whatever_the_number_of_rules():
    def units(count):
        cluster = tenant(*(eip(f"e{n}", 20 + n) for n in range(count)))
        cluster.apply(*(dnat(f"d{n}-{p}", f"e{n}", p) for n in range(count) for p in (1, 2))).run()
        before = cluster.engine.evaluations
        cluster.apply(dnat("more", "e0", 3)).run()
        return cluster.engine.evaluations - before

    assert units(2) == units(20)

"""One object translates an internal address: a floating IP before SNAT, and then the older one."""

from __future__ import annotations

import pytest

from tests.support.cluster import pod, subnet, underlay, vpc
from tests.support.scenarios.nat import config, created, custom, dnat, eip, events, fip, ready, rows, snat, tenant

EIPS = (eip("a", 100), eip("b", 101))
WEB = "10.70.0.10"


def plain_fip(name, on):
    return custom("OvnFip", name, ovnEip=on, vpc="blue", v4Ip=WEB)


def in_order(cluster, *objects):
    for second, obj in enumerate(objects):
        cluster.apply(obj)
        created(cluster, obj["kind"], obj["metadata"]["name"], second)
        cluster.run()
    return cluster


def external_addresses(cluster, router="blue"):
    return {external for _, external, _ in rows(cluster, "NAT", router)}


@pytest.mark.parametrize(
    ("older", "younger", "winner"),
    [
        (snat("x", "a", ipName="web.app"), fip("y", "b"), "younger"),
        (fip("x", "a"), snat("y", "b", ipName="web.app"), "older"),
        (fip("x", "a", type="centralized"), fip("y", "b"), "older"),
        (fip("x", "a"), plain_fip("y", "b"), "older"),
        (plain_fip("x", "a"), fip("y", "b"), "older"),
        (snat("x", "a", vpc="blue", v4IpCidr=f"{WEB}/32"), fip("y", "b"), "younger"),
        (snat("x", "a", ipName="web.app"), plain_fip("y", "b"), "younger"),
        (snat("x", "a", ipName="web.app"), snat("y", "b", vpc="blue", v4IpCidr=WEB), "older"),
        (snat("x", "a"), snat("y", "b", vpc="blue", v4IpCidr="10.70.0.7/24"), "older"),
        (snat("x", "a", vpc="blue", v4IpCidr="10.70.0.0/24"), snat("y", "b"), "older"),
    ],
)
def test_one_rule_wins_and_the_other_names_it(older, younger, winner):
    cluster = in_order(tenant(*EIPS), older, younger)
    won, lost = (older, younger) if winner == "older" else (younger, older)
    addresses = {"a": "172.16.0.100", "b": "172.16.0.101"}
    assert external_addresses(cluster) == {addresses[won["spec"]["ovnEip"]]}
    assert ready(cluster, won["kind"], won["metadata"]["name"])[0]
    is_ready, message = ready(cluster, lost["kind"], lost["metadata"]["name"])
    assert is_ready == (lost["kind"] == "OvnSnatRule"), "Kube-OVN reports each SNAT rule of one source as ready"
    assert f"{won['kind']} {won['metadata']['name']} translates" in message

    cluster.start()
    assert cluster.run() == []
    cluster.delete(won["kind"], won["metadata"]["name"]).run()
    assert external_addresses(cluster) == {addresses[lost["spec"]["ovnEip"]]}


def test_an_snat_rule_can_replace_another_without_a_gap():
    cluster = in_order(tenant(*EIPS), snat("old", "a"), snat("new", "b"))
    status = cluster.get("OvnSnatRule", "new")["status"]
    wanted = {"ready": True, "vpc": "blue", "v4Eip": "172.16.0.101", "v4IpCidr": "10.70.0.0/24"}
    assert wanted.items() <= status.items()

    after_each_transaction = []
    cluster.delete("OvnSnatRule", "old").run(each=lambda: after_each_transaction.append(external_addresses(cluster)))
    assert after_each_transaction[-1] == {"172.16.0.101"}
    assert all(after_each_transaction)


def test_a_narrower_source_is_no_conflict():
    cluster = in_order(tenant(*EIPS), snat("x", "a"), snat("y", "b", ipName="web.app"))
    assert external_addresses(cluster) == {"172.16.0.100", "172.16.0.101"}


def test_a_rule_that_cannot_be_applied_blocks_nothing():
    cluster = in_order(tenant(*EIPS), fip("x", "absent"), fip("y", "b"))
    assert ready(cluster, "OvnFip", "y")[0]


def test_each_external_network_has_its_own_winner():
    second = (*underlay("w", 20), subnet("second", vlan="w", cidrBlock="172.17.0.0/24"))
    other_eip = custom("OvnEip", "b", externalSubnet="second", v4Ip="172.17.0.100")
    both = vpc("blue", enableExternal=True, extraExternalSubnets=["external", "second"])
    cluster = in_order(tenant(*second, both, eip("a", 100), other_eip), fip("x", "a"), fip("y", "b"))
    assert external_addresses(cluster) == {"172.16.0.100", "172.17.0.100"}


def test_a_floating_ip_comes_before_the_snat_annotation_of_its_pod():
    annotated = pod("app/shared", "n-1", snat="172.16.0.150")
    cluster = tenant(config(), annotated, eip("a", 100))
    assert external_addresses(cluster, "ovn-cluster") == {"172.16.0.150"}
    cluster.apply(fip("x", "a", target="shared.app")).run()
    assert external_addresses(cluster, "ovn-cluster") == {"172.16.0.100"}
    assert "OvnFip x translates" in events(cluster, "Pod", "app/shared")


def test_the_eip_annotation_of_a_pod_comes_before_an_snat_rule():
    cluster = tenant(config(), pod("app/own", "n-1", eip="172.16.0.150"), eip("a", 100))
    cluster.apply(snat("x", "a", ipName="own.app")).run()
    assert external_addresses(cluster, "ovn-cluster") == {"172.16.0.150"}
    assert "Pod app/own translates" in ready(cluster, "OvnSnatRule", "x")[1]


def test_the_gateway_node_translates_a_floating_ip_whose_pod_is_a_backend_of_the_router():
    def external_mac():
        return cluster.row("NAT", ("blue", "dnat_and_snat", "172.16.0.100", WEB))["external_mac"]

    cluster = tenant(*EIPS, fip("x", "a", type="distributed"))
    assert external_mac() == "02:00:00:00:00:10"
    cluster.apply(dnat("port", "b", target="web.app")).run()
    assert external_mac() is None
    assert "leads to the same pod" in ready(cluster, "OvnFip", "x")[1]
    cluster.delete("OvnDnatRule", "port").run()
    assert external_mac() == "02:00:00:00:00:10"

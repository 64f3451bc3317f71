"""What an open connection needs stays when its endpoint leaves. `tests/combinations/sequences` sends the packets."""

from __future__ import annotations

import json

import pytest

from tests.boundary.neighbours import (
    MANAGED,
    addresses_of,
    agent,
    annotate,
    elements,
    endpoint_slice,
    is_allowed,
    neighbours,
    platform,
    pod,
    policy,
    selecting,
    service,
    standard_class,
    start,
)
from tests.support.cluster import key_of
from tests.support.scenarios.tenant_networks import network

SERVED = "ovnbridge.io/served-endpoints"
HEADLESS = {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"], "ports": [{"name": "p", "port": 80}]}


def select(cluster, key, server, **endpoint):
    """Make one pod the only endpoint of a Service, or none."""
    for kind, name in list(cluster.api.objects):
        if kind == "EndpointSlice" and name.startswith(f"{key}-"):
            cluster.delete(kind, name)
    if server:
        where = {"nodeName": cluster.get("Pod", server)["spec"]["nodeName"], **endpoint}
        target = {"kind": "Pod", "name": server.partition("/")[2]}
        cluster.apply(endpoint_slice(key, addresses_of(cluster, server)[0], labels=MANAGED, targetRef=target, **where))
    cluster.run()


def imported(space="plain", **spec):
    """`blog` imports the Service `db`, whose endpoint has been blue and is green."""
    key = f"{space}/db"
    cluster = neighbours(pod(f"{space}/blue", "n-2"), pod(f"{space}/green", "n-2"), service(key, 30, **spec))
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": [key]}})
    annotate(start(cluster, f"{space}/blue", f"{space}/green"), "Service", key, namespaces="blog")
    for colour in ("blue", "green"):
        select(cluster, key, f"{space}/{colour}")
    return cluster


def kept(cluster):
    return {entry.partition(" . ")[0] for entry in elements(agent(cluster, "n-1"), "access-former-endpoints4")}


def exempt(cluster):
    """Return the pods whose policies admit the clients of other VPCs that the controller has checked."""
    groups = [
        row
        for row in cluster.database.rows["Port_Group"].values()
        if "endpoints of Service" in str(row["external_ids"])
    ]
    members = (cluster.engine.desired.members("Port_Group", group["name"]).get("ports", ()) for group in groups)
    return {port.key for ports in members for port in ports}


@pytest.mark.parametrize("space", ["plain", "shop"])
def test_a_former_endpoint_keeps_only_open_connections_until_its_pod_or_the_grant_ends(space):
    cluster = imported(space, **HEADLESS)
    blue = addresses_of(cluster, f"{space}/blue")[0]
    assert kept(cluster) == {blue}
    green = addresses_of(cluster, f"{space}/green")[0]
    assert elements(agent(cluster, "n-1"), "access-endpoints4") == {f"{green} . tcp . 80"}
    annotate(cluster, "Service", f"{space}/db", namespaces="evil")
    assert kept(cluster) == set()
    annotate(cluster, "Service", f"{space}/db", namespaces="blog")
    cluster.delete("Pod", f"{space}/blue").run()
    assert kept(cluster) == set()
    assert blue not in cluster.get("Service", f"{space}/db")["metadata"]["annotations"][SERVED]


def test_a_forged_record_keeps_no_pod_of_another_and_no_undeclared_port():
    cluster = imported(**HEADLESS)
    own, foreign = (addresses_of(cluster, key)[0] for key in ("plain/web", "kube-system/kube-dns"))
    for forged, wanted in (
        ({"addresses": [own, foreign], "ports": [["p", "TCP", 80], ["x", "TCP", 22]]}, [own]),
        ([], []),
    ):
        annotate(cluster, "Service", "plain/db", served_endpoints=json.dumps(forged))
        assert elements(agent(cluster, "n-1"), "access-former-endpoints4") == {f"{host} . tcp . 80" for host in wanted}


def aliases_on(cluster, node):
    return elements(agent(cluster, node), "access-aliases4")


def published():
    """`shop` has a node port, and shares nothing."""
    cluster = neighbours(pod("shop/blue", "n-2"), pod("shop/green", "n-1"), service("shop/db", 30))
    select(start(cluster, "shop/blue", "shop/green"), "shop/db", "")
    return cluster


def test_a_node_accepts_what_another_still_sends_to_a_former_endpoint_until_the_pod_ends():
    cluster = published()
    others = aliases_on(cluster, "n-2")
    select(cluster, "shop/db", "shop/blue")
    with_blue = aliases_on(cluster, "n-2")
    assert len(with_blue - others) == 1
    for successor in ("shop/green", ""):
        select(cluster, "shop/db", successor)
        assert aliases_on(cluster, "n-2") == with_blue
    cluster.delete("Pod", "shop/blue").run()
    assert aliases_on(cluster, "n-2") == others


@pytest.mark.parametrize(
    ("server", "port_name", "count"), [("shop/blue", "p", 1), ("shop/blue", "x", 0), ("blog/web", "p", 0)]
)
def test_a_forged_record_gives_an_alias_only_to_a_declared_port_of_an_own_pod(server, port_name, count):
    cluster = published()
    node = cluster.get("Pod", server)["spec"]["nodeName"]
    before = aliases_on(cluster, node)
    forged = {"addresses": addresses_of(cluster, server)[:1], "ports": [[port_name, "TCP", 80]]}
    cluster.api.patch("Service", "shop/db", {"metadata": {"annotations": {SERVED: json.dumps(forged)}}})
    assert len(aliases_on(cluster, node) - before) == count


def test_the_record_goes_when_the_service_is_no_longer_shared():
    cluster = imported()
    annotate(cluster, "Service", "plain/db", namespaces=None)
    assert SERVED not in cluster.get("Service", "plain/db")["metadata"]["annotations"]


def test_a_servers_policy_admits_the_importer_while_it_is_unready_or_former():
    cluster = imported()
    from_blog = [{"from": [{"namespaceSelector": selecting("blog")}]}]
    cluster.apply(policy("plain/clients", ingress=from_blog)).run()
    for server, endpoint in (("plain/green", {}), ("plain/green", {"conditions": {"ready": False}}), ("", {})):
        select(cluster, "plain/db", server, **endpoint)
        assert exempt(cluster) == {"blue.plain", "green.plain"}


def test_a_former_endpoint_in_quarantine_is_closed_and_does_not_close_the_service():
    cluster = imported()
    quarantine = policy("plain/quarantine", podSelector={"matchLabels": {"app": "blue"}}, ingress=[])
    cluster.apply(quarantine).run()
    assert exempt(cluster) == set()
    assert is_allowed(cluster, "blog/web", "10.96.0.30")


@pytest.mark.parametrize("spec", [{}, HEADLESS], ids=["cluster-ip", "headless"])
@pytest.mark.parametrize(("space", "is_open"), [("plain", True), ("shop", False)])
def test_a_clients_egress_rule_still_covers_the_service(spec, space, is_open):
    cluster = imported(**spec)
    cluster.apply(policy("blog/out", egress=[{"to": [{"namespaceSelector": selecting(space)}]}])).run()
    dialled = addresses_of(cluster, "plain/green")[0] if spec else "10.96.0.30"
    for server, endpoint in (("plain/green", {"conditions": {"ready": False}}), ("", {})):
        select(cluster, "plain/db", server, **endpoint)
        allowing = [acl["match"] for acl in cluster.database.rows["ACL"].values() if acl["action"] == "allow-related"]
        assert any(f"ip4.dst == {dialled} " in match for match in allowing) == is_open


def test_the_route_of_an_import_does_not_follow_its_endpoints():
    cluster = imported(**HEADLESS)

    def routes():
        return {key for table, key in cluster.memory.row_keys() if table == "Logical_Router_Policy"}

    before = routes()
    select(cluster, "plain/db", "")
    cluster.delete("Pod", "plain/blue").delete("Pod", "plain/green").run()
    assert routes() == before


def test_a_node_keeps_its_way_to_each_node_and_the_platforms_grant_without_endpoints():
    cluster = neighbours(standard_class(platform=platform("plain")))
    before = [
        elements(agent(cluster, name), nft_map)
        for name in ("n-1", "n-2")
        for nft_map in ("access-ways", "access-platform-targets4")
    ]
    for key in ("shop/web", "blog/web"):
        select(cluster, key, "")
    after = [
        elements(agent(cluster, name), nft_map)
        for name in ("n-1", "n-2")
        for nft_map in ("access-ways", "access-platform-targets4")
    ]
    assert after == before
    assert {"10.96.0.21", "250.96.0.21"} <= after[1]
    assert "10.96.0.22" not in after[1]


def test_the_replies_of_a_former_endpoint_still_return_to_its_node():
    cluster = neighbours(service("shop/web", 21, externalTrafficPolicy="Local"))
    select(cluster, "shop/web", "")
    sets = [row for row in cluster.database.rows["Address_Set"].values() if ".port80.v4" in row["name"]]
    assert [addresses_of(cluster, "shop/web")[0] in str(row["addresses"]) for row in sets] == [True]


def test_both_switches_track_connections_only_while_a_namespace_moves():
    def tracking():
        return {
            key[0] for table, key in cluster.memory.row_keys() if table == "ACL" and key[1:4] == ("from-lport", 0, "0")
        }

    cluster = neighbours(standard_class(namespaceSelector={}))
    assert tracking() == set()
    moved = network("plain/main")
    cluster.apply(moved).run()
    cluster.apply(pod("plain/new")).run()
    assert tracking() == {"ovn-default", cluster.get(*key_of(moved))["status"]["subnets"][0]["subnet"]}
    cluster.delete("Pod", "plain/web").run()
    assert tracking() == set()

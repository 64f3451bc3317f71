"""A rule reaches across a VPC's border only in the direction, and for the pods, that a grant covers."""

from ovnbridge.compile.access.client_policies import verdicts
from ovnbridge.compile.policies import arrivals
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Ref
from tests.boundary.neighbours import (
    MANAGED,
    addresses_of,
    annotate,
    cluster_ips,
    endpoint_slice,
    is_allowed,
    neighbours,
    platform,
    pod,
    policy,
    selecting,
    service,
    standard_class,
    thing,
)
from tests.support.cluster import key_of
from tests.support.scenarios.tenant_networks import APPS, address_of
from tests.support.scenarios.two_pods import acl_rows

PODS = ("shop/web", "blog/web", "plain/web", "kube-system/kube-dns")
ANY_WEB = [{"namespaceSelector": {}, "podSelector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}}]
TO_DNS = [{"to": [{"namespaceSelector": selecting("kube-system")}]}]


def test_only_an_administrators_ingress_deny_stops_unchecked_clients():
    """It covers a Service that is shared while the controller is down."""
    cluster = neighbours()
    arrived = next(iter(arrivals.matches(Reader(cluster.engine), "")))
    for tier, direction, action, expected in (
        ("Admin", "ingress", "Deny", ["drop"]),
        ("Admin", "ingress", "Accept", []),
        ("Admin", "egress", "Deny", []),
        ("Baseline", "ingress", "Deny", []),
    ):
        rule = {"action": action, "from" if direction == "ingress" else "to": [{"namespaces": selecting("blog")}]}
        spec = {"tier": tier, "priority": 1, "subject": {"namespaces": selecting("plain")}, direction: [rule]}
        cluster.apply(thing("ClusterNetworkPolicy", "one", spec=spec)).run()
        rows = (row for row in acl_rows(cluster) if row["name"] == f"one/{direction}/0")
        assert [row["action"] for row in rows if arrived in row["match"]] == expected


def test_an_endpoints_port_that_is_created_again_returns_to_the_group_of_its_service():
    cluster = neighbours(policy("kube-system/in", ingress=[{"from": [{"namespaceSelector": selecting("shop")}]}]))
    before = cluster.memory.snapshot()
    port = cluster.state.replica.existing(Ref("Logical_Switch_Port", "kube-dns.kube-system"))
    groups = cluster.database.rows["Port_Group"].values()
    assert any(port in group["ports"] for group in groups if group["name"].startswith("other_vpcs."))

    def delete(content):
        for switch in content["Logical_Switch"].values():
            switch["ports"] = frozenset(switch["ports"]) - {port}

    cluster.database.edit(delete)
    cluster.run()
    assert cluster.memory.snapshot() == before


def test_a_selector_crosses_only_from_the_platform_to_its_tenants():
    cluster = neighbours(standard_class(platform=platform("plain"))).delete("Service", "shop/web")
    for space, direction, expected in (
        ("shop", "ingress", {"shop/web", "plain/web"}),
        ("shop", "egress", {"shop/web"}),
        ("plain", "ingress", {"plain/web", "kube-system/kube-dns"}),
        ("plain", "egress", {"plain/web", "kube-system/kube-dns", "shop/web"}),
    ):
        rules = {direction: [{"from" if direction == "ingress" else "to": ANY_WEB}]}
        cluster.apply(policy(f"{space}/one", **rules)).run()
        sets = (cluster.row(table, key) for table, key in cluster.memory.row_keys() if table == "Address_Set")
        of_policy = (row for row in sets if "app" in row["external_ids"].get("selects", ""))
        listed = {host for row in of_policy for host in row["addresses"]}
        assert {key for key in PODS if addresses_of(cluster, key)[0] in listed} == expected
        assert any("10.96.0.10 " in row["match"] for row in acl_rows(cluster)) == (expected == {"shop/web"})
        cluster.delete("NetworkPolicy", f"{space}/one")


def test_an_egress_rule_covers_no_endpoint_that_only_claims_to_be_its_pod():
    cluster = neighbours(policy("blog/out", egress=TO_DNS))
    claim = {"targetRef": {"kind": "Pod", "name": "kube-dns"}}
    for fields, is_open in ((claim, False), ({}, False), ({"conditions": {"ready": False}}, True)):
        foreign = endpoint_slice("kube-system/kube-dns", "203.0.113.10", protocol="UDP", **fields)
        foreign["ports"].insert(0, {"name": "other", "port": 81, "protocol": "UDP"})
        cluster.apply(foreign).run()
        assert is_allowed(cluster, "blog/web", "10.96.0.10", "53", "udp") == is_open
    cluster.delete(*key_of(foreign))
    cluster.apply(endpoint_slice("kube-system/kube-dns", "203.0.113.11", protocol="TCP")).run()
    assert is_allowed(cluster, "blog/web", "10.96.0.10", "53", "udp")
    cluster.apply(policy("blog/out", egress=[{"to": [{"ipBlock": {"cidr": "::/0"}}]}])).run()
    assert [is_allowed(cluster, "blog/web", host, "53", "udp") for host in cluster_ips(10)] == [False, True]


def test_the_policies_of_both_ends_hold_for_a_headless_import():
    cluster = neighbours(service("plain/mesh", 0, type="ClusterIP", clusterIP="None", clusterIPs=["None"]))
    host = addresses_of(cluster, "plain/web")[0]
    cluster.apply(endpoint_slice("plain/mesh", host, labels=MANAGED, targetRef={"kind": "Pod", "name": "web"}))
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["plain/mesh"]}})
    annotate(cluster, "Service", "plain/mesh", namespaces="blog")
    for server, client, expected in (("plain", "blog", True), ("shop", "blog", False), ("plain", "shop", False)):
        cluster.apply(policy("blog/out", egress=[{"to": [{"namespaceSelector": selecting(server)}]}]))
        cluster.apply(policy("plain/in", ingress=[{"from": [{"namespaceSelector": selecting(client)}]}])).run()
        assert is_allowed(cluster, "blog/web", host) == expected


def test_a_policy_for_a_second_network_holds_for_an_endpoint_in_it():
    cluster = neighbours()
    cluster.api.patch("TenantNetwork", "shop/main", {"spec": {"subnets": [APPS, {"name": "db"}]}})
    cluster.apply(pod("shop/db", "n-1", {"k8s.v1.cni.cncf.io/networks": "main-db"})).run()
    host = address_of(cluster, "shop/db", "main-db.shop.ovn").split(",")[0]
    closing = policy("shop/none", ingress=[])
    closing["metadata"]["annotations"] = {"ovn.kubernetes.io/network_policy_for": "shop/main-db"}
    cluster.apply(endpoint_slice("shop/web", host), closing).run()
    (guarded,) = verdicts.endpoints(Reader(cluster.engine), "shop/web")
    assert guarded.switch_port == "db.shop.main-db.shop.ovn"

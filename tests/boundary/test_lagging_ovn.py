"""A node alone applies a server's policies to the pods of other VPCs, because OVN may not know their grant yet."""

from __future__ import annotations

import pytest

from ovnbridge.compile.access.client_policies import message, verdicts
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.engine.ingress import service_ingress_in
from ovnbridge.engine.reader import Reader
from ovnbridge.model.stops import Reason
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.node.compile.access import links
from ovnbridge.operations.paths.nft import Packet, Ruleset
from ovnbridge.operations.paths.path import Flow
from tests.boundary.neighbours import (
    MANAGED,
    NODES,
    addresses_of,
    agent,
    annotate,
    cluster_ips,
    elements,
    endpoint_slice,
    is_allowed,
    named,
    neighbours,
    pod,
    policy,
    selecting,
    service,
    start,
)
from tests.boundary.policy_cases import ALL, BLOG, CLIENTS, NUMBERS, OF_BLOG, POLICIES, sharing, tier_steps
from tests.support.containment import fail

HEADLESS = {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"]}


def stop(cluster, client, target, port=80):
    """Return why a pod's node stops its packet, whatever OVN would have done."""
    node = cluster.get("Pod", client)["spec"]["nodeName"]
    engine = agent(cluster, node)
    space = client.partition("/")[0]
    link = "ovn0" if space == "plain" else links.way_into(Reader(engine), vpc_name(f"{space}/main")).interface
    flow = Flow(addresses_of(cluster, client)[":" in target], target, "tcp", port)
    packets = Ruleset(engine.desired, NODES[node]).through(
        "prerouting", Packet(flow=flow, original=flow, from_link=link)
    )
    return next(packets).reason


def admitted(cluster, space, family=0):
    others = (client for client in CLIENTS if client != f"{space}/web")
    reasons = {client: stop(cluster, client, cluster_ips(NUMBERS[space])[family]) for client in others}
    assert set(reasons.values()) <= {None, Reason.POLICY}
    return {client for client, reason in reasons.items() if reason is None}


@pytest.mark.parametrize("space", NUMBERS)
def test_network_policies(space):
    cluster = sharing(space)
    for name, (spec, expected) in POLICIES.items():
        cluster.apply(policy(f"{space}/one", **spec)).run()
        assert admitted(cluster, space) == expected - {f"{space}/web"}, name


@pytest.mark.parametrize("space", NUMBERS)
def test_the_tiers_in_their_order(space):
    cluster = sharing(space)
    for number, (applied, expected) in enumerate(tier_steps(space)):
        cluster.apply(applied).run()
        assert admitted(cluster, space, family=number % 2) == expected, number


def test_a_namespace_is_selected_by_any_of_its_labels():
    cluster = sharing("plain")
    peers = [{"namespaceSelector": {"matchLabels": {"team": "red"}}}]
    cluster.apply(policy("plain/one", ingress=[{"from": peers}]), named("kube-system", team="red")).run()
    for colour, expected in (("blue", set()), ("red", OF_BLOG)):
        cluster.api.patch("Namespace", "blog", {"metadata": {"labels": {"team": colour}}})
        cluster.run()
        assert admitted(cluster, "plain") == expected


def test_a_block_means_the_address_that_the_server_sees_in_its_family():
    cluster = sharing("plain")
    join = cluster.get("Node", "n-2")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].split(",")[1]
    cluster.apply(policy("plain/one", ingress=[{"from": [{"ipBlock": {"cidr": f"{join}/128"}}]}])).run()
    assert [admitted(cluster, "plain", family) for family in (0, 1)] == [set(), {"blog/job"}]


def test_a_grant_that_the_controller_has_not_seen_is_checked():
    cluster = neighbours(policy("shop/one", ingress=[{"from": [BLOG]}]))
    annotate(cluster, "Service", "shop/web", namespaces="nobody")
    cluster.api.patch("Service", "shop/web", {"metadata": {"annotations": {"ovnbridge.io/namespaces": "plain"}}})
    assert stop(cluster, "plain/web", "10.96.0.21") is Reason.POLICY


def test_a_service_or_port_that_the_controller_has_not_seen_is_rejected_only_beside_a_policy():
    for policies, expected in (([], None), ([policy("blog/one", ingress=[])], Reason.NO_ENDPOINT)):
        cluster = neighbours(*policies)
        cluster.api.patch("Service", "shop/web", {"metadata": {"annotations": {"ovnbridge.io/namespaces": "*"}}})
        assert stop(cluster, "plain/web", "10.96.0.21") is expected
        cluster.run()
        assert stop(cluster, "plain/web", "10.96.0.21") is None
        cluster.api.patch("Service", "shop/web", {"spec": {"ports": [{"name": "p", "port": 81, "protocol": "TCP"}]}})
        assert stop(cluster, "plain/web", "10.96.0.21", 81) is expected


def test_a_pod_without_a_grant_does_not_learn_that_a_port_is_unknown():
    cluster = neighbours(policy("blog/one", ingress=[]))
    cluster.api.patch("Service", "shop/web", {"metadata": {"annotations": {"ovnbridge.io/namespaces": "plain"}}})
    assert stop(cluster, "blog/web", "10.96.0.21") is Reason.NOT_SHARED


def test_each_port_has_its_own_verdict():
    cluster = sharing("shop")
    ports = [{"name": name, "port": port, "protocol": "TCP"} for name, port in (("p", 80), ("q", 81))]
    cluster.api.patch("Service", "shop/web", {"spec": {"ports": ports}})
    for key in [key for kind, key in cluster.api.objects if kind == "EndpointSlice" and key.startswith("shop/")]:
        cluster.api.patch("EndpointSlice", key, {"ports": ports})
    cluster.apply(policy("shop/one", ingress=[{"from": [BLOG]}, {"ports": [{"port": 81}]}])).run()
    assert [stop(cluster, "plain/web", "10.96.0.21", port) for port in (80, 81)] == [Reason.POLICY, None]


def test_a_client_needs_the_consent_of_all_servers():
    cluster = sharing("shop")
    cluster.apply(pod("shop/canary", "n-2")).run()
    start(cluster, "shop/canary")
    host = addresses_of(cluster, "shop/canary")[0]
    cluster.apply(endpoint_slice("shop/web", host, labels=MANAGED, nodeName="n-2"))
    for name, peers in (("web", []), ("canary", [BLOG])):
        cluster.apply(policy(f"shop/{name}", podSelector={"matchLabels": {"app": name}}, ingress=[{"from": peers}]))
    cluster.run()
    assert admitted(cluster, "shop") == OF_BLOG


def test_the_endpoints_of_a_headless_service_admit_only_the_pods_that_their_policy_does():
    cluster = start(neighbours(pod("blog/job", "n-1")), "blog/job")
    cluster.apply(service("plain/mesh", 0, type="ClusterIP", clusterIP="None", clusterIPs=["None"]))
    host = addresses_of(cluster, "plain/web")[0]
    cluster.apply(endpoint_slice("plain/mesh", host, labels=MANAGED, targetRef={"kind": "Pod", "name": "web"}))
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["plain/mesh"]}})
    jobs = {"namespaceSelector": selecting("blog"), "podSelector": {"matchLabels": {"app": "job"}}}
    annotate(cluster.apply(policy("plain/one", ingress=[{"from": [jobs]}])), "Service", "plain/mesh", namespaces="*")
    assert [stop(cluster, client, host) for client in ("blog/job", "blog/web")] == [None, Reason.CLOSED]


def test_servers_whose_policies_cannot_be_evaluated_take_no_new_connection(monkeypatch):
    cluster = sharing("shop")
    monkeypatch.setattr(verdicts, "endpoints", fail)
    cluster.apply(policy("shop/one", ingress=[{}])).run()
    assert stop(cluster, "blog/web", "10.96.0.21") is Reason.NO_ENDPOINT


def test_a_malformed_message_opens_nothing():
    cluster = sharing("shop")
    cluster.apply(policy("shop/one", ingress=[{}])).run()
    assert admitted(cluster, "shop") == ALL - {"shop/web"}
    cluster.api.patch("NodeMessage", "service-ingress", {"spec": {"text": "{"}})
    assert stop(cluster, "blog/web", "10.96.0.21") is Reason.NO_ENDPOINT


def test_a_namespace_with_long_policies_displaces_only_itself():
    cluster = sharing("shop")
    annotate(cluster, "Service", "plain/web", namespaces="*")
    blocks = [{"ipBlock": {"cidr": f"203.0.113.{number}/32"}} for number in range(0, 200, 2)]
    cluster.apply(policy("shop/short", ingress=[]), policy("plain/long", ingress=[{"from": blocks}])).run()
    text = message.MESSAGE.compose(Reader(cluster.engine), 1000)
    published = service_ingress_in(text.value)
    assert (set(published.services), published.is_complete) == ({"shop/web"}, False)
    assert [(event.key, event.reason) for event in text.warnings] == [("plain/web", "PoliciesNotPublished")]
    cluster.api.patch("NodeMessage", "service-ingress", {"spec": {"text": text.value}})
    assert not any(key.startswith("10.96.0.23") for key in elements(agent(cluster, "n-1"), "access-restricted4"))
    assert admitted(cluster, "shop") == set()


def test_a_platform_with_a_grant_on_its_namespace_is_checked_and_admitted():
    cluster = neighbours(policy("shop/one", ingress=[{"from": [{"namespaceSelector": selecting("plain")}]}]))
    annotate(cluster, "Namespace", "plain", tenant_services="*")
    assert [stop(cluster, "plain/web", host) for host in ("10.96.0.21", "10.96.0.22")] == [None, None]
    cluster.apply(policy("blog/none", ingress=[])).run()
    assert stop(cluster, "plain/web", "10.96.0.22") is Reason.POLICY


def test_one_restricted_port_is_enough_to_judge_each_pod_of_the_default_vpc():
    def open_zones():
        engine = agent(cluster, "n-2")
        names = [key for table, key in engine.desired.row_keys() if table == "NftSet" and key.endswith(".zones")]
        return {zone for name in names for zone in elements(engine, name)}

    cluster = start(neighbours(pod("shop/db", "n-2"), features=(AccessOptions(share_endpoints=True),)), "shop/db")
    ports = [{"name": name, "port": port, "protocol": "TCP"} for name, port in (("p", 80), ("q", 81))]
    cluster.api.patch("Service", "shop/web", {"spec": {"ports": ports}})
    second = endpoint_slice("shop/web", addresses_of(cluster, "shop/db")[0], labels=MANAGED, nodeName="n-2")
    annotate(cluster.apply(second | {"ports": ports[1:]}), "Service", "shop/web", namespaces="*")
    assert "0" in open_zones()
    cluster.apply(policy("shop/one", podSelector={"matchLabels": {"app": "web"}}, ingress=[{"from": [BLOG]}])).run()
    assert [stop(cluster, "plain/web", "10.96.0.21", port) for port in (80, 81)] == [Reason.POLICY, None]
    assert "0" not in open_zones()


def test_an_egress_rule_with_a_named_port_opens_no_other_port_of_a_shared_service():
    cluster = sharing("plain")
    for name, is_open in (("http", True), ("other", False)):
        rule = {"to": [{"namespaceSelector": selecting("plain")}], "ports": [{"port": name}]}
        cluster.apply(policy("blog/out", policyTypes=["Egress"], egress=[rule])).run()
        assert is_allowed(cluster, "blog/web", "10.96.0.23") == is_open


def test_a_block_means_the_links_address_for_a_server_in_a_vpc():
    cluster = sharing("shop")
    for cidr, expected in (("100.64.0.0/16", set()), ("100.65.0.3/32", ALL - {"shop/web"})):
        cluster.apply(policy("shop/one", ingress=[{"from": [{"ipBlock": {"cidr": cidr}}]}])).run()
        assert admitted(cluster, "shop") == expected


def test_two_services_with_other_policies_stop_other_clients():
    cluster = sharing("shop")
    cluster.apply(pod("shop/db", "n-2"), service("shop/db", 40)).run()
    annotate(start(cluster, "shop/db"), "Service", "shop/db", namespaces="*")
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["shop/web", "shop/db"]}})
    for name, space in (("web", "blog"), ("db", "plain")):
        peers = [{"from": [{"namespaceSelector": selecting(space)}]}]
        cluster.apply(policy(f"shop/{name}", podSelector={"matchLabels": {"app": name}}, ingress=peers)).run()
    assert [stop(cluster, "blog/web", host) for host in ("10.96.0.21", "10.96.0.40")] == [None, Reason.POLICY]
    assert [stop(cluster, "plain/web", host) for host in ("10.96.0.21", "10.96.0.40")] == [Reason.POLICY, None]


def test_the_importer_of_one_headless_service_does_not_reach_the_endpoints_of_another():
    cluster = neighbours()
    for name, importer in (("blue", "shop"), ("green", "blog")):
        cluster.apply(pod(f"plain/{name}", "n-2"), service(f"plain/{name}", 0, **HEADLESS)).run()
        cluster.api.patch("TenantNetwork", f"{importer}/main", {"spec": {"imports": [f"plain/{name}"]}})
        annotate(start(cluster, f"plain/{name}"), "Service", f"plain/{name}", namespaces=importer)
    hosts = [addresses_of(cluster, f"plain/{name}")[0] for name in ("blue", "green")]
    assert [stop(cluster, "blog/web", host) for host in hosts] == [Reason.CLOSED, None]

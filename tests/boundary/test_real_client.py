"""A policy judges the real client. The expected results are those of Kubernetes' and network-policy-api's rules."""

from __future__ import annotations

import pytest

from ovnbridge.compile.access.client_policies import verdicts
from ovnbridge.compile.policies import network_policy
from tests.boundary.neighbours import (
    CHOSEN,
    JOIN,
    addresses_of,
    annotate,
    cluster_ips,
    endpoint_slice,
    is_allowed,
    neighbours,
    pod,
    policy,
    selecting,
    standard_class,
    start,
)
from tests.boundary.policy_cases import (
    ALL,
    BLOG,
    CLIENTS,
    NUMBERS,
    OF_BLOG,
    POLICIES,
    WEB,
    cluster_policy,
    sharing,
    tier_steps,
)
from tests.support.containment import fail
from tests.support.scenarios.tenant_networks import ready, vpc_of


def admitted(cluster, space, family=0):
    others = (client for client in CLIENTS if client != f"{space}/web")
    return {client for client in others if is_allowed(cluster, client, cluster_ips(NUMBERS[space])[family])}


@pytest.mark.parametrize("space", NUMBERS)
def test_network_policies(space):
    cluster = sharing(space)
    for name, (spec, expected) in POLICIES.items():
        cluster.apply(policy(f"{space}/one", **spec)).run()
        assert admitted(cluster, space) == expected - {f"{space}/web"}, name


@pytest.mark.parametrize("annotation", [{"dry_run": "true"}, {"network_policy_for": "shop/other"}])
def test_a_policy_that_is_not_enforced_at_the_endpoint_neither_denies_nor_admits(annotation):
    cluster = sharing("shop")
    idle = policy("shop/idle", ingress=[{"from": [BLOG]}])
    idle["metadata"]["annotations"] = {f"ovn.kubernetes.io/{name}": value for name, value in annotation.items()}
    cluster.apply(idle).run()
    assert admitted(cluster, "shop") == ALL - {"shop/web"}
    cluster.apply(policy("shop/none", ingress=[])).run()
    assert admitted(cluster, "shop") == set()


@pytest.mark.parametrize("space", NUMBERS)
def test_the_tiers_in_their_order(space):
    cluster = sharing(space)
    for number, (applied, expected) in enumerate(tier_steps(space)):
        cluster.apply(applied).run()
        assert admitted(cluster, space, family=number % 2) == expected, number


def test_an_endpoint_without_a_reference_does_not_evade_a_deny():
    cluster = sharing("plain")
    for kind, key in list(cluster.api.objects):
        if kind == "EndpointSlice" and key.startswith("plain/"):
            cluster.delete(kind, key)
    manual = endpoint_slice("plain/web", addresses_of(cluster, "plain/web")[0])
    cluster.apply(manual, cluster_policy("one", "plain", ("Deny", selecting("shop")))).run()
    assert admitted(cluster, "plain") == OF_BLOG


def test_every_endpoint_must_admit_the_client_and_no_node_port_looks_checked():
    cluster = sharing("plain")
    cluster.apply(pod("plain/db"), policy("plain/web", podSelector=WEB, ingress=[{"from": [BLOG]}])).run()
    assert not is_allowed(cluster, "203.0.113.10", "172.30.0.11", "30023")
    second = endpoint_slice("plain/web", addresses_of(cluster, "plain/db")[0])
    only_web = [{"from": [{"namespaceSelector": {}, "podSelector": WEB}]}]
    cluster.apply(second, policy("plain/db", podSelector={"matchLabels": {"app": "db"}}, ingress=only_web)).run()
    assert admitted(cluster, "plain") == {"blog/web"}


@pytest.mark.parametrize(
    "grant", [("Service", "shop/web", "namespaces", "plain"), ("Namespace", "plain", "tenant_services", "*")]
)
def test_each_grant_to_the_default_vpc_is_checked_and_is_for_one_namespace(grant):
    kind, key, name, value = grant
    cluster = neighbours()
    annotate(cluster, kind, key, **{name: value})
    assert not is_allowed(cluster, "kube-system/kube-dns", "10.96.0.21")
    for peer in ("plain", "blog"):
        cluster.apply(policy("shop/one", ingress=[{"from": [{"namespaceSelector": selecting(peer)}]}])).run()
        assert is_allowed(cluster, "plain/web", "10.96.0.21") == (peer == "plain")


def test_dns_admits_the_namespaces_that_its_policy_selects():
    cluster = neighbours(policy("kube-system/dns", ingress=[{"from": [BLOG]}]))
    assert is_allowed(cluster, "blog/web", "10.96.0.10", "53", "udp")
    assert not is_allowed(cluster, "shop/web", "10.96.0.10", "53", "udp")


def test_an_import_needs_the_grant_for_its_own_namespace_and_service():
    cluster = sharing("plain")
    annotate(cluster, "Service", "plain/web", namespaces="shop")
    annotate(cluster, "Service", "shop/web", namespaces="blog")
    assert admitted(cluster, "plain") == {"shop/web"}
    assert admitted(cluster, "shop") == set()


def test_a_policy_that_raises_opens_nothing_and_stops_no_clients_pod(monkeypatch):
    cluster = sharing("shop")
    cluster.apply(policy("shop/one", ingress=[{"from": [BLOG]}])).run()

    monkeypatch.setattr(network_policy, "peers_and_ports", fail)
    cluster.apply(policy("shop/two", ingress=[{"from": [BLOG]}]), pod("plain/new")).run()
    start(cluster, "plain/new")
    assert cluster.row("Logical_Switch_Port", "new.plain")
    assert is_allowed(cluster, "plain/new", "10.96.0.23")
    assert not is_allowed(cluster, "plain/new", "10.96.0.21")


@pytest.mark.parametrize("space", NUMBERS)
def test_a_source_range_means_the_address_of_the_clients_node(space):
    cluster = start(neighbours(pod("blog/job", "n-2")), "blog/job")
    (ingress,) = cluster.get("Service", f"{space}/web")["status"]["loadBalancer"]["ingress"]
    for cidr, expected in ((CHOSEN[0], set()), (" 172.30.0.12/32", {"blog/job"}), ("0.0.0.0/0", OF_BLOG)):
        cluster.api.patch("Service", f"{space}/web", {"spec": {"loadBalancerSourceRanges": [cidr]}})
        cluster.run()
        assert {client for client in OF_BLOG if is_allowed(cluster, client, ingress["ip"])} == expected


@pytest.mark.parametrize(
    ("allowed", "is_imported"),
    [(["plain/web"], True), (["shop/db", "plain/*"], True), ([], False), (["plain/db", "shop/*", "shop/web"], False)],
)
def test_a_class_restricts_imports(allowed, is_imported):
    cluster = sharing("plain")
    cluster.apply(standard_class(allowedImports=allowed)).run()
    assert is_allowed(cluster, "blog/web", "10.96.0.23") == is_imported
    assert ("does not allow the import of plain/web" in ready(cluster, "blog/main")[1]) != is_imported
    cluster.delete("NetworkClass", "standard").run()
    assert ("ovnbridge.io/imports" in vpc_of(cluster, "blog/main")["metadata"]["annotations"]) == is_imported


@pytest.mark.parametrize("space", NUMBERS)
def test_a_block_admits_only_its_own_family(space):
    cluster = sharing(space)
    cluster.apply(policy(f"{space}/one", ingress=[{"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}])).run()
    assert admitted(cluster, space, family=0) == ALL - {f"{space}/web"}
    assert admitted(cluster, space, family=1) == set()


def test_a_block_means_the_join_address_of_the_clients_own_node():
    cluster = sharing("plain")
    join = cluster.get("Node", "n-2")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].split(",")[0]
    cluster.apply(policy("plain/one", ingress=[{"from": [{"ipBlock": {"cidr": f"{join}/32"}}]}])).run()
    assert admitted(cluster, "plain") == {"blog/job"}


def test_a_block_for_the_join_subnet_admits_nothing_to_a_tenant():
    cluster = sharing("shop")
    cluster.apply(policy("shop/one", ingress=[{"from": [{"ipBlock": {"cidr": JOIN[0]}}]}])).run()
    assert admitted(cluster, "shop") == set()


def test_a_port_without_endpoints_does_not_hide_the_next():
    cluster = sharing("plain")
    ports = [{"name": name, "port": port, "protocol": "TCP"} for name, port in (("idle", 79), ("p", 80))]
    cluster.api.patch("Service", "plain/web", {"spec": {"ports": ports}})
    cluster.apply(endpoint_slice("plain/web", "203.0.113.10"), policy("plain/one", ingress=[{"from": [BLOG]}])).run()
    assert admitted(cluster, "plain") == OF_BLOG


def test_a_service_that_is_not_shared_has_no_exemption_from_its_policy():
    cluster = neighbours(policy("plain/none", ingress=[]))
    assert not any("other_vpcs" in str(key) for _, key in cluster.memory.row_keys())


def test_a_client_whose_check_raises_is_denied_in_both_families(monkeypatch):
    cluster = sharing("plain")

    monkeypatch.setattr(verdicts, "admits", fail)
    cluster.apply(policy("plain/none", ingress=[])).run()
    assert admitted(cluster, "plain", family=0) | admitted(cluster, "plain", family=1) == set()


def test_an_importer_without_a_pod_on_the_node_does_not_hide_the_next():
    cluster = sharing("plain")
    cluster.delete("Pod", "blog/web").delete("Service", "blog/web").run()
    assert is_allowed(cluster, "shop/web", "10.96.0.23")

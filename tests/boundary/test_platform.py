"""A platform reaches the networks of its class, and nothing else changes for anyone."""

from __future__ import annotations

import pytest

from ovnbridge.compile.workloads import platform_pods
from ovnbridge.controller.flow_names.directory import INDEXES, Directory
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from ovnbridge.node.compile.probes import start_problem
from tests.boundary.neighbours import (
    CHOSEN,
    addresses_of,
    agent,
    annotate,
    cluster_ips,
    condition,
    endpoint_slice,
    is_allowed,
    named,
    neighbours,
    platform,
    pod,
    policy,
    selecting,
    service,
    standard_class,
    start,
    thing,
)
from tests.support.cluster import subnet, vpc
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import APPS, network, network_class, ready, warnings

PROXIES = {"ingress/near", "ingress/far"}
NODES = {"node//n-1", "node//n-2"}
EVERYONE = {*PROXIES, *NODES, "ingress/debug", "plain/web", "blog/web"}
NOT_DEBUG = {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["debug"]}]}


def serving(**fields):
    pods = pod("ingress/near"), pod("ingress/far", "n-2"), pod("ingress/debug")
    granted = standard_class(platform=platform("ingress", podSelector=NOT_DEBUG) | fields)
    return start(neighbours(named("ingress"), granted, *pods), *PROXIES, "ingress/debug")


def reaching(cluster, hosts, among=EVERYONE, port="81"):
    """Return the clients that reach the hosts. Each must reach all or none."""
    first, *others = ({client for client in among if is_allowed(cluster, client, host, port)} for host in hosts)
    assert all(other == first for other in others)
    return first


@pytest.mark.parametrize("has_nodes", [False, True])
def test_only_the_selected_pods_and_nodes_reach_a_pod_and_its_service(has_nodes):
    cluster = serving(nodes=has_nodes)
    assert condition(cluster, "TenantNetwork", "shop/main", "PlatformAccess")["status"] == "True"
    assert reaching(cluster, ["shop/web"]) == PROXIES | (NODES if has_nodes else set())
    assert reaching(cluster, addresses_of(cluster, "shop/web"), EVERYONE - NODES) == PROXIES
    assert reaching(cluster, cluster_ips(21), port="80") == PROXIES | NODES
    assert not reaching(cluster, addresses_of(cluster, "ingress/far"), {"shop/web"})
    cluster.apply(standard_class()).run()
    assert not reaching(cluster, ["shop/web"])
    assert condition(cluster, "TenantNetwork", "shop/main", "PlatformAccess") is None


def test_a_chosen_cidr_stays_closed_and_its_network_says_so():
    cluster = serving(nodes=True)
    assert not reaching(cluster, ["blog/web"], PROXIES | NODES)
    assert not reaching(cluster, cluster_ips(22), PROXIES, "80")
    closed = condition(cluster, "TenantNetwork", "blog/main", "PlatformAccess")
    assert closed["status"] == "False"
    assert "subnet apps is closed to the platform, because it has a chosen CIDR" in closed["message"]


def test_the_platform_of_another_class_reaches_only_its_own():
    cluster = serving()
    other = network_class("other", pools=[{"cidr": "10.160.0.0/16"}], platform=platform("plain") | {"nodes": True})
    cluster.apply(other, network("evil/main", className="other")).run()
    cluster.apply(pod("evil/web"), service("evil/web", 24)).run()
    start(cluster, "evil/web")
    assert reaching(cluster, ["shop/web"]) == PROXIES
    assert reaching(cluster, ["evil/web"]) == {"plain/web", *NODES}
    assert reaching(cluster, ["10.96.0.24"], EVERYONE - NODES, "80") == {"plain/web"}


def test_a_selected_namespace_in_a_tenant_network_gets_nothing():
    cluster = neighbours(standard_class(platform=platform("blog")))
    assert not is_allowed(cluster, "blog/web", "shop/web")
    assert not is_allowed(cluster, "blog/web", "10.96.0.21")


def test_the_policies_of_both_ends_select_the_other():
    cluster = serving()
    hosts = [*addresses_of(cluster, "shop/web"), *cluster_ips(21)]
    blocks = [
        {"ipBlock": {"cidr": f"{host}/{128 if ':' in host else 32}"}} for host in addresses_of(cluster, "ingress/far")
    ]
    for peers, expected in (
        ([{"namespaceSelector": selecting("plain")}, {"podSelector": {}}], set()),
        (blocks, {"ingress/far"}),
        ([{"namespaceSelector": selecting("ingress")}], PROXIES),
    ):
        cluster.apply(policy("shop/one", ingress=[{"from": peers}])).run()
        assert reaching(cluster, hosts, PROXIES, "80") == expected
    for space, expected in (("blog", set()), ("shop", PROXIES)):
        rule = {"to": [{"namespaceSelector": selecting(space)}], "ports": [{"port": "http"}]}
        cluster.apply(policy("ingress/out", egress=[rule])).run()
        assert reaching(cluster, hosts[:2], PROXIES, "80") == expected
    deny = {"action": "Deny", "from": [{"namespaces": selecting("ingress")}]}
    spec = {"tier": "Admin", "priority": 1, "subject": {"namespaces": selecting("shop")}, "ingress": [deny]}
    cluster.delete("NetworkPolicy", "ingress/out").apply(thing("ClusterNetworkPolicy", "one", spec=spec)).run()
    assert not reaching(cluster, hosts, PROXIES, "80")


def test_an_administrators_vpc_is_reached_while_its_cidr_is_unique():
    cluster = serving()
    vpc = annotated(thing("Vpc", "lab", spec={"namespaces": ["lab"]}), cluster_access="true", platform="missing")
    cluster.apply(
        named("lab"), vpc, subnet("lab-net", vpc="lab", cidrBlock="192.168.50.0/24", namespaces=["lab"])
    ).run()
    cluster.apply(pod("lab/web")).run()
    assert not reaching(start(cluster, "lab/web"), ["lab/web"], PROXIES)
    assert condition(cluster, "Vpc", "lab", "PlatformAccess")["reason"] == "NotGranted"
    annotate(cluster, "Vpc", "lab", platform="standard")
    cluster.apply(network("evil/main", APPS | {"cidr": "192.168.50.0/25"})).run()
    assert "overlaps a network that the platform reaches" in ready(cluster, "evil/main")[1]
    assert reaching(cluster, ["lab/web"]) == PROXIES
    cluster.delete("TenantNetwork", "evil/main").run()
    cluster.apply(thing("Vpc", "twin", spec={}), subnet("twin-net", vpc="twin", cidrBlock="192.168.50.0/23")).run()
    assert not reaching(cluster, ["lab/web"], PROXIES)
    assert condition(cluster, "Vpc", "lab", "PlatformAccess")["reason"] == "CidrNotUnique"


@pytest.mark.parametrize("space", ["plain", "blog"])
def test_no_endpoint_leads_the_platform_to_another_tenant(space):
    cluster = serving(nodes=True)
    host = addresses_of(cluster, "shop/web")[0]
    cluster.apply(service(f"{space}/door", 30, selector=None), endpoint_slice(f"{space}/door", host)).run()
    assert not reaching(cluster, ["10.96.0.30"], PROXIES | NODES, "80")
    assert not is_allowed(cluster, "203.0.113.10", "172.30.0.12", "30030")


def test_no_probe_leads_the_kubelet_to_another_tenant():
    hosts = {
        "10.128.0.2": True,
        "::ffff:10.128.0.2": True,
        "10.96.0.21": True,
        "web.example": True,
        "203.0.113.9": False,
    }
    hooks = [{"preStop": {"httpGet": {"host": host, "port": 80}}} for host in hosts]
    cluster = serving(nodes=True)
    cluster.apply(*(pod(f"blog/p{number}", lifecycle=hook) for number, hook in enumerate(hooks))).run()
    reader = Reader(agent(cluster, "n-1"))
    problems = [start_problem(reader, f"blog/p{number}", ("192.168.10.9",)) for number in range(len(hosts))]
    assert list(map(bool, problems)) == list(hosts.values())


def test_a_flow_record_names_the_other_end_only_across_the_grant():
    cluster = serving()
    world = World(INDEXES)
    for kind in ("Vpc", "Subnet", "IP", "Pod"):
        for key in cluster.state.world.keys(kind):
            world.put(kind, key, cluster.state.world.get(kind, key))

    def name_of(key, subnet):
        return Directory(world, "ovn-cluster").endpoint(addresses_of(cluster, key)[0], 80, subnet, 2**33).pod

    shop, blog = (subnet_name(f"{space}/main", "apps") for space in ("shop", "blog"))
    assert (name_of("ingress/far", shop), name_of("shop/web", "ovn-default")) == ("far", "web")
    assert name_of("ingress/far", blog) == name_of("blog/web", "ovn-default") == name_of("shop/web", blog) == ""


def platform_sets(cluster, kind):
    names = (key for table, key in cluster.memory.row_keys() if table == "Address_Set")
    return [set(cluster.row("Address_Set", name)["addresses"]) for name in names if name.startswith(f"platform_{kind}")]


def test_only_granted_pods_are_routed_and_each_to_its_own_node():
    cluster = serving()
    cluster.apply(pod("shop/far", "n-2"), pod("shop/unscheduled", "")).run()
    expected = [[host] for key in ("shop/web", "shop/far") for host in addresses_of(cluster, key)]
    assert sorted(map(list, platform_sets(cluster, "servers"))) == sorted(expected)


def test_a_selected_pod_of_a_tenant_does_not_lend_its_address_to_the_platform():
    selected = platform("blog")["pods"] + platform("plain")["pods"] + platform("evil")["pods"]
    cluster = neighbours(standard_class(platform={"pods": selected}), pod("plain/unscheduled", ""))
    assert set().union(*platform_sets(cluster, "clients")) == set(addresses_of(cluster, "plain/web"))
    warned = [space for space in ("blog", "plain", "evil") if "platform" in str(warnings(cluster, "Namespace", space))]
    assert warned == ["blog"]


@pytest.mark.parametrize("is_gateway", ["is_egress_pod", "is_nat_pod"])
def test_a_selected_gateway_does_not_pass_the_grant_on(monkeypatch, is_gateway):
    monkeypatch.setattr(platform_pods, is_gateway, lambda _, found: found.metadata.name == "near")
    assert reaching(serving(), ["shop/web"], PROXIES) == {"ingress/far"}


def test_nodes_route_a_granted_cidr_outside_the_pools_and_a_refused_vpc_gets_a_warning():
    cluster = serving()
    for name, class_name, cidr in (("own", "standard", "10.70.0.0/24"), ("typo", "standrad", "10.71.0.0/24")):
        asking = annotated(vpc(name), cluster_access="true", platform=class_name)
        cluster.apply(asking, subnet(f"{name}-net", vpc=name, cidrBlock=cidr)).run()
    message = cluster.get("NodeMessage", "platforms")["spec"]["text"]
    assert [cidr for cidr in ("10.70.0.0/24", "10.71.0.0/24", CHOSEN[0]) if cidr in message] == ["10.70.0.0/24"]
    names = ("own", "typo", vpc_name("blog/main"))
    assert [name for name in names if "PlatformAccessFailed" in warnings(cluster, "Vpc", name)] == ["typo"]

"""An address that a tenant chooses counts only in its VPC, and the cluster's ranges keep off those of tenants."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from ovnbridge.node.compile import host_port_rights
from ovnbridge.node.compile.options import HOST_NETWORKS
from ovnbridge.node.linux.listeners import is_bound
from ovnbridge.operations.checks.tenants import privileged_tenants
from tests.boundary.neighbours import (
    CHOSEN,
    NODES,
    PROBE,
    addresses_of,
    agent,
    annotate,
    cluster_ips,
    elements,
    named,
    neighbours,
    pod,
    service,
    start,
    thing,
)
from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.cluster import conditions, merged, subnet
from tests.support.scenarios.tenant_networks import APPS, cidrs, generated, guest, network, ready, warnings

BLOG_SUBNET = subnet_name("blog/main", "apps")
HOST_PORTS = {
    "": [
        {},
        {"hostIP": "172.30.0.11"},
        {"hostIP": "127.0.0.1"},
        {"hostIP": "::"},
        {"hostPort": 29999},
        {"hostPort": 32768},
    ],
    "not an address of the node": [{"hostIP": host} for host in ("172.30.0.12", "172.30.0.200", "10.96.0.10", "x")],
    "range of node ports": [{"hostPort": 30000}, {"hostPort": 32767}],
    "port of OVN": [{"hostPort": 6641}, {"hostPort": 16642}, {"hostPort": 6081, "protocol": "UDP"}],
    "listens on": [{"hostPort": 22}],
}


def start_problem(cluster, key, subnet_of_pod, port):
    ports = [{"containerPort": 1, "hostPort": 8001}, {"containerPort": 80, "hostPort": 80, **port}]
    cluster.apply(pod(key, ports=ports))
    reader = Reader(agent(cluster, "n-1"))
    return host_port_rights.start_problem(reader, key, subnet_of_pod, lambda *port: port == ("TCP", 22))


def test_a_pod_does_not_start_with_anothers_host_port():
    cluster = neighbours(named("shop", **{"ovnbridge.io/network-admin": "true"}))
    for words, ports in HOST_PORTS.items():
        for port in ports:
            problem = start_problem(cluster, "blog/new", BLOG_SUBNET, port)
            assert words in problem if words else not problem, port
    assert not start_problem(cluster, "plain/new", "ovn-default", {"hostPort": 22})
    assert not start_problem(cluster, "shop/new", subnet_name("shop/main", "apps"), {"hostPort": 22})


def test_a_local_address_of_a_service_is_not_the_nodes():
    """IPVS gives the host each cluster IP, as a host prefix."""
    engine = agent(neighbours(), "n-1")
    engine.world.put(HOST_NETWORKS, "", ("10.96.0.10/32", "192.0.2.1/31"))
    engine.settle()
    assert elements(engine, "access-this-node4") == {"127.0.0.0/8", "172.30.0.11", "192.0.2.1"}


def test_a_running_pod_gets_rules_only_for_its_permitted_host_ports():
    ports = [{"containerPort": 80, "hostPort": number} for number in (80, 30001)]
    cluster = start(neighbours(pod("blog/old", ports=ports)), "blog/old")
    assert elements(agent(cluster, "n-1"), "access-host-ports4") == {"tcp . 80"}
    cluster.apply(named("blog", **{"ovnbridge.io/network-admin": "true"})).run()
    assert elements(agent(cluster, "n-1"), "access-host-ports4") == {"tcp . 80", "tcp . 30001"}


@pytest.mark.parametrize(("protocol", "kind"), [("TCP", socket.SOCK_STREAM), ("UDP", socket.SOCK_DGRAM)])
def test_a_listener_on_one_address_counts(protocol, kind):
    with socket.socket(socket.AF_INET, kind) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(("127.0.0.1", 0))
        port = server.getsockname()[1]
        if protocol == "TCP":
            server.listen()
        assert is_bound(protocol, port)
    assert not is_bound(protocol, port)


def test_a_balancer_has_an_address_of_its_vpc_only_while_that_is_granted():
    own_pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": BLOG_SUBNET}
    cluster = neighbours(service("blog/lb", 50, own_pool, type="LoadBalancer", loadBalancerIP="192.168.10.50"))
    annotate(cluster, "Namespace", "shop", external_ips="192.168.10.50")
    both_families = f"192.168.10.50,{CHOSEN[1]}"
    for granted in (f"192.168.10.51,{CHOSEN[1]}", "192.168.10.50", both_families, "192.168.10.50"):
        annotate(cluster, "Namespace", "blog", external_ips=granted)
        ingress = cluster.get("Service", "blog/lb").get("status", {}).get("loadBalancer", {}).get("ingress")
        assert bool(ingress) == (("IP", "lb.lb.blog") in cluster.api.objects) == (granted == both_families)
        assert ("only in its VPC" in str(warnings(cluster, "Service", "blog/lb"))) != bool(ingress)


@pytest.mark.parametrize("spec", [{}, {"vlan": "v"}])
@pytest.mark.parametrize("cidr", ["192.168.10.0/23", "192.168.10.128/25", "10.128.0.0/16"])
def test_a_later_subnet_over_a_tenants_is_rejected(cidr, spec):
    cluster = neighbours()
    probes = elements(agent(cluster, "n-1"), "access-probes4")
    cluster.apply(subnet("later", cidrBlock=cidr, **spec), subnet("beside", cidrBlock="192.168.9.0/24", **spec)).run()
    assert "of a tenant network" in str(warnings(cluster, "Subnet", "later"))
    assert conditions(cluster, "beside")["Validated"][0] == "True"
    assert elements(agent(cluster, "n-1"), "access-probes4") == probes
    assert [ready(cluster, f"{space}/main")[0] for space in ("blog", "shop")] == ["True", "True"]


def test_a_subnet_that_grows_over_a_tenants_is_rejected_or_else_reported():
    cluster = neighbours(subnet("early", cidrBlock="192.168.8.0/24"))
    validator = validator_of(*cluster.api.objects.values())
    before = cluster.get("Subnet", "early")
    larger, too_large = (merged(before, {"spec": {"cidrBlock": f"192.168.8.0/{length}"}}) for length in (23, 22))
    accepted(review(validator, "UPDATE", larger, before))
    rejected(review(validator, "UPDATE", too_large, before), "spec.cidrBlock", BLOG_SUBNET)
    rejected(review(validator, "CREATE", subnet("new", cidrBlock="192.168.10.0/23")), "spec.cidrBlock", BLOG_SUBNET)
    cluster.apply(too_large).run()
    assert conditions(cluster, "early")["Validated"][0] == "True"
    assert "overlaps the cluster's subnet 192.168.8.0/22" in ready(cluster, "blog/main")[1]


def test_a_connected_clusters_cidr_is_skipped_refused_and_reported():
    spec = {"cluster_id": "far", "subnets": ["10.128.0.0/14", "192.168.77.0/24", "100.65.0.0/16"]}
    cluster = neighbours(thing("Endpoint", "submariner-operator/far", spec=spec))
    assert "10.128.0.0/14 of a connected cluster" in ready(cluster, "shop/main")[1]
    assert "100.65.0.0/29" in warnings(cluster, "Endpoint", "submariner-operator/far")["OverlapsVpcLink"]
    assert "100.65.0.0/16" in warnings(cluster, "Vpc", vpc_name("blog/main"))["OverlapsVpcLink"]
    assert not any(target.startswith("10.128.") for target in elements(agent(cluster, "n-1"), "access-probes4"))
    cluster.apply(network("evil/main", APPS | {"cidr": "192.168.77.0/24"})).run()
    assert "of a connected cluster" in ready(cluster, "evil/main")[1]
    cluster.apply(network("evil/main")).run()
    assert cidrs(cluster, "evil/main")["apps"].startswith("10.132.0.0/24,")


def test_a_guests_pod_holds_the_network_but_not_the_owners_namespace():
    cluster = neighbours(network("shop/main", sharedWith=["evil"]), guest("evil/main", "shop/main"), pod("evil/app"))
    start(cluster, "evil/app")
    cluster.api.patch("Namespace", "shop", {"metadata": {"finalizers": ["kubernetes"]}})
    cluster.delete("Namespace", "shop").delete("TenantNetwork", "shop/main").run()
    assert "ask their owners" in ready(cluster, "shop/main")[1]
    cluster.delete("Pod", "shop/web").run()
    assert ("TenantNetwork", "shop/main") not in cluster.api.objects
    assert cluster.row("Logical_Switch_Port", "app.evil")
    cluster.delete("Pod", "evil/app").run()
    assert not any("shop" in key for _, key in generated(cluster))


def test_doctor_names_the_tenants_that_admit_privileged_pods():
    levels = {"shop": "privileged", "blog": "baseline", "plain": "privileged"}
    cluster = neighbours(
        *(named(name, **{"pod-security.kubernetes.io/enforce": level}) for name, level in levels.items())
    )
    world = cluster.world
    facts = SimpleNamespace(all=lambda kind: {key: world.get(kind, key) for key in world.keys(kind)})
    (finding,) = privileged_tenants(facts)
    assert finding.objects == ("Namespace evil", "Namespace shop")


@pytest.mark.parametrize(("node", "port", "must_wait"), [("n-1", 80, True), ("n-2", 80, False), ("n-1", 81, False)])
def test_a_stateful_sets_pod_returns_with_another_address_only_if_its_twin_blocks_it(node, port, must_wait):
    member = pod("blog/db-0", **PROBE)
    member["metadata"]["ownerReferences"] = [
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "controller": True}
    ]
    twin_network = network("evil/main", APPS | {"cidr": ",".join(CHOSEN)})
    cluster = neighbours(twin_network, thing("StatefulSet", "blog/db", spec={"replicas": 1}), member)
    first = addresses_of(start(cluster, "blog/db-0"), "blog/db-0")
    static = {"ovn.kubernetes.io/ip_address": ",".join(first)}
    cluster.apply(pod("evil/twin", node, static, readinessProbe={"httpGet": {"port": port}})).run()
    start(cluster, "evil/twin").delete("Pod", "blog/db-0").run()
    assert addresses_of(cluster, "blog/db-0") == first
    cluster.apply(member).run()
    second = addresses_of(cluster, "blog/db-0")
    assert len(second) == 2
    assert set(second).isdisjoint(first) == must_wait


def test_a_cluster_ip_does_not_close_the_node_ports_of_a_node_with_that_address():
    """The API server accepts such an address if the Service CIDR overlaps the nodes."""
    host = NODES["n-1"][0]
    chosen = service("evil/high", 40, port=30021, clusterIP=host, clusterIPs=[host])
    cluster = neighbours(chosen, service("plain/high", 41, port=30021))
    assert elements(agent(cluster, "n-1"), "local-services4") & {host, cluster_ips(41)[0]} == {cluster_ips(41)[0]}

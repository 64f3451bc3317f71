"""An agent opens a grant's address, port, family and client, and not the one beside it."""

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import counts_only_in_vpc, required_labels
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from ovnbridge.node.compile import pod_interfaces
from ovnbridge.node.compile.access import links, records, sets
from ovnbridge.node.compile.access.platform import start_problem
from ovnbridge.node.compile.switch import PodPort
from tests.boundary.neighbours import (
    CHOSEN,
    FROM_POOL,
    MANAGED,
    addresses_of,
    agent,
    annotate,
    cluster_ips,
    elements,
    endpoint_slice,
    host_interface,
    named,
    neighbours,
    platform,
    pod,
    rules_of,
    service,
    standard_class,
    start,
)
from tests.support.cluster import subnet, typed, vpc
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import APPS, warnings

BLOG = vpc_name("blog/main")
SHOP = vpc_name("shop/main")
SWITCH = "ovn.kubernetes.io/logical_switch"


def zone(engine, name):
    return links.way_into(Reader(engine), name).zone


def test_a_grant_by_labels_has_only_equalities():
    assert required_labels("app=importer, tier=") == {"app": "importer", "tier": ""}
    for text in ("", "app", "=importer", "app!=importer", "app==importer", "app=importer,tier"):
        assert required_labels(text) is None, text


def test_only_an_unrouted_overlay_of_a_custom_vpc_has_private_addresses():
    private = subnet("s", vpc="own")
    others = (
        subnet("s", vpc="ovn-cluster"),
        subnet("s", vpc="own", vlan="v"),
        subnet("s", vpc="own", provider="macvlan.app"),
        annotated(private, routed_from_nodes="true"),
    )
    assert counts_only_in_vpc(typed("Subnet", private), "ovn-cluster")
    assert not any(counts_only_in_vpc(typed("Subnet", other), "ovn-cluster") for other in others)


def test_without_its_sets_a_node_closes_everything_and_trusts_nobody():
    filled = {row.key: row.columns["elements"] for row in sets.closed_sets(None, "", ()) if row.columns["elements"]}
    assert filled == {"access-closed4": {"0.0.0.0/0"}, "access-closed6": {"::/0"}}


def test_a_claim_counts_only_for_a_namespace_of_the_vpc_and_a_pod_that_runs():
    cluster = neighbours(pod("blog/done"), service("plain/idle", 50))
    start(cluster, "blog/done").api.patch("Pod", "blog/done", {"status": {"phase": "Succeeded"}})
    claims = {
        ("Pod", "shop/web"): {SWITCH: subnet_name("blog/main", "apps")},
        ("Service", "plain/idle"): {"ovn.kubernetes.io/vpc": BLOG},
    }
    reader = Reader(agent(cluster, "n-1", claims))
    assert [key for key in ("blog/web", "blog/done", "shop/web") if records.vpcs_of_pod(reader, key)] == ["blog/web"]
    assert not records.attachments(reader, "blog/done")
    assert records.vpc_of_service(reader, reader.get("Service", "plain/idle")) == ""
    for name in ("shop", "blog"):  # A port of 0.4.0 records only its addresses.
        ids = {"ip": addresses_of(cluster, f"{name}/web")[0]}
        found = pod_interfaces.of_port(reader, reader.get("Pod", f"{name}/web"), "port", ids)
        assert bool(found.subnet) == (name == "blog")
    assert pod_interfaces.of_port(reader, reader.get("Pod", "blog/web"), "port", {}).subnet


def test_a_pod_has_its_own_port_and_not_that_of_the_machine_in_its_label():
    bystander = pod("blog/bystander")
    bystander["metadata"]["labels"] = {"vm.kubevirt.io/name": "web"}
    edits = {("Pod", "blog/web"): {"ovn.kubernetes.io/allocated": "false"}}
    reader = Reader(agent(neighbours(bystander), "n-1", edits))
    assert pod_interfaces.interfaces(reader, "blog/web")
    assert not pod_interfaces.interfaces(reader, "blog/bystander")


def test_an_address_in_a_vpc_without_access_is_not_one_of_the_default_vpc():
    cluster = neighbours(vpc("own"), subnet("twin", vpc="own", cidrBlock="10.16.0.0/24"))
    engine = agent(cluster, "n-2")
    ids = engine.world.get("PodPort", host_interface("plain/web")).ids
    engine.world.put("PodPort", "000000_net1_h", PodPort(ids | {"pod_subnet": "twin", "ip": "10.16.0.99"}))
    engine.settle()
    attachments = records.attachments(Reader(engine), "plain/web")
    assert [attachment.address for attachment in attachments] == addresses_of(cluster, "plain/web")


def test_the_controller_records_only_what_is_granted():
    cluster = neighbours()
    annotate(cluster, "Namespace", "plain", tenant_services="app=importer")
    assert not warnings(cluster, "Namespace", "plain")
    external = [{"type": "InternalIP", "address": "172.30.0.12"}, {"type": "ExternalIP", "address": "192.0.2.12"}]
    cluster.api.patch("Node", "n-2", {"status": {"addresses": external}})
    cluster.run()
    reader = Reader(agent(cluster, "n-1"))
    assert "192.0.2.12" in records.all_facts(reader).external_addresses
    assert not records.moving_between(reader, "shop")


def test_a_services_ports_are_open_by_their_kind():
    ranged = service("plain/web", 23, FROM_POOL, type="LoadBalancer", loadBalancerSourceRanges=["192.0.2.0/24"])
    of_other_proxy = service("blog/other", 51)
    of_other_proxy["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "other"}
    internal = service("blog/internal", 50, type="ClusterIP", ports=[{"name": "p", "port": 80}])
    cluster = neighbours(ranged, internal, of_other_proxy, service("blog/web", 22, externalTrafficPolicy="Local"))
    for space in ("plain", "shop"):
        annotate(cluster, "Service", f"{space}/web", namespaces="*")
    engine = agent(cluster, "n-1")
    for name, space in (("access-balancers4", "shop"), ("access-out-of-range4", "plain")):
        (ingress,) = cluster.get("Service", f"{space}/web")["status"]["loadBalancer"]["ingress"]
        assert elements(engine, name) == {f"{ingress['ip']} . tcp . 80"}
    assert elements(engine, "access-open4") == {"10.96.0.21"}
    assert elements(engine, "access-own-node-ports") == {f"{zone(engine, SHOP)} . tcp . 30021"}
    assert elements(engine, "access-own-local-ports") == {f"{zone(engine, BLOG)} . tcp . 30022"}
    assert elements(engine, "access-own6") >= {f"{zone(engine, BLOG)} . {cluster_ips(n)[1]}" for n in (22, 50)}


def test_a_dns_cache_opens_only_port_53():
    served = (("p", 53, "UDP"), ("metrics", 9153, "TCP"), ("sctp", 53, "SCTP"))
    ports = [{"name": name, "port": port, "protocol": protocol} for name, port, protocol in served]
    cluster = neighbours(service("kube-system/kube-dns", 10, ports=ports), node_local_dns_ip="169.254.25.10")
    assert elements(agent(cluster, "n-1"), "access-dns-caches4") == {"169.254.25.10 . udp . 53"}


def test_an_open_endpoint_admits_the_importers_address_of_its_family():
    cluster = neighbours(enable_lb=False)
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["shop/web"]}})
    annotate(cluster, "Service", "shop/web", namespaces="blog")
    engine = agent(cluster, "n-1")
    server, client = (addresses_of(cluster, key)[0] for key in ("shop/web", "blog/web"))
    verdict = engine.desired.members("NftMap", "access-endpoints4")["elements"].first(f"{server} . tcp . 80")
    assert elements(engine, f"{verdict.removeprefix('jump ')}.pods4") == {f"{zone(engine, BLOG)} . {client}"}


def test_a_host_port_leads_only_to_the_first_interface_in_the_family_of_its_address():
    ports = [{"containerPort": 80, "hostPort": 8080, "hostIP": "172.30.0.11"}]
    cluster = neighbours(pod("blog/exposed", ports=ports))
    engine = agent(start(cluster, "blog/exposed"), "n-1")
    ids = engine.world.get("PodPort", host_interface("blog/exposed")).ids
    engine.world.put("PodPort", "000000_net1_h", PodPort(ids | {"ip": "192.168.10.99"}))
    engine.settle()
    (name,) = (key for _, key in engine.desired.row_keys() if str(key).startswith("host-port."))
    assert rules_of(engine, name)[-1].endswith(f"dnat ip to {addresses_of(cluster, 'blog/exposed')[0]}:80")


@pytest.mark.parametrize("has_nodes", [False, True])
def test_a_platform_gets_its_targets_and_a_way_back(has_nodes):
    hook = {"preStop": {"httpGet": {"host": "10.128.0.2", "port": 80}}}
    granted = standard_class(platform=platform("plain") | {"nodes": has_nodes})
    cluster = neighbours(granted, pod("plain/near"), pod("blog/prying", lifecycle=hook), service("shop/mixed", 50))
    cluster.api.patch("TenantNetwork", "shop/main", {"spec": {"subnets": [APPS, {"name": "db", "cidr": CHOSEN[0]}]}})
    server = addresses_of(cluster, "shop/web")[0]
    for host in (server, "192.168.10.9"):
        cluster.apply(endpoint_slice("shop/mixed", host, labels=MANAGED, nodeName="n-1"))
    cluster.run()
    engine = agent(cluster, "n-1")
    assert elements(engine, "access-platform-targets4") == {server, "10.96.0.21", "250.96.0.21"}
    assert elements(engine, "access-platform-nodes4") == {addresses_of(cluster, "plain/web")[0]}
    (name,) = (key for _, key in engine.desired.row_keys() if str(key).endswith(".with-nodes"))
    assert any("100.64.0.0/16" in rule for rule in rules_of(engine, name)) == has_nodes
    route = engine.desired.row("Route", (254, "10.128.0.0/12"))
    assert (route and route.columns["source"]) == ("100.64.0.2" if has_nodes else None)
    assert bool(start_problem(Reader(engine), "blog/prying")) == has_nodes
    assert not start_problem(Reader(engine), "blog/gone")


def test_a_vpc_that_loses_its_access_keeps_no_record_for_an_invalid_subnet():
    cluster = neighbours(
        annotated(vpc("own"), cluster_access="true"), subnet("net", vpc="own", cidrBlock="10.70.0.0/24")
    )
    cluster.api.patch("Subnet", "net", {"spec": {"cidrBlock": "10.70.0.0/99"}})
    annotate(cluster, "Vpc", "own", cluster_access="false")
    assert records.subnet_record(Reader(agent(cluster, "n-1")), "net") is None


def test_an_endpoint_stays_in_its_vpc_although_the_default_vpc_has_its_address():
    own = annotated(vpc("own", namespaces=["own"]), cluster_access="true")
    twin = subnet("twin", vpc="own", cidrBlock="10.16.0.0/24", namespaces=["own"])
    cluster = start(neighbours(named("own"), own, twin, pod("own/web"), service("own/web", 50)), "own/web")
    engine = agent(cluster, "n-1")
    (rule,) = rules_of(engine, "service.own.web.80.tcp.4")
    assert rule.startswith(links.way_into(Reader(engine), "own").statement)

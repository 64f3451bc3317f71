"""What is closed is closed through every exit: the rows of OVN, hand-written endpoints, and OVN's own ports."""

from __future__ import annotations

import ipaddress
import json
import re

import pytest

from ovnbridge.compile import messages
from ovnbridge.compile.tenants import ranges
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.engine.reader import Reader
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from ovnbridge.node.compile import FEATURES
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.endpoints import approved_slice
from ovnbridge.node.compile.options import HOST_NETWORKS
from tests.boundary.neighbours import (
    MANAGED,
    NODES,
    addresses_of,
    agent,
    annotate,
    elements,
    endpoint_slice,
    is_allowed,
    named,
    neighbours,
    pod,
    policy,
    rules_of,
    service,
    start,
    thing,
)
from tests.boundary.scopes import facts_of, is_in
from tests.support.cluster import key_of, node, settled, subnet, vpc
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import warnings

SHOP = vpc_name("shop/main")
BLOG = vpc_name("blog/main")
SHOP_SWITCH = subnet_name("shop/main", "apps")
BLOG_SWITCH = subnet_name("blog/main", "apps")
API_SERVER = endpoint_slice("default/kubernetes", "198.51.100.7")
REMOTE = thing("Endpoint", "submariner-operator/far", spec={"cluster_id": "far", "subnets": ["10.18.0.0/16"]})
CLOSED = (
    *NODES["n-1"],
    *("172.30.0.5", "fd00:172:30::5", "172.31.0.99", "fd00:172:31::99", "10.16.0.99", "fd00:10:16::99", "100.64.0.9"),
    *("169.254.169.254", "fd00:ec2::254", "198.51.100.7", "10.18.0.9"),
    *("168.63.129.16", "100.100.100.200", "fd20:ce::254"),
)
OPEN = ("203.0.113.10", "2001:db8::1", "198.51.100.8", "172.30.1.0", "10.19.0.0", "168.63.129.17")


def acls(cluster, switch, action):
    keys = (key for table, key in cluster.engine.desired.row_keys() if table == "ACL" and key[0] == switch)
    return {key[3] for key in keys if key[1] == "from-lport" and cluster.row("ACL", key)["action"] == action}


def dropped(cluster, switch, hosts):
    names = (match.partition("$")[2] for match in acls(cluster, switch, "drop"))
    cidrs = [cidr for name in names for cidr in cluster.row("Address_Set", name)["addresses"]]
    return [host for host in hosts if is_in(host, cidrs)]


def test_each_range_of_the_cluster_is_closed_at_the_switch_and_at_the_link():
    cluster = neighbours(named("default"), API_SERVER, REMOTE)
    assert dropped(cluster, SHOP_SWITCH, [*CLOSED, *OPEN, "10.96.0.10", "100.65.0.2", "224.0.0.1"]) == list(CLOSED)
    engine = agent(cluster, "n-2")
    at_link = elements(engine, "access-closed4") | elements(engine, "access-closed6")
    assert [host for host in (*CLOSED, *OPEN) if is_in(host, at_link)] == list(CLOSED)


def test_an_administrator_closes_more_and_a_tenant_keeps_its_own_subnet_there():
    cluster = neighbours(features=(AccessOptions(closed_cidrs=("10.0.0.0/8", "2001:db8::1")),))
    own, _ = addresses_of(cluster, "shop/web")
    hosts = ["10.19.0.0", "2001:db8::1", "2001:db8::2", "10.96.0.10", own]
    assert dropped(cluster, SHOP_SWITCH, hosts) == hosts[:2]
    engine = agent(cluster, "n-2")
    at_link = elements(engine, "access-closed4") | elements(engine, "access-closed6")
    assert [host for host in hosts[:3] if is_in(host, at_link)] == hosts[:2]
    assert warnings(cluster, "TenantNetwork", "shop/main") == warnings(neighbours(), "TenantNetwork", "shop/main")


def test_a_pool_may_contain_a_metadata_service_and_a_subnet_may_not():
    reader = Reader(neighbours().engine)
    around = ipaddress.ip_network("100.100.0.0/16")
    assert ranges.pool_overlap(reader, around) == ""
    assert ranges.reserved_overlap(reader, around) == "the metadata services at 100.100.100.200/32"


def test_no_policy_opens_it_and_policies_apply_to_the_exceptions():
    cluster = neighbours(policy("shop/all", egress=[{}]))
    assert is_allowed(cluster, "shop/web", "203.0.113.10")
    assert not is_allowed(cluster, "shop/web", "172.30.0.5")
    assert acls(cluster, SHOP_SWITCH, "pass") == {
        f'inport == "{SHOP_SWITCH}-{SHOP}"',
        "ip4.dst == 169.254.0.254 && udp.dst == 67",
        *(f"ip{version}.dst == $node_addresses.v{version} && tcp.dst == 30021" for version in (4, 6)),
    }
    assert cluster.row("Address_Set", "node_addresses.v4")["addresses"] == {"172.30.0.11/32", "172.30.0.12/32"}


def test_anothers_node_port_stays_closed_although_its_service_names_the_vpc():
    cluster = neighbours()
    cluster.apply(service("plain/forged", 50, {"ovn.kubernetes.io/vpc": SHOP})).hear()
    matches = [key[3] for table, key in cluster.engine.desired.row_keys() if table == "ACL" and key[0] == SHOP_SWITCH]
    assert any("30021" in match for match in matches)
    assert not any("30050" in match for match in matches)


def test_only_closed_vpcs_get_acls_and_only_the_drops_have_a_name():
    cluster = neighbours(vpc("own", enableExternal=True), subnet("own-net", vpc="own", cidrBlock="10.70.0.0/24"))
    assert acls(cluster, "own-net", "pass") == set()
    rows = [cluster.row(table, key) for table, key in cluster.memory.row_keys() if table == "ACL"]
    assert {row["action"] for row in rows if row["name"] == "cluster is closed"} == {"drop"}
    annotate(cluster, "Vpc", "own", close_cluster="true")
    assert dropped(cluster, "own-net", ["10.96.0.10"])


def test_a_published_address_is_open_unless_it_is_a_nodes():
    on_node = service("plain/k3s", 50, port=443, type="LoadBalancer")
    on_node["status"] = {"loadBalancer": {"ingress": [{"ip": "172.30.0.11"}]}}
    eips = (
        thing("OvnEip", kind, spec={"type": kind, "v4Ip": host, "externalSubnet": "external"})
        for kind, host in (("nat", "172.31.0.50"), ("lrp", "172.31.0.51"))
    )
    cluster = neighbours(on_node, *eips)
    hosts = ["172.30.0.200", "172.30.0.201", "172.31.0.50", "172.30.0.202", "172.31.0.51", "172.30.0.11"]
    assert dropped(cluster, SHOP_SWITCH, hosts) == hosts[3:]
    assert [match for match in acls(cluster, SHOP_SWITCH, "pass") if "172.30" in match] == [
        "ip4.dst == 172.30.0.11 && tcp.dst == 443"
    ]


def test_a_load_balancer_with_the_api_servers_address_does_not_open_its_other_ports():
    in_front = service("plain/kube-vip", 50, port=443, type="LoadBalancer")
    in_front["status"] = {"loadBalancer": {"ingress": [{"ip": "198.51.100.7"}]}}
    cluster = neighbours(named("default"), API_SERVER, in_front)
    assert dropped(cluster, SHOP_SWITCH, ["198.51.100.7", "198.51.100.8"]) == ["198.51.100.7"]
    opened = {match for match in acls(cluster, SHOP_SWITCH, "pass") if "198.51.100.7" in match}
    assert opened <= {"ip4.dst == 198.51.100.7 && tcp.dst == 443"}


EXITS = {
    "external": ("Vpc", BLOG, {"spec": {"staticRoutes": [{"cidr": "0.0.0.0/0", "nextHopIP": "192.168.10.9"}]}}),
    "peering": ("Vpc", BLOG, {"spec": {"vpcPeerings": [{"remoteVpc": SHOP, "localConnectIP": "169.254.1.1/30"}]}}),
    "vrf": ("Vpc", BLOG, {"metadata": {"annotations": {"ovnbridge.io/evpn": "fabric"}}}),
    "segment": ("Subnet", BLOG_SWITCH, {"metadata": {"annotations": {"ovnbridge.io/evpn": "fabric"}}}),
    "gateway": thing("VpcNatGateway", "gateway", spec={"vpc": BLOG, "subnet": BLOG_SWITCH}),
    "underlay": subnet("wire", vpc=BLOG, vlan="v", cidrBlock="192.0.2.0/24"),
}


@pytest.mark.parametrize("name", EXITS)
def test_any_exit_brings_the_acls(name):
    cluster = neighbours()
    assert acls(cluster, BLOG_SWITCH, "drop") | acls(cluster, BLOG_SWITCH, "pass") == set()
    if isinstance(EXITS[name], tuple):
        cluster.api.patch(*EXITS[name])
    else:
        cluster.apply(EXITS[name])
    cluster.run()
    assert dropped(cluster, BLOG_SWITCH, NODES["n-1"]) == list(NODES["n-1"])


def test_a_grant_is_for_one_vpc():
    cluster = neighbours(EXITS["gateway"])
    annotate(cluster, "Vpc", BLOG, open_cidrs="172.30.0.4/31, nonsense")
    annotate(cluster, "Vpc", SHOP, open_cidrs="172.30.0.6")
    hosts = ["172.30.0.5", "172.30.0.6", "10.96.0.10"]
    assert dropped(cluster, BLOG_SWITCH, hosts) == ["172.30.0.6"]
    assert dropped(cluster, SHOP_SWITCH, hosts) == ["172.30.0.5"]
    assert "'nonsense'" in warnings(cluster, "Vpc", BLOG)["InvalidBoundary"]
    assert "InvalidBoundary" not in warnings(cluster, "Vpc", SHOP)


@pytest.mark.parametrize("access", ["true", "false"])
@pytest.mark.parametrize("value", ["", "false", "true", "yes"])
def test_an_administrators_vpc_closes_on_request_and_keeps_its_own_addresses(value, access):
    own = vpc("own", enableExternal=True, bfdPort={"enabled": True, "ip": "169.254.255.255"})
    own = annotated(own, close_cluster=value, cluster_access=access)
    cluster = neighbours(own, subnet("own-net", vpc="own", cidrBlock="10.16.0.0/24"))
    closed = ["10.16.1.1"] if access == "true" else ["10.16.1.1", "10.96.0.10"]
    found = dropped(cluster, "own-net", ["10.16.0.9", "169.254.255.255", "10.16.1.1", "10.96.0.10"])
    assert found == (closed if value in ("true", "yes") else [])
    assert ("InvalidBoundary" in warnings(cluster, "Vpc", "own")) == (value == "yes")


def test_annotations_without_effect_are_reported():
    cluster = neighbours(annotated(vpc("own"), open_cidrs="10.0.0.0/8"))
    annotate(cluster, "Vpc", "ovn-cluster", close_cluster="true")
    assert "no effect" in warnings(cluster, "Vpc", "own")["InvalidBoundary"]
    assert "default VPC" in warnings(cluster, "Vpc", "ovn-cluster")["InvalidBoundary"]
    assert acls(cluster, "ovn-default", "drop") == set()


# -- Hand-written endpoints


def approvals(cluster):
    return json.loads(cluster.get("NodeMessage", "approved-endpoints")["spec"]["text"])


def with_endpoints(cluster, key, number, hosts, **more):
    cluster.apply(service(key, number, selector=None), *(endpoint_slice(key, host, **more) for host in hosts)).run()


@pytest.mark.parametrize("labels", [None, MANAGED])
@pytest.mark.parametrize("space", ["shop", "evil"])
def test_no_closed_endpoint_is_approved(space, labels):
    """`evil` has no network yet."""
    cluster = neighbours(named("default"), API_SERVER, REMOTE)
    with_endpoints(cluster, f"{space}/manual", 50, (*CLOSED, *OPEN, *addresses_of(cluster, "plain/web")), labels=labels)
    assert approvals(cluster) == {f"{space}/manual": sorted(OPEN)}


def test_no_endpoint_is_approved_that_the_administrator_has_closed():
    cluster = neighbours(features=(AccessOptions(closed_cidrs=("203.0.113.8/30",)),))
    with_endpoints(cluster, "shop/manual", 50, ("203.0.113.10", "203.0.113.12"))
    assert approvals(cluster) == {"shop/manual": ["203.0.113.12"]}


def test_an_approval_and_a_grant_are_not_anothers():
    cluster = neighbours()
    annotate(cluster, "Vpc", BLOG, open_cidrs="172.30.0.5")
    hosts = [addresses_of(cluster, "plain/web")[0], "172.30.0.5"]
    for number, space in enumerate(("plain", "blog", "shop"), 50):
        with_endpoints(cluster, f"{space}/manual", number, hosts)
    assert approvals(cluster) == {"plain/manual": hosts, "blog/manual": hosts[1:]}
    for space, expected in (("plain", hosts), ("blog", hosts[1:]), ("shop", [])):
        assert served(cluster, f"{space}/manual", hosts) == expected
    assert elements(agent(cluster, "n-1", features=FEATURES), "unapproved-services4") == {"10.96.0.51 . tcp . 80"}


def test_a_long_list_displaces_only_its_own_namespace(monkeypatch):
    monkeypatch.setattr(messages, "MAX_TEXT_BYTES", 1000)
    cluster = neighbours()
    with_endpoints(cluster, "blog/manual", 50, [f"203.0.113.{number}" for number in range(100, 161)])
    assert list(approvals(cluster)) == ["blog/manual"]
    cluster.apply(endpoint_slice("shop/web", "203.0.113.10")).run()
    assert approvals(cluster) == {"shop/web": ["203.0.113.10"]}
    assert "EndpointsNotPublished" in warnings(cluster, "Service", "blog/manual")


def served(cluster, key, hosts):
    chains = {fact.key: fact.text for fact in facts_of(agent(cluster, "n-1")) if fact.table == "NftChain"}
    rules = chains.get(f"service.{key.replace('/', '.')}.80.tcp.4", "")
    return [host for host in hosts if f"{host}:80" in rules]


def test_many_short_lists_displace_only_their_own_namespace(monkeypatch):
    monkeypatch.setattr(messages, "MAX_TEXT_BYTES", 200)
    cluster = neighbours()
    for number in range(50, 57):
        with_endpoints(cluster, f"blog/s{number}", number, ["203.0.113.10"])
    with_endpoints(cluster, "shop/manual", 60, ["203.0.113.10", "203.0.113.11"])
    assert list(approvals(cluster)) == ["shop/manual"]


def test_only_the_first_address_of_a_hand_written_endpoint_needs_and_gets_an_approval():
    """Kubernetes gives further addresses no meaning."""
    cluster = neighbours(named("default"), service("default/kubernetes", 1, selector=None), API_SERVER)
    cluster.apply(service("plain/headless", 50, selector=None, clusterIP="None", clusterIPs=["None"]))
    cluster.apply(endpoint_slice("plain/headless", "203.0.113.12"), endpoint_slice("plain/missing", "203.0.113.12"))
    cluster.apply(endpoint_slice("plain/web", "203.0.113.10", addresses=["203.0.113.10", "203.0.113.11"]))
    cluster.apply(service("plain/podless", 51), endpoint_slice("plain/podless", "203.0.113.13")).run()
    assert approvals(cluster) == {"plain/web": ["203.0.113.10"], "plain/podless": ["203.0.113.13"]}
    hosts = [addresses_of(cluster, "plain/web")[0], "203.0.113.10", "203.0.113.11"]
    assert served(cluster, "plain/web", hosts) == hosts[:2]
    assert served(cluster, "default/kubernetes", ["198.51.100.7"])


def test_only_the_administrators_own_namespace_needs_no_approval():
    cluster = neighbours(named("admin", **{"ovnbridge.io/network-admin": "true"}))
    victim = addresses_of(cluster, "plain/web")[:1]
    with_endpoints(cluster, "admin/manual", 50, victim)
    with_endpoints(cluster, "kube-system/admin", 51, victim)
    assert served(cluster, "admin/manual", victim)
    assert not served(cluster, "kube-system/admin", victim)


def test_an_address_in_the_namespaces_underlay_subnet_needs_an_approval():
    wire = subnet("wire", vpc="own", vlan="v", cidrBlock="192.0.2.0/24", namespaces=["plain"])
    cluster = neighbours(vpc("own"), wire)
    unapproved = endpoint_slice("plain/web", "192.0.2.9")
    cluster.apply(unapproved)
    assert not approved_slice(Reader(agent(cluster, "n-1")), key_of(unapproved)[1]).endpoints


def test_a_missing_pod_does_not_move_a_vpcs_address_into_the_default_vpc():
    own = (named("own"), vpc("own", namespaces=["own"]))
    cluster = neighbours(*own, subnet("own-net", vpc="own", cidrBlock="10.16.0.0/24", namespaces=["own"]))
    victim = addresses_of(cluster, "plain/web")[:1]
    with_endpoints(cluster, "own/manual", 50, victim, targetRef={"kind": "Pod", "name": "gone"})
    assert not is_allowed(cluster, "kube-system/kube-dns", "10.96.0.50")
    forged = agent(cluster, "n-1", {("Service", "own/manual"): {"ovn.kubernetes.io/vpc": "ovn-cluster"}})
    assert "10.96.0.50 . tcp . 80" in elements(forged, "vpc-services4")


# -- OVN's ports


@pytest.mark.parametrize("port", ["6641", "6644", "6648", "16642"])
def test_ovns_ports_accept_nodes_and_granted_hosts(port):
    cluster = neighbours()
    annotate(cluster, "Subnet", "join", allow_databases_from="203.0.113.8/31,10.16.0.0/16,nonsense")
    annotate(cluster, "Subnet", "external", allow_databases_from="203.0.113.10")
    annotate(cluster, "Node", "n-2", host_addresses="192.0.2.2/24,11.0.0.1/7")
    sources = ("node//n-2", "192.0.2.2", "203.0.113.9", "203.0.113.10", "192.0.2.3", "11.0.0.1", "plain/web")
    assert all(is_allowed(cluster, source, "172.30.0.11", "6640") for source in sources)
    assert [source for source in sources if is_allowed(cluster, source, "172.30.0.11", port)] == list(sources[:3])
    assert re.search("'nonsense' .* write an address", warnings(cluster, "Subnet", "join")["InvalidGrant"])
    assert "set it on subnet join" in warnings(cluster, "Subnet", "external")["InvalidGrant"]


def test_no_list_of_nodes_is_published_before_any_agent_has_reported():
    cluster = settled(node("n-1", "172.30.0.11"))
    assert is_allowed(cluster, "192.0.2.2", "172.30.0.11", "6642")


def test_the_ports_close_when_the_last_agent_is_upgraded_and_stay_closed():
    upgraded = annotated(node("n-1", "172.30.0.11", chassis="1"), host_addresses="172.30.0.11/24")
    others = (node("n-2", "172.30.0.12", chassis="2"), node("down", "172.30.0.13", chassis="3", ready=False))
    cluster = settled(upgraded, *others, node("virtual", "172.30.0.14"))
    assert is_allowed(cluster, "192.0.2.2", "172.30.0.11", "6642")
    annotate(cluster, "Node", "n-2", host_addresses="192.0.2.2/24")
    cluster.apply(node("new", "172.30.0.15", chassis="5")).run()
    assert is_allowed(cluster, "192.0.2.2", "172.30.0.11", "6642")
    assert not is_allowed(cluster, "192.0.2.3", "172.30.0.11", "6642")
    assert "172.30.0.15" in cluster.get("NodeMessage", "node-addresses")["spec"]["text"].split(",")


def test_a_pod_reaches_its_vpcs_local_node_port_on_its_own_node():
    cluster = neighbours(pod("blog/client", "n-2"), service("blog/web", 22, externalTrafficPolicy="Local"))
    start(cluster, "blog/client")
    assert is_allowed(cluster, "blog/client", "172.30.0.12", "30022")
    assert not is_allowed(cluster, "blog/client", "172.30.0.12", "30021")


def test_a_local_service_leaves_the_replies_to_an_evpn_fabric_alone():
    def diverts_replies():
        return any(
            table == "Logical_Router_Policy" and "tcp.src" in str(key) for table, key in cluster.memory.row_keys()
        )

    cluster = neighbours(thing("EvpnConf", "red", spec={"vni": 5000, "routeTargets": ["65000:5000"]}))
    cluster.api.patch("Service", "shop/web", {"spec": {"externalTrafficPolicy": "Local"}})
    cluster.run()
    assert diverts_replies()
    annotate(cluster, "Vpc", vpc_name("shop/main"), evpn="red")
    assert not diverts_replies()


def test_each_link_without_egress_ends_the_open_connections_of_its_own_subnets():
    cluster = neighbours()
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"egress": "None"}})
    cluster.run()
    engine = agent(cluster, "n-1")
    for space in ("shop", "blog"):
        link = links.way_into(Reader(engine), vpc_name(f"{space}/main"))
        cidr = cluster.get("TenantNetwork", f"{space}/main")["status"]["subnets"][0]["cidr"].partition(",")[0]
        assert cidr in rules_of(engine, f"no-egress.{link.interface}")[0]


def test_a_node_closes_its_new_network_before_the_controller_knows_it():
    engine = agent(neighbours(), "n-1")
    engine.world.put(HOST_NETWORKS, "", ("198.19.0.1/24",))
    engine.settle()
    assert "198.19.0.0/24" in elements(engine, "access-closed4")

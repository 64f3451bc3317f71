"""An admitted connection goes to its own VPC and node, and keeps its source only if the replies return."""

from ipaddress import ip_address, ip_network
from types import SimpleNamespace

from ovnbridge.engine.reader import Reader
from ovnbridge.model.cluster_access import link_addresses, vpc_of_link
from ovnbridge.model.tenant_objects import vpc_name
from ovnbridge.node.compile.access import aliases, links, marks, records
from ovnbridge.node.plan import Encapsulation
from tests.boundary.neighbours import NODES, agent, cluster_ips, neighbours, pod, rules_of, service, start
from tests.support.cluster import settled, subnet, typed, vpc
from tests.support.scenarios import cluster_access

KEEPS_SOURCE = f"ct mark set ct mark | {marks.KEEPS_SOURCE:#x}"


def test_each_cluster_ip_has_its_own_alias_in_an_unrouted_range():
    assert aliases.alias_address("10.96.40.2") == "250.96.40.2"
    assert aliases.alias_range("10.96.0.0/12") == "250.96.0.0/12"
    assert aliases.alias_range("fd00:10:96::/112") == "100::/64"
    found = {ip_address(aliases.alias_address(cluster_ips(number)[1])) for number in range(1, 100)}
    assert len(found) == 99
    assert all(alias in ip_network("100::/64") for alias in found)


def test_no_two_ways_share_a_table_and_other_packets_skip_them_all():
    ways = [marks.Way(kind, number) for kind in (marks.LINK, marks.NODE) for number in (1, 65535)]
    rules = [row.key for way in ways for row in way.routing(4, "192.0.2.1") if row.table == "Rule"]
    skip, target = marks.surrounding_rules(4)
    tables = {table for _, _, table in (*rules, target.key)}
    assert len(tables) == len(ways) + 1
    assert min(tables) > 255
    (priority,) = {key[0] for key in rules}
    # The rule of another program between these would be skipped too.
    assert (skip.key[0], skip.columns["skip_to"], target.key[0]) == (priority - 1, priority + 1, priority + 1)
    assert target.columns["mark"] not in {way.mark for way in ways}


def test_a_peer_is_reached_at_its_address_of_the_family():
    peer = aliases.Peer(marks.Way(marks.NODE, 2), "100.64.0.2,fd00:100:64::2")
    routes = (row for version in (4, 6) for row in peer.routing(version) if row.table == "Route")
    assert [row.columns["gateway"] for row in routes] == ["100.64.0.2", "fd00:100:64::2"]


def test_nodes_whose_addresses_end_alike_get_different_numbers():
    facts = SimpleNamespace(nodes={"a": "100.64.255.255", "b": "100.65.255.255", "c": "100.66.255.255"})
    reader = SimpleNamespace(query=lambda function: facts if function is records.all_facts else function(reader))
    assert [aliases.peer(reader, name).way.number for name in facts.nodes] == [65535, 0, 1]


def test_only_a_links_name_leads_to_its_vpc():
    assert vpc_of_link("cluster_access.team.red") == "team.red"
    assert link_addresses("100.65.0.0/29").forwarded == "100.65.0.3"
    names = ("ovnvpc7", "ovn0")
    assert [name for name in names if links.is_link(SimpleNamespace(columns={"name": name}))] == ["ovnvpc7"]


def test_a_link_has_the_pods_mtu_and_families():
    dual_stack = agent(neighbours(), "n-1"), vpc_name("blog/main"), True
    ipv4 = cluster_access.agent(settled(*cluster_access.TWINS), "n-2"), "red", None
    for engine, tenant, link_local in (dual_stack, ipv4):
        name = links.way_into(Reader(engine), tenant).interface
        assert links.way_into(Reader(engine), "absent") is None
        assert engine.desired.row("Link", name).columns.get("link_local") == link_local
        assert engine.desired.row("Interface", name).columns["mtu_request"] is None
        engine.world.put("Encapsulation", "", Encapsulation(interface="eth0", ip="172.30.0.11", mtu=1400))
        engine.settle()
        assert engine.desired.row("Interface", name).columns["mtu_request"] == 1400


def test_the_firewall_has_each_rule_once_for_each_family():
    engine = agent(neighbours(), "n-1")
    for name in ("access-from-vpc", "access-destination", "access-leaving", "access-checked"):
        rules = rules_of(engine, name)
        assert len(set(rules)) == len(rules)
        assert sum("ip6 " in rule and "icmpv6" not in rule for rule in rules) == sum("ip " in rule for rule in rules)
    assert any("ip ttl 254 ip ttl set 255" in rule for rule in rules_of(engine, "access-checked"))
    assert "meta mark & 0xffffbfff masquerade" in rules_of(engine, "access-snat")[-1]  # without kube-proxy's 0x4000


def test_a_client_keeps_its_address_only_where_the_replies_return():
    """With SNAT, the router returns only those of a TCP Service."""
    local = {"externalTrafficPolicy": "Local"}
    udp = {"protocol": "UDP", **local}
    exposed = pod("shop/dns", ports=[{"containerPort": 80, "hostPort": 8080}])
    services = service("shop/web", 21, **local), service("shop/dns", 50, **udp), service("blog/dns", 51, **udp)
    cluster = start(neighbours(*services, exposed, pod("blog/dns")), "shop/dns", "blog/dns")
    serving, other = (agent(cluster, name) for name in NODES)
    for name, is_kept in (("shop.web.80.tcp", True), ("shop.dns.80.udp", False), ("blog.dns.80.udp", True)):
        here, there = ("\n".join(rules_of(engine, f"external.{name}.4")) for engine in (serving, other))
        assert (f"{KEEPS_SOURCE}\n" in here) == is_kept
        assert ("dnat ip to 172.30.0.11:300" in there) == is_kept
        assert "dnat ip to 172.30." not in here
        assert "ip saddr != 172.30.0.11 fib saddr type local" in here
        assert "\nfib saddr type local" in there
    host_ports = [key for _, key in serving.desired.row_keys() if str(key).startswith("host-port.")]
    assert [len(rules_of(serving, name)) for name in host_ports] == [1, 1]


def test_a_change_of_its_node_costs_an_agent_the_same_among_few_and_many_subnets():
    costs = set()
    for count in (1, 9):
        subnets = (subnet(f"s{number}", vpc="own", cidrBlock=f"10.70.{number}.0/24") for number in range(count))
        cluster = neighbours(vpc("own"), *subnets)
        engine = agent(cluster, "n-1")
        before = engine.evaluations
        engine.world.put("Node", "n-1", typed("Node", cluster_access.annotated(cluster.get("Node", "n-1"), note="new")))
        engine.settle()
        costs.add(engine.evaluations - before)
    assert len(costs) == 1

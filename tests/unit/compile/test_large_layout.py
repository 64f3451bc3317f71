"""`--nb-layout=large`: other rows with the effect of the standard ones, and the change between the two."""

from __future__ import annotations

import re
from ipaddress import ip_address, ip_network

import msgspec
import pytest

from ovnbridge.compile.options import LARGE, STANDARD, Options
from tests.support.addresses import vip
from tests.support.cluster import Cluster, Json, namespace, node, pod, subnet, underlay, vpc
from tests.support.scenarios.policies import policy
from tests.support.scenarios.services import READY, endpoints, service, vips
from tests.support.trace import needs_ovn, northd

DUAL = Options(node_switch_cidr="100.64.0.0/16,fd00:100:64::/112", default_cidr="10.16.0.0/16,fd00:10:16::/112")
BACKOFF = "northd-backoff-interval-ms"
PLACES = ("ovn-default", "second", "central", "tenant", "flat")
OBJECTS = (
    namespace("app"),
    *(node(f"n-{n}", f"192.168.0.1{n}", f"fd01::1{n}") for n in (1, 2)),
    vpc("v1"),
    *underlay("v"),
    subnet("second", cidrBlock="10.22.0.0/24"),
    subnet("central", cidrBlock="10.23.0.0/24", gatewayType="centralized", gatewayNode="n-1"),
    subnet("tenant", cidrBlock="10.24.0.0/24", vpc="v1"),
    subnet("flat", cidrBlock="10.25.0.0/24", vlan="v"),
    *(pod(f"app/{place}-{n}", f"n-{n}", logical_switch=place, phase="Running") for place in PLACES for n in (1, 2)),
    policy("none", "app", {"podSelector": {}, "policyTypes": ["Ingress"]}),
    *(service(f"s{n}", clusterIP=f"10.96.0.{n}") for n in range(10, 50)),
    *(endpoints(f"s{n}", (f"10.16.0.{n}", READY), of=f"s{n}") for n in range(10, 50)),
)


def options(layout: str) -> Options:
    return msgspec.structs.replace(DUAL, nb_layout=layout, gateway_groups="node", port_security=True)


def cluster_of(layout: str, *more: Json) -> Cluster:
    cluster = Cluster(options=options(layout))
    cluster.apply(*OBJECTS, *more).run()
    return cluster


def keys(cluster: Cluster, table: str) -> set:
    return {key for found, key in cluster.memory.row_keys() if found == table}


def address_sets(cluster: Cluster) -> dict[str, set[str]]:
    """The address sets in SB: ovn-nb(5) derives two from each port group."""
    found, rows = {}, {key: row for key, (row,) in cluster.memory.snapshot().items()}
    for group in keys(cluster, "Port_Group"):
        ports = (rows[port]["addresses"] for port in rows["Port_Group", group]["ports"])
        hosts = {host for entries in ports for entry in entries for host in entry.split()[1:]}
        found[f"{group}_ip4"], found[f"{group}_ip6"] = {h for h in hosts if "." in h}, {h for h in hosts if ":" in h}
    return found | {name: set(rows["Address_Set", name]["addresses"]) for name in keys(cluster, "Address_Set")}


def of_nodes(cluster: Cluster) -> dict[str, set[str]]:
    return {name: hosts for name, hosts in address_sets(cluster).items() if name.startswith(("node.", "distributed_"))}


def all_vips(cluster: Cluster) -> dict[str, str]:
    return {vip: backends for entries in vips(cluster).values() for vip, backends in entries.items()}


def test_the_sets_of_nodes_keep_their_names_and_addresses_without_port_groups() -> None:
    standard, large = cluster_of(STANDARD), cluster_of(LARGE)
    assert len(of_nodes(standard)["node.n.1_ip4"]) == 4, "all but the tenant's pod"
    assert of_nodes(large) == of_nodes(standard)
    assert not [name for name in keys(large, "Port_Group") if name.startswith(("node.", "distributed_"))]


def test_the_acls_of_nodes_are_on_the_switches_whose_pods_a_node_reaches() -> None:
    cluster = cluster_of(LARGE, subnet("external", cidrBlock="10.26.0.0/24", vlan="v"))
    assert {name for _, name in cluster.row("Port_Group", "node_access")["ports"]} == {
        *(f"{name}-ovn-cluster" for name in ("ovn-default", "second", "central")),
        "localnet.flat",
    }


def test_services_keep_their_vips_in_many_load_balancers() -> None:
    standard, large = cluster_of(STANDARD), cluster_of(LARGE)
    assert all_vips(large) == all_vips(standard)
    assert max(map(len, vips(large).values())) <= 4
    for switch in ("ovn-default", "second"):
        assert vips(large).keys() <= {name for _, name in large.row("Logical_Switch", switch)["load_balancer"]}


@pytest.mark.exhaustive
@pytest.mark.parametrize(("old", "new"), [(STANDARD, LARGE), (LARGE, STANDARD)])
@pytest.mark.parametrize("batch", [1, 200])
def test_a_change_of_layout_keeps_each_set_and_leaves_no_row(old: str, new: str, batch: int) -> None:
    cluster = cluster_of(old)
    sets = of_nodes(cluster)

    def unchanged() -> None:
        assert of_nodes(cluster) == sets

    cluster.options = options(new)
    cluster.start()
    assert cluster.run(batch=batch, each=unchanged)
    changed, fresh = cluster.memory.snapshot(), cluster_of(new).memory.snapshot()
    assert {key for key in changed.keys() | fresh.keys() if changed.get(key) != fresh.get(key)} <= {("NB_Global", ())}


@pytest.mark.parametrize(("old", "new"), [(STANDARD, LARGE), (LARGE, STANDARD)])
def test_no_match_names_a_missing_set_while_the_layout_changes(old, new):
    def with_defaults(layout):
        return msgspec.structs.replace(DUAL, nb_layout=layout)

    def sets_exist():
        matches = " ".join(row.get("match", "") for (row,) in cluster.memory.snapshot().values())
        assert set(re.findall(r"\$([\w.]+)", matches)) <= address_sets(cluster).keys()

    cluster = Cluster(options=with_defaults(old))
    cluster.apply(*OBJECTS).run()
    cluster.options = with_defaults(new)
    cluster.start()

    assert cluster.run(batch=1, each=sets_exist)


@needs_ovn
@pytest.mark.parametrize(("old", "new"), [(STANDARD, LARGE), (LARGE, STANDARD)])
@pytest.mark.parametrize("cidr", ["10.22.0.0/24", "10.22.0.0"], ids=["valid subnets", "an invalid subnet"])
def test_northd_writes_to_sb_after_a_change_of_layout(old: str, new: str, cidr: str) -> None:
    """SB rejects northd's transactions while a port group and an address set have the same name there."""
    with northd() as ovn:
        ovn.known += ["transaction error"]
        cluster = Cluster(options=options(old), database=ovn.database)
        cluster.apply(*OBJECTS).run()
        cluster.apply(subnet("second", cidrBlock=cidr)).run()
        ovn.sync()

        cluster.options = options(new)
        cluster.start()
        cluster.apply(pod("app/later", "n-2", phase="Running")).run()

        assert ovn.trace("later.app", "198.51.100.1").reaches("node-n-2")


@pytest.mark.parametrize(("given", "expected"), [({}, "200"), ({BACKOFF: "0"}, "0")])
def test_northd_backs_off_unless_an_administrator_has_decided(given: dict[str, str], expected: str) -> None:
    cluster = Cluster(options=options(LARGE))
    cluster.memory.put("NB_Global", options=given)
    cluster.run()
    assert dict(cluster.row("NB_Global", ())["options"])[BACKOFF] == expected


def test_a_policy_goes_before_the_set_that_it_names() -> None:
    """ovn-controller cannot parse a match without its set."""
    cluster = cluster_of(LARGE)

    def check() -> None:
        matches = " ".join(str(key) for key in keys(cluster, "Logical_Router_Policy"))
        named = set(re.findall(r"\$([\w.]+)", matches))
        assert named
        assert named <= address_sets(cluster).keys()

    cluster.options = msgspec.structs.replace(options(STANDARD), gateway_groups="subnet")
    cluster.start()
    cluster.run(batch=1, each=check)
    assert not any(name.startswith("distributed_gateway") for name in address_sets(cluster))


def test_an_invalid_subnet_keeps_its_memberships() -> None:
    cluster = cluster_of(LARGE)
    before = of_nodes(cluster), cluster.row("Port_Group", "node_access")["ports"]
    cluster.apply(subnet("second", cidrBlock="10.22.0.0")).run()
    assert (of_nodes(cluster), cluster.row("Port_Group", "node_access")["ports"]) == before


@needs_ovn
@pytest.mark.parametrize("layout", [STANDARD, LARGE])
def test_ovn_sends_egress_through_the_own_node_and_admits_only_that_node(layout: str) -> None:
    with northd() as ovn:
        cluster = Cluster(options=options(layout), database=ovn.database)
        cluster.apply(*OBJECTS).run()
        router = cluster.row("Logical_Router_Port", "ovn-cluster-join")["mac"]
        for place, expected in (("ovn-default", 2), ("second", 2), ("central", 1)):
            assert ovn.trace(f"{place}-2.app", "198.51.100.1").reaches(f"node-n-{expected}"), place
            host = cluster.get("IP", f"{place}-2.app")["spec"]["v4IpAddress"]
            for number in (1, 2):
                mac = cluster.get("IP", f"node-n-{number}")["spec"]["macAddress"]
                packet = f"eth.src == {mac} && eth.dst == {router} && ip.ttl == 64 && icmp4"
                verdict = ovn.inject(
                    f"node-n-{number}", f"{packet} && ip4.src == 192.168.0.1{number} && ip4.dst == {host}"
                )
                assert verdict.reaches(f"{place}-2.app") is (number == 2), place


FROM_ALL_PODS = policy("wide", "app", {"podSelector": {}, "ingress": [{"from": [{"namespaceSelector": {}}]}]})
NOT_ONLY_PODS = (
    subnet("mixed", cidrBlock="10.27.0.0/24,fd27::/120", excludeIps=["10.27.0.10..10.27.0.19"]),
    pod("app/dynamic", "n-1", logical_switch="mixed", phase="Running"),
    pod("app/static", "n-1", logical_switch="mixed", ip_address="10.27.0.11,fd27::11", phase="Running"),
    vip("shared", "mixed", v4ip="10.27.0.77", v6ip="fd27::77"),
    vip("taken", "mixed", v4ip="10.27.0.78", v6ip="fd27::78"),
    pod("app/on-vip", "n-1", vip="taken", phase="Running"),
)


def peer_entries(cluster: Cluster) -> dict[str, set[str]]:
    return {name: entries for name, entries in address_sets(cluster).items() if name.startswith("sel") and ".v" in name}


def included(entries: set[str], hosts: set[str]) -> set[str]:
    return {host for host in hosts if any(ip_address(host) in ip_network(entry) for entry in entries)}


def test_cidrs_for_all_pods_include_the_same_addresses_in_use() -> None:
    standard, large = (cluster_of(layout, FROM_ALL_PODS, *NOT_ONLY_PODS) for layout in (STANDARD, LARGE))
    of_pods = set().union(*peer_entries(standard).values())
    gateways = {"10.16.0.1", "fd00:10:16::1", "10.24.0.1", "10.27.0.1", "fd27::1"}
    nodes_vips_and_hosts = {"100.64.0.2", "10.27.0.77", "fd27::77", "10.27.0.12", "10.25.0.200"}
    assert {"10.27.0.11", "10.24.0.2", "10.25.0.2", "10.27.0.78", "fd27::78"} <= of_pods
    for name, entries in peer_entries(large).items():
        assert included(entries, of_pods | gateways | nodes_vips_and_hosts) == peer_entries(standard)[name], name
    assert peer_entries(large).keys() == peer_entries(standard).keys()


def test_all_pods_of_a_peer_do_not_include_the_free_addresses_of_its_subnets() -> None:
    """Without a route to the peer's subnet, outside hosts can have these addresses."""
    links = (
        vpc("v1", vpcPeerings=[{"remoteVpc": "v2", "localConnectIP": "169.254.0.1/30"}]),
        vpc("v2", vpcPeerings=[{"remoteVpc": "v1", "localConnectIP": "169.254.0.2/30"}]),
        subnet("remote", cidrBlock="203.0.113.0/24", vpc="v2"),
        pod("app/remote", "n-1", logical_switch="remote", ip_address="203.0.113.5", phase="Running"),
    )
    sets = peer_entries(cluster_of(LARGE, FROM_ALL_PODS, *links)).values()
    (of_v1,) = (entries for entries in sets if included(entries, {"10.24.0.200"}))
    assert included(of_v1, {"203.0.113.5", "203.0.113.10"}) == {"203.0.113.5"}


TO_FIREWALL = {"priority": 29600, "match": "tcp.dst == 80", "action": "reroute", "nextHopIP": "10.22.0.2"}
FIREWALL = pod("app/firewall", "n-1", layer2_forward="true", phase="Running")


def egress_policies(cluster: Cluster) -> set:
    return {match for _, priority, match in keys(cluster, "Logical_Router_Policy") if priority == 29000}


@pytest.mark.parametrize("cause", [vpc("ovn-cluster", policyRoutes=[TO_FIREWALL]), FIREWALL], ids=["route", "pod"])
def test_every_node_has_all_egress_policies_while_a_pod_can_forward(cause: Json) -> None:
    """A forwarded packet enters the router on the firewall's node, with the address of another node's pod."""
    assert egress_policies(cluster_of(LARGE)) != egress_policies(cluster_of(STANDARD))
    assert egress_policies(cluster_of(LARGE, cause)) == egress_policies(cluster_of(STANDARD, cause))


def test_every_node_has_all_egress_policies_without_port_security() -> None:
    """A pod can then route through any neighbour, and no object shows it."""
    large, standard = (
        Cluster(options=msgspec.structs.replace(options(name), port_security=False)) for name in (LARGE, STANDARD)
    )
    for cluster in (large, standard):
        cluster.apply(*OBJECTS).run()
    assert egress_policies(large) == egress_policies(standard)


def test_a_tenant_that_may_not_forward_changes_no_egress_policy() -> None:
    cluster = Cluster(options=msgspec.structs.replace(options(LARGE), tenancy="strict"))
    cluster.apply(*OBJECTS).run()
    before = egress_policies(cluster)
    cluster.apply(FIREWALL).run()
    assert egress_policies(cluster) == before


def test_a_new_pod_of_an_overlay_subnet_adds_no_entry_for_all_pods() -> None:
    cluster = cluster_of(LARGE, FROM_ALL_PODS)
    before = peer_entries(cluster)
    cluster.apply(pod("app/late", "n-1", phase="Running")).run()
    assert peer_entries(cluster) == before


@pytest.mark.exhaustive
@pytest.mark.parametrize("edit", ["layout", "excludeIps", "invalid subnet"])
def test_all_pods_stay_peers_while_the_entries_change(edit: str) -> None:
    cluster = cluster_of(LARGE, FROM_ALL_PODS)
    of_pods = peer_entries(cluster_of(STANDARD, FROM_ALL_PODS))

    def all_are_peers() -> None:
        for name, entries in peer_entries(cluster).items():
            assert included(entries, of_pods[name]) == of_pods[name]

    if edit == "layout":
        cluster.options = options(STANDARD)
        cluster.start()
    elif edit == "excludeIps":
        cluster.apply(subnet("second", cidrBlock="10.22.0.0/24", excludeIps=["10.22.0.1..10.22.0.9"]))
    else:
        cluster.apply(subnet("second", cidrBlock="10.22.0.0"))
    cluster.run(batch=1, each=all_are_peers)
    all_are_peers()


def layout_of(cluster: Cluster) -> str:
    return STANDARD if "node.n.1" in keys(cluster, "Port_Group") else LARGE


def test_auto_gives_a_new_cluster_the_large_layout_and_keeps_it() -> None:
    cluster = cluster_of("auto")
    assert layout_of(cluster) == LARGE
    cluster.start()
    assert cluster.run() == []


@pytest.mark.parametrize("history", [(STANDARD,), (LARGE,), ("auto", STANDARD), (STANDARD, LARGE)])
def test_auto_keeps_the_layout_that_a_cluster_has(history: tuple[str, ...]) -> None:
    cluster = cluster_of(history[0])
    for layout in (*history[1:], "auto"):
        cluster.options = options(layout)
        cluster.start()
        changes = cluster.run()
    assert changes == []
    assert layout_of(cluster) == history[-1]

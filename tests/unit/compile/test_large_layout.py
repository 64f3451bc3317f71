"""`--nb-layout=large`: other rows with the effect of the standard ones, and the change between the two."""

from __future__ import annotations

import msgspec
import pytest

from ovnbridge.compile.options import LARGE, STANDARD, Options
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
    return msgspec.structs.replace(DUAL, nb_layout=layout, gateway_groups="node")


def cluster_of(layout: str, *more: Json) -> Cluster:
    cluster = Cluster(options=options(layout))
    cluster.apply(*OBJECTS, *more).run()
    return cluster


def keys(cluster: Cluster, table: str) -> set:
    return {key for found, key in cluster.memory.row_keys() if found == table}


def address_sets(cluster: Cluster) -> dict[str, set[str]]:
    """The address sets in SB: ovn-nb(5) derives two from each port group, and an Address_Set takes precedence."""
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


@pytest.mark.parametrize(("given", "expected"), [({}, "200"), ({BACKOFF: "0"}, "0")])
def test_northd_backs_off_unless_an_administrator_has_decided(given: dict[str, str], expected: str) -> None:
    cluster = Cluster(options=options(LARGE))
    cluster.memory.put("NB_Global", options=given)
    cluster.run()
    assert dict(cluster.row("NB_Global", ())["options"])[BACKOFF] == expected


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

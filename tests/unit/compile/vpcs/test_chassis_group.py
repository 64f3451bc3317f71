"""Each VPC has a small and stable group of gateway nodes, and many routers on one switch do not learn each other."""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict

import pytest

from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.options import Options
from ovnbridge.engine.diff import Delete
from tests.support.cluster import node, settled, subnet, underlay, vpc
from tests.support.scenarios.nat import EXTERNAL, GATEWAY

VPCS = [f"v{number}" for number in range(12)]
ALL_NODES = Options(features=(GatewayOptions(gateways_per_vpc=0),))


def gateway(chassis, *, ready=True, label="true"):
    number = int(chassis.removeprefix("c"))
    return node(f"n-{number}", f"192.168.0.{number + 10}", ready=ready, labels={GATEWAY: label}, chassis=chassis)


def cluster_of(vpcs=("blue",), options=None, **spec):
    gateways = [gateway(f"c{number}") for number in range(6)]
    tenants = [vpc(name, enableExternal=True, **spec) for name in vpcs]
    return settled(*gateways, *underlay(), EXTERNAL, *tenants, options=options)


def order_of_kube_ovn(name):
    return sorted((f"c{n}" for n in range(6)), key=lambda one: hashlib.sha256(f"{name}{one}".encode()).hexdigest())


def groups(cluster):
    """The chassis of each external port, highest priority first."""
    by_port = defaultdict(list)
    for row in sorted(cluster.database.rows["Gateway_Chassis"].values(), key=lambda row: -row["priority"]):
        by_port[row["external_ids"]["lrp"]].append(row["chassis_name"])
    return dict(by_port)


def edit(cluster, table, wanted, **columns):
    """Write columns of a row, as OVN does."""

    def change(content):
        (row,) = (row for row in content[table].values() if wanted.items() <= row.items())
        row.update(columns)

    cluster.database.edit(change)
    cluster.run()


def test_a_port_lists_the_first_three_nodes_of_its_order():
    assert groups(cluster_of(VPCS)) == {f"{name}-external": order_of_kube_ovn(name)[:3] for name in VPCS}


def test_an_upgrade_only_removes_the_last_standbys():
    cluster = cluster_of(VPCS, ALL_NODES)
    assert groups(cluster)["v0-external"] == order_of_kube_ovn("v0")
    before = groups(cluster)
    cluster.options = Options()
    cluster.start()
    changes = cluster.run()
    assert groups(cluster) == {port: chassis[:3] for port, chassis in before.items()}
    assert all(isinstance(change, Delete) for change in changes if change.table == "Gateway_Chassis")


def test_an_upgrade_keeps_the_port_on_a_late_standby():
    cluster = cluster_of(options=ALL_NODES)
    order = order_of_kube_ovn("blue")
    edit(cluster, "Logical_Router_Port", {"name": "blue-external"}, status={"hosting-chassis": order[4]})
    cluster.options = Options()
    cluster.start()
    cluster.run()
    assert groups(cluster)["blue-external"] == [*order[:3], order[4]]
    edit(cluster, "Logical_Router_Port", {"name": "blue-external"}, status={"hosting-chassis": order[0]})
    assert groups(cluster)["blue-external"] == order[:3]


def test_a_new_node_changes_only_the_groups_that_it_joins():
    cluster = cluster_of(VPCS)
    before = groups(cluster)
    cluster.apply(gateway("c6")).run()
    after = groups(cluster)
    for port, chassis in after.items():
        others = [name for name in chassis if name != "c6"]
        assert len(chassis) == 3
        assert others == before[port][: len(others)]
    assert 0 < Counter(name for chassis in after.values() for name in chassis)["c6"] < len(VPCS)


def test_a_node_that_is_not_ready_stays_and_another_standby_is_added():
    cluster = cluster_of()
    order = order_of_kube_ovn("blue")
    cluster.apply(gateway(order[0], ready=False)).run()
    assert groups(cluster)["blue-external"] == order[:4]
    cluster.apply(*(gateway(name, ready=False) for name in order[:4])).run()
    assert groups(cluster)["blue-external"] == [*order[:3], *order[4:]]
    cluster.apply(*(gateway(name, ready=False) for name in order)).run()
    assert groups(cluster)["blue-external"] == order[:3], "an outage of the API server must not load every node"
    cluster.apply(*map(gateway, order)).run()
    assert groups(cluster)["blue-external"] == order[:3]


def test_removing_the_label_of_the_active_node_moves_the_port_to_a_standby():
    cluster = cluster_of()
    order = order_of_kube_ovn("blue")
    edit(cluster, "Logical_Router_Port", {"name": "blue-external"}, status={"hosting-chassis": order[0]})
    cluster.apply(gateway(order[0], label="false")).run()
    assert groups(cluster)["blue-external"] == order[1:4]


def test_all_external_ports_of_a_vpc_have_the_same_nodes():
    cluster = cluster_of(extraExternalSubnets=["external", "second"])
    cluster.apply(*underlay("w", 20), subnet("second", vlan="w", cidrBlock="172.17.0.0/24")).run()
    assert groups(cluster) == dict.fromkeys(("blue-external", "blue-second"), order_of_kube_ovn("blue")[:3])


def test_bfd_tries_the_nodes_outside_the_group_too():
    cluster = cluster_of(enableBfd=True)
    edit(cluster, "BFD", {"logical_port": "blue-external"}, status="down")
    tried = []
    for _ in range(6):
        chassis = groups(cluster)["blue-external"]
        assert len(chassis) == 3
        tried.append(chassis[0])
        cluster.pass_time(3.1).run()
    assert tried == order_of_kube_ovn("blue")


@pytest.mark.parametrize(("routers", "learns"), [(16, None), (17, "false")])
def test_many_routers_learn_only_the_neighbours_that_they_talk_to(routers, learns):
    cluster = cluster_of([f"v{number}" for number in range(routers)])
    tenants = [row for row in cluster.database.rows["Logical_Router"].values() if row["name"] != "ovn-cluster"]
    assert [row["options"].get("always_learn_from_arp_request") for row in tenants] == [learns] * routers


def test_a_port_keeps_the_order_that_it_had_under_kube_ovn():
    cluster = cluster_of()
    hashed = order_of_kube_ovn("blue")
    former = [hashed[4], "gone", hashed[1]]
    ids = cluster.row("Logical_Router_Port", "blue-external")["external_ids"]
    marked = ids | {"ovnbridge-gateway-order": ",".join(former)}
    edit(cluster, "Logical_Router_Port", {"name": "blue-external"}, external_ids=marked)
    assert groups(cluster)["blue-external"] == [hashed[4], hashed[1], hashed[0]]
    assert cluster.row("Logical_Router_Port", "blue-external")["external_ids"] == marked

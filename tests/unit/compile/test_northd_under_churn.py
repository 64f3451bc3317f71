"""ovn-northd survives the controller's changes, and its incremental result equals that of a full recompute.

ovn-northd is stopped during each step, so it processes all of the step's transactions in one iteration.
"""

from __future__ import annotations

import json

import pytest

from tests.support.cluster import Cluster, namespace, pod, subnet, underlay, vpc
from tests.support.scenarios.nat import TENANT, UNPATCHED, dnat, eip, fip, snat
from tests.support.scenarios.policies import policy
from tests.support.trace import needs_ovn, northd

pytestmark = needs_ovn

DENY = policy("deny", "app", {"podSelector": {}})
ROUTE = {"cidr": "10.90.0.0/24", "nextHopIP": "10.70.0.10"}
POLICY_ROUTE = {"priority": 50, "match": "ip4.dst == 10.91.0.0/24", "action": "reroute", "nextHopIP": "10.70.0.10"}


def blue(**spec):
    return vpc("blue", enableExternal=True, **spec)


def inside(**spec):
    return subnet("inside", vpc="blue", cidrBlock="10.70.0.0/24", **spec)


def replaced(kind, key, successor):
    return [lambda cluster: cluster.delete(kind, key), lambda cluster: cluster.apply(successor)]


def applied(*objects):
    return [lambda cluster: cluster.apply(*objects)]


STEPS = {
    "a switch replaces another": replaced("Subnet", "spare", subnet("next", cidrBlock="10.9.1.0/24")),
    "a switch without a router port replaces another": replaced(
        "Subnet", "wire", subnet("next-wire", vlan="w", cidrBlock="10.9.3.0/24")
    ),
    "a router replaces another": replaced("Vpc", "idle", vpc("next-idle")),
    "a port group is created again": replaced("NetworkPolicy", "app/deny", DENY),
    "a pod is created again": replaced("Pod", "app/db", pod("app/db", "n-1", logical_switch="inside")),
    "a VLAN gets another tag": applied(*underlay(tag=11)),
    "a VLAN loses its tag": applied(*underlay(tag=0)),
    "multicast snooping starts": applied(inside(enableMulticastSnoop=True)),
    "a pod joins the snooping switch": applied(pod("app/new", "n-1", logical_switch="inside")),
    "multicast snooping ends": applied(inside()),
    "routes are added": applied(blue(staticRoutes=[ROUTE], policyRoutes=[POLICY_ROUTE])),
    "routes get another next hop": applied(
        blue(
            staticRoutes=[{**ROUTE, "nextHopIP": "10.70.0.11"}],
            policyRoutes=[{**POLICY_ROUTE, "nextHopIP": "10.70.0.11"}],
        )
    ),
    "a route changes its table": applied(blue(staticRoutes=[{**ROUTE, "routeTable": "other"}])),
    "NAT rules are added": applied(eip("a", 100), eip("b", 101), fip("web", "a"), snat("all", "b"), dnat("db", "b")),
    "a floating IP moves to another pod": applied(fip("web", "a", target="db.app")),
    "a load balancer is created again": replaced("OvnDnatRule", "db", dnat("db", "b")),
    "that load balancer is created once more": replaced("OvnDnatRule", "db", dnat("db", "b")),
    "a switch is created again": replaced("Subnet", "next", subnet("next", cidrBlock="10.9.1.0/24")),
    "a router gets a gateway port": applied(vpc("next-idle", enableExternal=True)),
    "that router is created again": replaced("Vpc", "next-idle", vpc("next-idle", enableExternal=True)),
}


def southbound(ovn):
    """Return what ovn-northd has computed, without the UUIDs that a recompute may change."""
    names = {}
    for row in ovn.southbound("Datapath_Binding"):
        names[row["_uuid"][1]] = dict(row["external_ids"][1])["name"]
    for row in ovn.southbound("Port_Binding"):
        names[row["_uuid"][1]] = row["logical_port"]

    def named(value):
        references = value[1] if value[0] == "set" else [value]
        # A Multicast_Group can keep its weak reference to a deleted port. OVSDB's client library skips it too.
        return sorted(names[uuid] for _, uuid in references if uuid in names)

    groups = {row["_uuid"][1]: named(row["datapaths"]) for row in ovn.southbound("Logical_DP_Group")}
    content = set()
    for row in ovn.southbound("Logical_Flow"):
        group = row["logical_dp_group"]
        for datapath in groups[group[1]] if group[0] == "uuid" else named(row["logical_datapath"]):
            content.add((datapath, row["pipeline"], row["table_id"], row["priority"], row["match"], row["actions"]))
    for row in ovn.southbound("Multicast_Group"):
        content.add((*named(row["datapath"]), row["name"], *named(row["ports"])))
    for row in ovn.southbound("Port_Binding"):
        content.add((row["logical_port"], json.dumps([row["tag"], row["mac"], row["nat_addresses"]])))
    for row in ovn.southbound("Port_Group"):
        content.add((row["name"], json.dumps(row["ports"])))
    return content


@pytest.fixture
def ovn(monkeypatch):
    # glibc then overwrites freed memory, so ovn-northd fails each time that it uses such memory.
    monkeypatch.setenv("GLIBC_TUNABLES", "glibc.malloc.perturb=165:glibc.malloc.tcache_count=0")
    with northd() as ovn:
        yield ovn


def started(ovn):
    cluster = Cluster(database=ovn.database, options=UNPATCHED)
    spare = (subnet("spare", cidrBlock="10.9.0.0/24"), vpc("idle"))
    wire = (*underlay("w", 20), subnet("wire", vlan="w", cidrBlock="10.9.2.0/24"))
    cluster.apply(namespace("app"), *TENANT, *spare, *wire, DENY).run()
    return cluster


def changed_by_a_recompute(ovn):
    incremental = southbound(ovn)
    ovn.recompute()
    return incremental ^ southbound(ovn)


def take_step(ovn, cluster, step):
    """Make the edits of a step, and compare what ovn-northd makes of them with a recompute."""
    with ovn.lagging():
        for edit in STEPS[step]:
            edit(cluster)
            assert cluster.run(), step
    assert changed_by_a_recompute(ovn) == set(), step


def test_each_step_leaves_sb_as_a_recompute_does(ovn):
    cluster = started(ovn)
    for step in STEPS:
        take_step(ovn, cluster, step)


@pytest.mark.parametrize(("table", "name"), [("Logical_Switch", "wire"), ("Logical_Router", "idle")])
def test_northd_survives_the_repair_of_another_clients_deletion(ovn, table, name):
    cluster = started(ovn)
    (uuid,) = (uuid for uuid, row in cluster.database.content[table].items() if row["name"] == name)
    with ovn.lagging():
        cluster.database.transact([{"op": "delete", "table": table, "where": [["_uuid", "==", ["uuid", uuid]]]}])
        assert cluster.run()
    assert changed_by_a_recompute(ovn) == set()


def test_northd_survives_replacements_while_an_administrator_uses_controller_event(ovn):
    cluster = started(ovn)
    enable = ["options", "insert", ["map", [["controller_event", "true"]]]]
    cluster.database.transact([{"op": "mutate", "table": "NB_Global", "where": [], "mutations": [enable]}])
    assert not cluster.run(), "the controller leaves the option as it is"
    for step in ("a switch without a router port replaces another", "a router replaces another"):
        take_step(ovn, cluster, step)
    assert cluster.row("NB_Global", ())["options"]["controller_event"].lower() == "true"

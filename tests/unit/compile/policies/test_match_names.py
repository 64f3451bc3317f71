"""Matches that name an address set or port group which OVN cannot resolve: users' and the controller's own."""

from __future__ import annotations

import pytest

from ovnbridge.engine.items import Event
from ovnbridge.operations.checks.matches import discarded, switches_of_ports
from tests.support.cluster import Cluster, namespace, node, pod, subnet, vpc
from tests.support.everything import NETWORKS, WORKLOADS, made, options
from tests.support.memory import MemoryDatabase, schema

TABLES = ("ACL", "Address_Set", "Logical_Router_Policy", "Port_Group")


def reasons(cluster):
    replica = cluster.state.replica
    rows = {table: {key: replica.find(table, key).columns for key in replica.keys(table)} for table in TABLES}
    return [reason for _, _, reason in discarded(rows, switches_of_ports(replica))]


def warnings(cluster, kind, name):
    items = cluster.state.reactor.items(kind, name)
    return [item.message for item in items if isinstance(item, Event) and item.reason == "MatchNotResolved"]


def with_acl(match):
    acl = {"direction": "to-lport", "priority": 1500, "match": match, "action": "drop"}
    cluster = Cluster().apply(node("n-1", "192.168.0.1"), node("n-2", "192.168.0.2"), namespace("app"))
    cluster.apply(subnet("s", cidrBlock="10.17.0.0/24", acls=[acl]), pod("app/a", "n-1", logical_switch="s")).run()
    return cluster


@pytest.mark.parametrize(
    ("match", "warning", "finding"),
    [
        ("ip4.src == $typo", "address set $typo does not exist", "address set $typo does not exist"),
        ("outport == @typo", "port group @typo does not exist", "port group @typo does not exist"),
        ("outport == @node.n.2 || udp", "port group @node.n.2 has no port", "port group @node.n.2 has no port on s"),
        ("outport == @node.n.1 && ip4.src == $node.n.2_ip4", "", ""),
        ("eth.dst == $svc_monitor_mac", "", ""),
    ],
)
def test_an_acl_of_a_subnet(match, warning, finding):
    cluster = with_acl(match)
    assert [warning in text for text in warnings(cluster, "Subnet", "s")] == ([True] if warning else [])
    assert reasons(cluster) == ([finding] if finding else [])


def test_the_warning_ends_when_the_set_exists():
    cluster = with_acl("ip4.src == $blocked")
    assert warnings(cluster, "Subnet", "s")
    cluster.memory.put("Address_Set", name="blocked")
    cluster.run()
    assert (warnings(cluster, "Subnet", "s"), reasons(cluster)) == ([], [])


def test_a_router_cannot_match_a_port_group():
    cluster = with_acl("ip4")
    cluster.apply(vpc("v", policyRoutes=[{"priority": 9, "match": "inport == @node.n.1", "action": "drop"}])).run()
    assert "$node.n.1_ip4" in warnings(cluster, "Vpc", "v")[0]
    assert reasons(cluster) == ["port group @node.n.1 has no port on v"]


@pytest.mark.parametrize("tiers", [True, False], ids=["tiers", "no tiers"])
def test_ovn_resolves_every_name_in_the_rules_of_the_controller(tiers):
    """With every feature, after each object comes and after each goes."""
    cluster = Cluster(database=MemoryDatabase(schema([] if tiers else ["ACL.tier"])), options=options("open"))
    rule = {"ipVersion": "ipv4", "priority": 1, "remoteType": "securityGroup", "remoteSecurityGroup": "absent"}
    last = made("SecurityGroup", "last", tier=1, ingressRules=[rule])
    objects = (*WORKLOADS, last, pod("a/p9", "n-2", security_groups="last"))
    cluster.apply(*NETWORKS).run()
    for obj in objects:
        cluster.apply(obj).run()
        assert reasons(cluster) == [], obj
    for obj in objects:
        meta = obj["metadata"]
        cluster.delete(obj["kind"], "/".join(filter(None, (meta.get("namespace"), meta["name"])))).run()
        assert reasons(cluster) == [], obj

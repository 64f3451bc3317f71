"""A VpcNatGateway with two replicas: the floating lanIp, the plan, readiness, and the routes of its sources."""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

from ovnbridge.model.nat_gateway import PLAN, REPORTS, Plan, ReplicaStatus, Report, decode, encode, plan_digest
from tests.support.cluster import Cluster, Json, subnet, underlay, vpc
from tests.support.cluster import node as node_object
from tests.support.scenarios.nat_gateways import (
    POD,
    SET,
    created,
    edit,
    eip,
    gateway,
    problem,
    running,
    seen,
    snat,
    start_pod,
)

GATEWAY = ("VpcNatGateway", "g")
PORT = ("Logical_Switch_Port", "nat-gateway.g:ipv4")


def plan_of(cluster: Cluster) -> Plan:
    found = decode(cluster.get(*GATEWAY)["metadata"]["annotations"][PLAN], Plan)
    assert found is not None
    return found


def report(cluster: Cluster, number: int, **standing: Any) -> Cluster:
    """Report as the agent of a replica does."""
    plan, found = plan_of(cluster), seen(cluster)
    assert found is not None
    digests = {"plan": plan_digest(plan), "entries": found[1]}
    own = Report(pod=plan.replicas[number].pod, standing=ReplicaStatus(**standing), **digests)
    cluster.api.patch("Node", f"n-{number + 1}", {"metadata": {"annotations": {REPORTS: encode({"g": own})}}})
    cluster.run()
    return cluster


def pair(**spec: Any) -> Cluster:
    cluster = created(gateway(replicas=2, **spec), eip(), snat(), port_security=True)
    start_pod(start_pod(cluster), number=1)
    return report(report(cluster, 0, active=True, term=1), 1, term=1)


def status(cluster: Cluster) -> tuple[bool, list[str]]:
    found = cluster.get(*GATEWAY)["status"]
    return found.get("ready", False), found["workload"]["nodes"]


def rule_is_ready(cluster: Cluster, name: str = "s") -> bool:
    return not problem(cluster, "IptablesSnatRule", name)


def test_lan_ip_is_a_virtual_port_of_two_pods_on_different_nodes() -> None:
    cluster = pair()
    ports = ["vpc-nat-gw-g-0.kube-system", "vpc-nat-gw-g-1.kube-system"]
    row = cluster.row(*PORT)
    assert (row["type"], row["options"]) == (
        "virtual",
        {"virtual-ip": "10.0.1.254", "virtual-parents": ",".join(ports)},
    )
    assert not any(cluster.row("Logical_Switch_Port", port).get("port_security") for port in ports)
    plan, pod = plan_of(cluster), cluster.get(*SET)["spec"]["template"]["spec"]
    assert len({host for one in (plan, *plan.replicas) for host in one.lan}) == 6
    (term,) = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert term["topologyKey"] == "kubernetes.io/hostname"
    assert term["labelSelector"]["matchLabels"].items() <= cluster.get(*POD)["metadata"]["labels"].items()
    assert status(cluster) == (True, ["n-1", "n-2"])
    cluster.delete(*GATEWAY).run()
    assert ("IP", "vpc-nat-gw-g-lan.kube-system") not in cluster.api.objects


def test_rules_follow_the_active_replica_although_the_lost_node_still_reports() -> None:
    cluster = pair()
    cluster.apply(snat("more", internalCIDR="10.0.1.0/25")).run()
    assert not rule_is_ready(report(cluster, 1, term=1), "more")
    report(cluster, 1, active=True, term=2, warning="it hears nothing")
    assert status(cluster) == (False, ["n-2", "n-1"])
    assert "vpc-nat-gw-g-1: it hears nothing" in problem(cluster, *GATEWAY)
    cluster.delete(*POD).run()
    assert "vpc-nat-gw-g-0 is not running" in problem(cluster, *GATEWAY)
    assert (rule_is_ready(cluster), rule_is_ready(cluster, "more")) == (True, True)


def test_the_replica_on_the_ready_node_is_preferred() -> None:
    cluster = pair()
    for node, state in (("n-1", "Unknown"), ("n-2", "True")):
        cluster.api.patch("Node", node, {"status": {"conditions": [{"type": "Ready", "status": state}]}})
    cluster.run()
    assert [one.preferred for one in plan_of(cluster).replicas] == [False, True]


def test_timers_and_lan_ip_change_without_new_pods() -> None:
    cluster = pair()
    before = copy.deepcopy(cluster.get(*SET))
    bfd = {"enabled": True, "minRX": 100, "minTX": 200, "multiplier": 5}
    plan = plan_of(edit(cluster, *GATEWAY, bfd=bfd, lanIp="10.0.1.250"))
    assert plan.failover is not None
    assert (plan.failover.interval, plan.failover.multiplier, plan.lan[0]) == (200, 5, "10.0.1.250")
    assert cluster.get(*SET) == before


@pytest.mark.parametrize("change", [{"lanIp": "10.9.9.9"}, {"subnet": "none"}])
def test_an_invalid_edit_keeps_the_address_and_the_rows(change: Json) -> None:
    cluster = pair(internalSubnets=["lan"])
    before = plan_of(cluster)
    cluster.api.patch(*GATEWAY, {"spec": change})
    assert cluster.run() == []
    assert plan_of(cluster) == before
    assert cluster.get("IP", "vpc-nat-gw-g-lan.kube-system")["spec"]["v4IpAddress"] == "10.0.1.254"


def test_a_single_pod_releases_lan_ip_before_the_replicas_start() -> None:
    cluster = edit(running(), *GATEWAY, replicas=2)
    assert SET not in cluster.api.objects
    cluster.delete(*POD).run()
    assert (cluster.get(*SET)["spec"]["replicas"], plan_of(cluster).lan[0]) == (2, "10.0.1.254")


def policy(cluster: Cluster, match: str) -> tuple[str, set[str]]:
    row = cluster.row("Logical_Router_Policy", ("v", 29200, match))
    return row["action"], set(row.get("nexthops", ()))


def test_sources_are_dropped_until_they_can_be_routed_to_lan_ip() -> None:
    cluster = created(gateway(lanIp="10.0.1.254,fd01::254", internalSubnets=["lan"], internalCIDRs=["10.9.0.1/16"]))
    assert policy(cluster, "ip4.src == 10.0.1.0/24") == ("drop", set())
    start_pod(cluster)
    assert policy(cluster, "ip4.src == 10.9.0.0/16") == ("reroute", {"10.0.1.254"})
    assert policy(cluster, "ip6.src == fd01::/64") == ("reroute", {"fd01::254"})


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"internalSubnets": ["lan", "ovn-default"]}, "not a valid subnet of Vpc v"),
        ({"internalCIDRs": ["10.0.0.0/8 || 1"]}, "is not a CIDR"),
    ],
)
def test_an_invalid_source_is_reported_and_the_others_stay(change: Json, message: str) -> None:
    cluster = edit(pair(internalSubnets=["lan"]), *GATEWAY, **change)
    assert message in problem(cluster, *GATEWAY)
    assert policy(cluster, "ip4.src == 10.0.1.0/24") == ("reroute", {"10.0.1.254"})


def test_the_policies_stay_while_the_gateway_runs_in_a_deployment_of_kube_ovn() -> None:
    cluster = pair(internalSubnets=["lan"])
    cluster.apply({"kind": "Deployment", "metadata": {"name": "old", "namespace": "kube-system"}}).run()
    left = {"workload": {"kind": "Deployment", "name": "old"}}
    cluster.api.patch(*GATEWAY, {"spec": {"internalSubnets": []}, "status": left})
    assert cluster.run() == []
    assert len(cluster.delete("Deployment", "kube-system/old").run()) == 2  # one policy of each family


def test_the_pods_show_their_state_in_kube_ovns_annotations() -> None:
    def shown(number: int) -> list[str | None]:
        annotations = cluster.get("Pod", f"{SET[1]}-{number}")["metadata"]["annotations"]
        return [annotations.get(f"ovn.kubernetes.io/vpc_nat_gw_{name}") for name in ("init", "activated")]

    cluster = start_pod(start_pod(created(gateway(replicas=2))), number=1)
    assert [shown(0), shown(1)] == [[None, "false"], [None, "false"]]
    report(report(cluster, 0, active=True, term=1), 1, term=1)
    assert [shown(0), shown(1)] == [["true", "true"], ["true", "false"]]
    report(cluster, 1, active=True, term=2)
    assert [shown(0), shown(1)] == [["true", "false"], ["true", "true"]]
    assert "10.0.1.0/24" in json.loads(cluster.get(*POD)["metadata"]["annotations"]["ovn.kubernetes.io/vpc_cidrs"])
    assert cluster.get(*GATEWAY)["metadata"]["labels"] == {
        "ovn.kubernetes.io/vpc": "v",
        "ovn.kubernetes.io/subnet": "lan",
    }


ROUTES = [
    {"cidr": "0.0.0.0/0", "nextHopIP": "10.0.1.9"},
    {"cidr": "192.0.2.0/24", "nextHopIP": "10.0.1.9"},
    {"cidr": "203.0.113.0/24", "nextHopIP": "10.0.1.254"},
]
U2O = subnet("plant", vpc="v", cidrBlock="203.0.113.0/24", vlan="v", u2oInterconnection=True)
EXTERNAL = subnet("external", cidrBlock="172.31.0.0/24", vlan="v")
GATEWAY_NODE = node_object("gw", "192.168.0.20", chassis="gw", labels={"ovn.kubernetes.io/external-gw": "true"})
ROUTED_WAN = subnet(
    "wan", vpc="v", vlan="v", cidrBlock="198.51.100.0/24", provider="wan.kube-system.ovn", u2oInterconnection=True
)


@pytest.mark.parametrize(
    ("name", "objects", "direct"),
    [
        ("v", [], ()),
        ("v", [vpc("v", staticRoutes=ROUTES)], ("192.0.2.0/24",)),
        ("v", [*underlay(), ROUTED_WAN], ("198.51.100.0/24",)),
        ("v", [*underlay(), U2O], ("203.0.113.0/24",)),
        ("v", [*underlay(), EXTERNAL, GATEWAY_NODE, vpc("v", enableExternal=True)], ("172.31.0.0/24",)),
        ("ovn-cluster", [], ("192.168.0.11/32", "192.168.0.12/31")),
    ],
    ids=["none", "another route", "a routed external subnet", "a U2O subnet", "an external port", "nodes"],
)
def test_the_plan_lists_the_clients_whose_replies_would_bypass_the_gateway(name, objects, direct) -> None:
    lan = subnet("lan", vpc=name, cidrBlock="10.0.1.0/24")
    hosts = (node_object(f"n-{number}", f"192.168.0.1{number}") for number in (1, 2, 3))
    assert plan_of(start_pod(created(lan, *hosts, *objects, gateway(vpc=name)))).direct == direct

"""Which of a Service's settings wins, with each value of each and with several at once."""

from __future__ import annotations

import itertools

import pytest

from tests.support.cluster import namespace, node, subnet, vpc
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import ENDING, READY, TCP, TENANT, A, B, C, endpoints, of_tenant, service, vips

CLUSTER_IP = "10.96.0.10:80"
NODES = [node(f"n-{number}", f"192.168.0.1{number}", chassis=f"c-{number}") for number in (1, 2)]


def prefixed(**annotations):
    return {f"ovn.kubernetes.io/{name}": value for name, value in annotations.items()}


def addresses(cluster):
    return {vip.rpartition(":")[0] for entries in vips(cluster).values() for vip in entries}


def test_every_combination_of_an_endpoints_conditions():
    """discovery/v1: an absent `ready` or `serving` counts as true, and an absent `terminating` as false.

    kube-proxy uses the ready endpoints, and without any, those that are serving and terminating.
    """
    cluster = ready(service())
    for values in itertools.product((True, False, None), repeat=3):
        names = ("ready", "serving", "terminating")
        conditions = {name: value for name, value in zip(names, values, strict=True) if value is not None}
        is_ready = conditions.get("ready", True)
        is_fallback = conditions.get("serving", True) and conditions.get("terminating", False)
        for other, expected in (
            (READY, [A, B] if is_ready else [B]),
            (ENDING, [A] if is_ready else [A, B] if is_fallback else [B]),
        ):
            cluster.apply(endpoints("web-1", (A, conditions), (B, other))).run()
            assert vips(cluster)[TCP][CLUSTER_IP] == ",".join(f"{host}:8080" for host in expected), conditions


@pytest.mark.parametrize(
    ("kind", "mode", "ranges", "served"),
    [
        ("LoadBalancer", None, [], True),
        ("LoadBalancer", "VIP", [], True),
        ("LoadBalancer", "Proxy", [], False),
        ("LoadBalancer", "VIP", ["10.0.0.0/8"], False),
        ("ClusterIP", "VIP", [], False),
    ],
)
def test_pods_get_a_load_balancers_address_only_if_nothing_must_see_the_packet_first(kind, mode, ranges, served):
    ingress = {"ip": "192.0.2.2"} | ({"ipMode": mode} if mode else {})
    manifest = service(type=kind, externalIPs=["192.0.2.1"], loadBalancerSourceRanges=ranges, status=[ingress])
    cluster = ready(manifest, endpoints("web-1", (A, READY)))
    assert addresses(cluster) == {"10.96.0.10", "192.0.2.1", *(["192.0.2.2"] if served else [])}


def by_chassis(cluster, vip):
    (variable,) = (entries[vip] for entries in vips(cluster).values() if vip in entries)
    rows = cluster.database.content["Chassis_Template_Var"].values()
    return {row["chassis"]: row["variables"][variable.removeprefix("^")].replace(":8080", "") for row in rows}


def placed(*members):
    """Return a slice of (address, conditions, node, hints)."""
    endpoint_slice = endpoints("web-1", *(member[:2] for member in members))
    for endpoint, (_, _, node_name, hints) in zip(endpoint_slice["endpoints"], members, strict=True):
        endpoint |= {"nodeName": node_name, "hints": hints}
    return endpoint_slice


def test_the_policy_local_wins_over_hints_for_the_cluster_ip_alone():
    both = service(internalTrafficPolicy="Local", trafficDistribution="PreferSameNode", externalIPs=["192.0.2.1"])
    crossed = placed(
        (A, READY, "n-1", {"forNodes": [{"name": "n-2"}]}), (B, READY, "n-2", {"forNodes": [{"name": "n-1"}]})
    )
    cluster = ready(*NODES, both, crossed)
    assert by_chassis(cluster, CLUSTER_IP) == {"c-1": A, "c-2": B}
    assert by_chassis(cluster, "192.0.2.1:80") == {"c-1": B, "c-2": A}


def test_each_node_prefers_its_own_ready_endpoints_to_its_terminating_ones():
    ports = [{"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"}]
    local = service(type="NodePort", ports=ports, internalTrafficPolicy="Local", externalTrafficPolicy="Local")
    cluster = ready(*NODES, local, placed((A, READY, "n-1", {}), (B, ENDING, "n-1", {}), (C, ENDING, "n-2", {})))
    assert by_chassis(cluster, CLUSTER_IP) == {"c-1": A, "c-2": C}
    at_nodes = {"192.168.0.11:30080": f"{A}:8080", "192.168.0.12:30080": f"{C}:8080"}
    assert vips(cluster)["vpc-ovn-cluster-node-ports-tcp-load"] == at_nodes


def test_a_hint_for_a_node_wins_over_one_for_its_zone():
    nodes = [*NODES, node("n-3", "192.168.0.13", chassis="c-3")]
    zoned = [
        manifest | {"metadata": manifest["metadata"] | {"labels": {"topology.kubernetes.io/zone": zone}}}
        for manifest, zone in zip(nodes, ("east", "east", "north"), strict=True)
    ]
    for_first = {"forNodes": [{"name": "n-1"}], "forZones": [{"name": "west"}]}
    for_east = {"forNodes": [{"name": "n-9"}], "forZones": [{"name": "east"}]}
    members = placed((A, READY, "n-1", for_first), (B, READY, "n-9", for_east))
    cluster = ready(*zoned, service(trafficDistribution="PreferSameNode"), members)
    assert by_chassis(cluster, CLUSTER_IP) == {"c-1": A, "c-2": B, "c-3": f"{A},{B}"}


@pytest.mark.parametrize(
    ("has_pod", "annotations", "expected"),
    [
        (True, prefixed(vpc="c", logical_router="d", logical_switch="e-1"), "b"),
        (False, prefixed(vpc="c", logical_router="d", logical_switch="e-1"), "c"),
        (False, prefixed(logical_router="d", logical_switch="e-1"), "d"),
        (False, prefixed(logical_switch="e-1"), "e"),
        (False, {}, "f"),
        (True, prefixed(vpc="c", logical_router="d", switch_lb_vip="192.0.2.9"), "d"),
    ],
    ids=["pods", "vpc", "logical_router", "logical_switch", "namespace", "a rule's router"],
)
def test_the_vpc_comes_from_the_pods_then_the_annotations_then_the_namespace(has_pod, annotations, expected):
    others = (vpc("c"), vpc("d"), vpc("e"), subnet("e-1", vpc="e", cidrBlock="10.30.0.0/24"))
    backends = of_tenant() if has_pod else endpoints("theirs-1", ("10.99.0.5", READY), of="theirs")
    bound = (namespace("app"), vpc("f", namespaces=["app"]))
    cluster = ready(*TENANT, *others, *bound, service("theirs", notes=annotations), backends)
    assert list(vips(cluster)) == [f"vpc-{expected}-tcp-load"]

"""Submariner's Endpoint objects become router policies, and a list of remote CIDRs for the node agents."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.compile.workloads.tenancy import granted
from ovnbridge.engine.reader import Reader
from tests.support.addresses import events
from tests.support.cluster import Cluster, Json, namespace, node, settled, subnet

NODES = (node("n-1", "192.168.0.11"), node("n-2", "192.168.0.12"))
OWN = ["100.64.0.0/16", "10.16.0.0/16", "10.96.0.0/12"]
SPACE = "submariner-operator"


def endpoint(name: str, cluster: str, subnets: list[str], space: str = SPACE, **spec: Any) -> Json:
    meta = {"name": name, "namespace": space}
    return {"kind": "Endpoint", "metadata": meta, "spec": {"cluster_id": cluster, "subnets": subnets, **spec}}


WEST = endpoint("west", "west", OWN, hostname="n-1")
EAST = endpoint("east", "east", ["10.170.0.0/16", "100.68.0.0/16"], hostname="n-2", private_ip="192.168.0.12")


def routes(cluster: Cluster) -> dict[str, set[str]]:
    rows = (cluster.row(*key) for key in cluster.memory.row_keys() if key[0] == "Logical_Router_Policy")
    return {row["match"]: set(row["nexthops"]) for row in rows if row["priority"] == 29450}


def to(cluster: Cluster, gateway: str) -> dict[str, set[str]]:
    hop = cluster.get("IP", f"node-{gateway}")["spec"]["ipAddress"]
    return {"ip4.dst == 10.170.0.0/16": {hop}, "ip4.dst == 100.68.0.0/16": {hop}}


def published(cluster: Cluster) -> str | None:
    return (cluster.get("Subnet", "join")["metadata"].get("annotations") or {}).get("ovnbridge.io/remote-cidrs")


def test_a_remote_cluster_comes_and_goes() -> None:
    """The remote gateway has the name and the address of a local node."""
    cluster = settled(*NODES, WEST, EAST)
    assert (routes(cluster), published(cluster)) == (to(cluster, "n-1"), "10.170.0.0/16,100.68.0.0/16")
    assert events(cluster, "Endpoint", f"{SPACE}/west") == events(cluster, "Endpoint", f"{SPACE}/east") == []
    cluster.delete("Endpoint", f"{SPACE}/east").run()
    assert (routes(cluster), published(cluster)) == ({}, None)


def test_the_newest_local_endpoint_is_the_gateway() -> None:
    cluster = settled(*NODES, WEST, EAST)
    cluster.apply(endpoint("z", "west", OWN, hostname="host.example", private_ip="192.168.0.12"))
    cluster.api.patch("Endpoint", f"{SPACE}/z", {"metadata": {"creationTimestamp": "2099-01-01T00:00:00Z"}})
    cluster.run()
    assert routes(cluster) == to(cluster, "n-2")
    assert events(cluster, "Endpoint", f"{SPACE}/west") == []


def test_the_gateway_is_found_by_any_of_its_private_addresses() -> None:
    local = endpoint("west", "west", OWN, hostname="host.example", privateIPs=["2001:db8::7", "192.168.0.12"])
    cluster = settled(*NODES, local, EAST)
    assert routes(cluster) == to(cluster, "n-2")
    assert events(cluster, "Endpoint", f"{SPACE}/west") == []


def test_without_a_gateway_the_exemption_stays() -> None:
    cluster = settled(*NODES, WEST, EAST)
    cluster.delete("Endpoint", f"{SPACE}/west").run()
    assert (routes(cluster), published(cluster)) == ({}, "10.170.0.0/16,100.68.0.0/16")


def test_a_tenants_endpoint_is_ignored() -> None:
    cluster = settled(*NODES, WEST, endpoint("mine", "east", ["203.0.113.0/24"], "tenant"))
    assert (routes(cluster), published(cluster)) == ({}, None)


@pytest.mark.parametrize(
    ("cidr", "words"),
    [
        ("10.16.4.0/24", "overlaps subnet ovn-default"),
        ("100.64.0.0/16", "overlaps subnet join"),
        ("10.96.0.0/16", "overlaps the Service CIDR"),
        ("192.168.0.0/24", "overlaps a node's address"),
        ("0.0.0.0/0", "overlaps"),
        ("10.0.0.0/33", "is not a CIDR"),
        ("1.1.1.1 || 1", "is not a CIDR"),
    ],
)
def test_an_unusable_cidr_is_reported_and_the_others_work(cidr: str, words: str) -> None:
    cluster = settled(*NODES, WEST, endpoint("east", "east", [*EAST["spec"]["subnets"], cidr], hostname="far"))
    assert routes(cluster) == to(cluster, "n-1")
    (message,) = events(cluster, "Endpoint", f"{SPACE}/east")
    assert words in message


def test_a_missing_join_subnet_is_reported() -> None:
    cluster = settled(*NODES, endpoint("west", "west", OWN[1:], hostname="n-1"))
    assert "--clustercidr" in events(cluster, "Endpoint", f"{SPACE}/west", "JoinSubnetMissing")[0]


def gateway(cluster_id):
    status = {"localEndpoint": {"cluster_id": cluster_id}}
    return {"kind": "Gateway", "metadata": {"name": "n-1", "namespace": SPACE}, "status": status}


def member(name, space=SPACE, **spec):
    return {"kind": "Cluster", "metadata": {"name": name, "namespace": space}, "spec": {"cluster_id": name, **spec}}


def test_a_subnet_over_one_remote_cidr_does_not_make_that_cluster_this_one():
    cluster = settled(*NODES, WEST, EAST, gateway("west"), subnet("clash", cidrBlock="10.170.9.0/24"))
    assert routes(cluster) == {"ip4.dst == 100.68.0.0/16": {cluster.get("IP", "node-n-1")["spec"]["ipAddress"]}}
    assert "subctl join --clustercidr" in str(events(cluster, "Subnet", "clash"))
    assert events(cluster, "Subnet", "ovn-default") == []


def test_a_clusters_cidrs_stay_between_two_of_its_endpoints():
    members = member("east", cluster_cidr=EAST["spec"]["subnets"]), member("west", cluster_cidr=["10.99.0.0/16"])
    cluster = settled(*NODES, WEST, gateway("west"), *members, member("mine", "tenant", cluster_cidr=["8.0.0.0/8"]))
    assert (routes(cluster), published(cluster)) == (to(cluster, "n-1"), "10.170.0.0/16,100.68.0.0/16")


def test_globalnet_grants_a_namespace_only_its_own_addresses_of_this_cluster():
    allocated = {"242.0.255.253": "shop", "242.0.255.252": "blog", "242.1.0.9": "shop", "10.96.0.10": "shop"}
    cluster = Cluster(options=Options(tenancy="strict"))
    cluster.apply(namespace("shop"), namespace("blog"), gateway("west"))
    cluster.apply(member("west", global_cidr=["242.0.0.0/16"]), member("east", global_cidr=["242.1.0.0/16"]))
    for host, space in allocated.items():
        metadata = {"name": host, "namespace": space}
        cluster.apply({"kind": "GlobalIngressIP", "metadata": metadata, "status": {"allocatedIP": host}})
    cluster.run()
    assert granted(Reader(cluster.engine), "shop").external_ips == ("242.0.255.253",)

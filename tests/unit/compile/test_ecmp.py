"""A connection stays on one ECMP next hop: no packet meets a `select` action, which would use the socket's hash."""

from __future__ import annotations

import re

import pytest

from tests.support.cluster import Cluster, Json, ip, namespace, node, subnet, vpc
from tests.support.trace import OUTSIDE, UNPATCHED, Ovn, at, cluster_of, needs_ovn

ECMP: Json = {"gatewayType": "centralized", "enableEcmp": True}
HOSTS = range(11, 19)


def exits(ovn: Ovn, to: str) -> dict[int, tuple[str, ...]]:
    """Return the port through which the packets of each pod leave."""
    found = {host: ovn.trace(f"p{host}.app", to) for host in HOSTS}
    assert [host for host, verdict in found.items() if "select(" in verdict.text] == []
    return {host: verdict.ports for host, verdict in found.items()}


@needs_ovn
@pytest.mark.parametrize("to", [OUTSIDE, "2001:db8::1"])
def test_each_pod_uses_one_gateway_until_that_gateway_is_removed(ovn: Ovn, to: str) -> None:
    join = subnet("join", cidrBlock="100.64.0.0/16,fd64::/112", gatewayType="")
    joins = (join, ip("n-1", "join", "100.64.0.2,fd64::2"), ip("n-2", "join", "100.64.0.3,fd64::3"))
    spec = {"cidrBlock": "10.17.0.0/24,fd17::/64", **ECMP}
    pods = [at(f"p{host}", "s1", f"10.17.0.{host},fd17::{host}") for host in HOSTS]
    cluster = cluster_of(ovn, subnet("s1", **spec, gatewayNode="n-1,n-2"), *pods, joins=joins)
    assert set(exits(ovn, to).values()) == {("node-n-1",), ("node-n-2",)}
    cluster.apply(subnet("s1", **spec, gatewayNode="n-2")).run()
    assert set(exits(ovn, to).values()) == {("node-n-2",)}


@needs_ovn
def test_each_pod_uses_one_next_hop_of_a_policy_route(ovn: Ovn) -> None:
    route = {"priority": 100, "match": "udp || icmp4", "action": "reroute", "nextHopIP": "10.18.0.12, 10.18.0.13"}
    cluster_of(
        ovn,
        vpc("v1", policyRoutes=[route]),
        subnet("s1", cidrBlock="10.17.0.0/24", vpc="v1"),
        subnet("s2", cidrBlock="10.18.0.0/24", vpc="v1"),
        at("b", "s2", "10.18.0.12"),
        at("c", "s2", "10.18.0.13"),
        *(at(f"p{host}", "s1", f"10.17.0.{host}") for host in HOSTS),
    )
    assert set(exits(ovn, OUTSIDE).values()) == {("b.app",), ("c.app",)}
    assert ovn.trace("p11.app", OUTSIDE, match="tcp.dst == 80").dropped


def gateways(cluster: Cluster) -> dict[int, str]:
    """Return the next hop for each last byte of a source address."""
    found: dict[int, str] = {}
    for row in cluster.database.content["Logical_Router_Policy"].values():
        if values := re.search(r"src\[.*\{(.*)\}", row["match"]):
            (hop,) = row["nexthops"]
            for value in map(int, values[1].split(",")):
                assert found.setdefault(value, hop) == hop
    return found


def test_a_gateway_that_fails_moves_only_its_own_pods() -> None:
    nodes = [node(f"n-{n}", f"192.168.0.1{n}") for n in (1, 2, 3)]
    joins = [ip(f"n-{n}", "join", f"100.64.0.1{n}") for n in (1, 2, 3)]
    central = subnet("s1", cidrBlock="10.17.0.0/16", gatewayNode="n-1,n-2,n-3", **ECMP)
    cluster = Cluster().apply(*nodes, *joins, central)
    cluster.run()
    before = gateways(cluster)
    assert sorted(before) == list(range(256))
    assert len(set(before.values())) == 3
    cluster.apply(node("n-2", "192.168.0.12", ready=False)).run()
    after = gateways(cluster)
    assert sorted(after) == list(range(256))
    assert {value for value in before if before[value] != after[value]} == {
        value for value, hop in before.items() if hop == "100.64.0.12"
    }


def test_ecmp_static_routes_hash_the_source_address() -> None:
    hops = {"10.17.0.8": "198.51.100.0/24", "10.17.0.9": "198.51.100.0/24", "10.17.0.7": "203.0.113.0/24"}
    routes = [{"cidr": cidr, "nextHopIP": hop} for hop, cidr in hops.items()]
    cluster = Cluster(options=UNPATCHED).apply(namespace("app"), vpc("v1", staticRoutes=routes))
    cluster.run()
    rows = cluster.database.content["Logical_Router_Static_Route"].values()
    found = {row["nexthop"]: set(row["selection_fields"]) for row in rows if row["nexthop"] in hops}
    assert found == {"10.17.0.8": {"ip_src"}, "10.17.0.9": {"ip_src"}, "10.17.0.7": set()}

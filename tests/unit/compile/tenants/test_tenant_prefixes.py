"""Automatic CIDRs: unique at every step, also across restarts, and at a cost that does not grow with the cluster."""

from __future__ import annotations

import ipaddress
import itertools
import random

import pytest

from ovnbridge.engine.engine import Engine
from ovnbridge.model.tenant_objects import subnet_name
from tests.support.cluster import pod, subnet, vpc
from tests.support.scenarios.tenant_networks import (
    APPS,
    cidrs,
    generated,
    network,
    network_class,
    ready,
    subnet_of,
    tenant,
    tenant_cluster,
    warnings,
)

MAIN = "shop/main"
OTHER = "blog/main"


def overlapping(cluster):
    networks = [ipaddress.ip_network(cluster.get(*at)["spec"]["cidrBlock"]) for at in generated(cluster, "Subnet")]
    return [pair for pair in itertools.combinations(networks, 2) if pair[0].overlaps(pair[1])]


def test_the_subnets_of_any_vpc_are_avoided():
    own = subnet("own", cidrBlock="10.128.0.0/23", vpc="v")
    cluster = tenant_cluster(vpc("v"), own, network(MAIN))
    assert cidrs(cluster, MAIN) == {"apps": "10.128.2.0/24"}


def test_a_full_pool_is_reported_and_the_first_in_line_gets_what_is_freed():
    cluster = tenant_cluster(network_class(pools=[{"cidr": "10.128.0.0/24"}]), network(MAIN))
    for key in ("blog/z", "blog/a"):
        cluster.apply(network(key, {"name": "data"})).run()
        assert "no free /24" in warnings(cluster, "TenantNetwork", key)["PoolExhausted"]
    assert cluster.get("NetworkClass", "standard")["status"]["pools"] == [{"cidr": "10.128.0.0/24", "usedPercent": 100}]
    cluster.delete("TenantNetwork", MAIN).run()
    assert (cidrs(cluster, "blog/z"), ready(cluster, "blog/a")[0]) == ({"data": "10.128.0.0/24"}, "PoolExhausted")
    pools = [{"cidr": "10.128.0.0/24"}, {"cidr": "10.200.0.0/16", "defaultPrefixLength": 25}]
    cluster.apply(network_class(pools=pools)).run()
    assert cidrs(cluster, "blog/a") == {"data": "10.200.0.0/25"}


def test_a_prefix_whose_subnet_is_in_flight_is_not_given_away_when_its_network_goes():
    cluster = tenant_cluster()
    cluster.apply(network(MAIN)).hear()
    for at in [at for at in cluster.touched.objects if at[0] == "Vpc"]:
        cluster.write(*at)
    cluster.hear()
    (in_flight,) = cluster.plan("Subnet", subnet_name(MAIN, "apps"))
    cluster.delete("TenantNetwork", MAIN).apply(network(OTHER)).hear()
    for _ in range(3):
        for at in [at for at in cluster.touched.objects if "blog" in at[1]]:
            cluster.write(*at)
        cluster.hear()
    cluster.api.create(in_flight.body)
    assert (len(generated(cluster, "Subnet")), overlapping(cluster)) == (2, [])
    cluster.run()
    assert all("blog" in name for _, name in generated(cluster))


@pytest.mark.parametrize("has_pod", [False, True])
def test_the_newer_of_two_subnets_with_one_prefix_gives_it_up_when_it_is_empty(has_pod):
    cluster = tenant_cluster(network(OTHER))
    cluster.apply(network(MAIN)).run()
    name = subnet_of(cluster, MAIN)["metadata"]["name"]
    if has_pod:
        cluster.apply(pod("shop/p", "n-1")).run()
    restored = {"cidrBlock": "10.128.0.0/22"}
    cluster.api.patch("Subnet", subnet_of(cluster, OTHER)["metadata"]["name"], {"spec": restored})
    cluster.run()
    if has_pod:
        assert list(warnings(cluster, "Subnet", name)) == ["AllocatedTwice"]
        cluster.delete("Pod", "shop/p").run()
    assert (cidrs(cluster, MAIN), ready(cluster, MAIN)) == ({"apps": "10.128.4.0/24"}, ("True", ""))


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(3))
def test_restarts_between_any_two_writes_give_no_prefix_twice_and_leave_nothing(seed):
    draw = random.Random(seed)
    keys = [f"t{number}/main" for number in range(6)]
    pools = [{"cidr": "10.128.0.0/21", "minPrefixLength": 23}]
    cluster = tenant_cluster(network_class(pools=pools), *(tenant(key.partition("/")[0]) for key in keys))
    objects, rows = set(cluster.api.objects), set(cluster.memory.row_keys())
    for _ in range(600):
        chance = draw.random()
        key = draw.choice(keys)
        if chance < 0.02:
            cluster.start()
        elif chance < 0.04:
            cluster.delete("TenantNetwork", key)
        elif chance < 0.10 and ("TenantNetwork", key) not in cluster.api.objects:
            entry = {**APPS, "prefixLength": draw.choice([23, 24, 26])}
            cluster.apply(network(key, entry, {"name": "db"}, egress=draw.choice(["None", "Dedicated"])))
        elif chance < 0.45:
            cluster.hear(draw.randint(1, 6))
            cluster.commit()
        elif cluster.touched.objects:
            at = draw.choice(list(cluster.touched.objects))
            del cluster.touched.objects[at]
            cluster.write(*at)
        assert overlapping(cluster) == []
    cluster.run()
    assert generated(cluster, "Subnet")
    existing = [key for key in keys if ("TenantNetwork", key) in cluster.api.objects]
    assert {ready(cluster, key)[0] for key in existing} <= {"True", "PoolExhausted"}
    for key in existing:
        cluster.delete("TenantNetwork", key)
    cluster.run()
    assert (set(cluster.api.objects), set(cluster.memory.row_keys())) == (objects, rows)


@pytest.mark.exhaustive
@pytest.mark.parametrize("namespaces", ["one for each", "one for all"])
def test_one_more_network_costs_the_same_among_few_and_many(monkeypatch, namespaces):
    """Counts the units and the queries of tenant networks that run while one comes, gets a pod, and goes."""
    runs = []
    run_unit, run_query = Engine.run, Engine._run

    def counted_unit(self, reader, unit):
        if unit.unit.startswith(("tenant", "namespace", "network-class")):
            runs.append(unit)
        return run_unit(self, reader, unit)

    def counted_query(self, query):
        if "tenant" in query.function.__module__:
            runs.append(query)
        return run_query(self, query)

    def others(numbers):
        for number in numbers:
            if namespaces == "one for each":
                yield from (tenant(f"t{number}"), network(f"t{number}/main", egress="Dedicated"))
            else:
                yield network(f"shop/n{number}", {"name": "data"}, egress="Dedicated")

    def cost():
        runs.clear()
        cluster.apply(network(MAIN, egress="Dedicated"), pod("shop/p", "n-1")).run()
        assert ready(cluster, MAIN) == ("True", "")
        cluster.delete("Pod", "shop/p").delete("TenantNetwork", MAIN).run()
        return len(runs)

    monkeypatch.setattr(Engine, "run", counted_unit)
    monkeypatch.setattr(Engine, "_run", counted_query)
    cluster = tenant_cluster(*others(range(3)))
    among_few = cost()
    cluster.apply(*others(range(3, 33))).run()
    assert cost() <= among_few + 10

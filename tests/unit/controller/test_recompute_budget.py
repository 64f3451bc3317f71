"""Who waits for the recompute budget, and what never does. A recompute takes 2 s here, and the budget is a quarter."""

from __future__ import annotations

import asyncio
import contextlib
import re

from bench import generate
from ovnbridge.controller.recomputes import costly
from ovnbridge.controller.recomputes.budget import Budget, estimated_seconds
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from tests.support.cluster import conditions, pod, subnet, vpc
from tests.support.scenarios.tenant_networks import (
    APPS,
    OPEN_CLASS,
    address_of,
    cidrs,
    network,
    ordered,
    peers,
    ready,
    tenant,
    tenant_cluster,
)
from tests.support.virtual_time import in_virtual_time, now

DATA = {"name": "data"}
MORE = {"name": "more"}
BETWEEN_BATCHES = 8
BETWEEN_OWN_BATCHES = 32


@contextlib.asynccontextmanager
async def budgeted(*objects, seconds=2.0):
    """Yield a running cluster. Its list `recomputes` has the times at which it wrote costly rows."""
    cluster = tenant_cluster(network("shop/main", egress="Dedicated"), network("blog/main"), *objects)
    cluster.recomputes = []
    batches = cluster.state.batches

    async def reconcile():
        while True:
            if any(change.table in costly.TABLES for change in cluster.run()):
                batches.pause_seconds("")
                cluster.recomputes.append(now())
            await asyncio.sleep(0.04)

    async with asyncio.TaskGroup() as tasks:
        hooks = {"are_objects_written": lambda: True, "write_rows": lambda: asyncio.sleep(0)}
        running = [
            tasks.create_task(batches.run(Budget(0.25), lambda: seconds, **hooks)),
            tasks.create_task(reconcile()),
        ]
        yield cluster
        for task in running:
            task.cancel()


async def apply(cluster, *objects):
    cluster.apply(*objects)
    await asyncio.sleep(0.5)


async def use_budget(cluster):
    await apply(cluster, network("shop/main", APPS, DATA, egress="Dedicated"))
    assert "data" in cidrs(cluster, "shop/main")


def has_row(cluster, table, key):
    return cluster.memory.find(table, key) is not None


@in_virtual_time
async def test_a_second_change_waits_and_says_so_and_other_tenants_go_first_together():
    async with budgeted(tenant("new")) as cluster:
        await use_budget(cluster)
        await apply(cluster, network("shop/main", APPS, DATA, MORE, egress="Dedicated"))
        await apply(cluster, network("blog/main", APPS, DATA), network("new/main"), pod("new/web", "n-1"))
        assert {ready(cluster, f"{name}/main")[0] for name in ("shop", "blog", "new")} == {"Delayed"}
        assert address_of(cluster, "new/web") is None
        await asyncio.sleep(BETWEEN_BATCHES)
        assert len(cluster.recomputes) == 2
        assert "data" in cidrs(cluster, "blog/main")
        assert address_of(cluster, "new/web").startswith("10.128.")
        assert ready(cluster, "shop/main")[0] == "Delayed"
        await asyncio.sleep(BETWEEN_OWN_BATCHES)
        assert set(cidrs(cluster, "shop/main")) == {"apps", "data", "more"}


@in_virtual_time
async def test_a_tenant_that_never_pauses_gets_its_part_and_no_more():
    async with budgeted() as cluster:
        for number in range(140):
            await apply(cluster, network("blog/main", APPS, {"name": f"s{number}"}))
        assert len(cluster.recomputes) == 1 + 70 // BETWEEN_OWN_BATCHES


@in_virtual_time
async def test_a_delayed_tenants_pods_and_revocations_do_not_wait():
    external_port = ("Logical_Router_Port", f"{vpc_name('shop/main')}-external")
    async with budgeted() as cluster:
        await use_budget(cluster)
        assert has_row(cluster, *external_port)
        await apply(cluster, network("shop/main", APPS, DATA, MORE, egress="None"), pod("shop/web", "n-1"))
        assert ready(cluster, "shop/main")[0] == "Delayed"
        assert has_row(cluster, "Logical_Switch_Port", "web.shop")
        assert not has_row(cluster, *external_port)
        assert not list(cluster.state.replica.keys("NAT"))


@in_virtual_time
async def test_a_delayed_subnet_keeps_no_removed_route_and_sends_its_pods_nowhere_else():
    route = {"cidr": "9.9.9.0/24", "nextHopIP": "10.1.0.9", "policy": "policyDst"}
    red = vpc("red", namespaces=["plain"], staticRoutes=[route])
    async with budgeted(red, subnet("first", vpc="red", cidrBlock="10.1.0.0/24")) as cluster:
        await use_budget(cluster)
        await apply(cluster, subnet("second", vpc="red", cidrBlock="10.2.0.0/24", namespaces=["plain"]), vpc("green"))
        assert "9.9.9.0/24" in str(cluster.memory.row_keys())
        await apply(cluster, vpc("red", namespaces=["plain"], staticRoutes=[]), pod("plain/web", "n-1"))
        assert "9.9.9.0/24" not in str(cluster.memory.row_keys())
        assert conditions(cluster, "second")["Ready"] == ("False", "Delayed")
        assert address_of(cluster, "plain/web") is None
        assert not has_row(cluster, "Logical_Router", "green")
        await asyncio.sleep(BETWEEN_BATCHES)
        assert address_of(cluster, "plain/web").startswith("10.2.0.")
        assert has_row(cluster, "Logical_Router", "green")


@in_virtual_time
async def test_the_end_of_a_removed_subnets_last_pod_does_not_pass_the_budget():
    switch = ("Logical_Switch", subnet_name("blog/main", "apps"))
    async with budgeted(pod("blog/web", "n-1")) as cluster:
        await apply(cluster, network("blog/main", DATA))
        await asyncio.sleep(BETWEEN_OWN_BATCHES)
        await use_budget(cluster)
        cluster.delete("Pod", "blog/web")
        await asyncio.sleep(1)
        assert not has_row(cluster, "Logical_Switch_Port", "web.blog")
        assert has_row(cluster, *switch)
        await asyncio.sleep(BETWEEN_BATCHES)
        assert not has_row(cluster, *switch)


@in_virtual_time
async def test_a_deletion_ends_at_once_and_is_charged():
    async with budgeted() as cluster:
        await use_budget(cluster)
        cluster.delete("TenantNetwork", "shop/main")
        await asyncio.sleep(2)
        assert ("TenantNetwork", "shop/main") not in cluster.api.objects
        assert not has_row(cluster, "Logical_Router", vpc_name("shop/main"))
        await apply(cluster, network("shop/main"))
        await asyncio.sleep(BETWEEN_OWN_BATCHES + BETWEEN_BATCHES)
        assert ready(cluster, "shop/main")[0] == "Delayed"
        await asyncio.sleep(BETWEEN_OWN_BATCHES)
        assert "apps" in cidrs(cluster, "shop/main")


@in_virtual_time
async def test_edits_that_change_no_row_cost_nothing_and_the_end_of_a_gateway_costs_one_recompute():
    async with budgeted() as cluster:
        for mode in ("Node", "None") * 20:
            await apply(cluster, network("blog/main", egress=mode))
        await apply(cluster, network("shop/main"))
        await asyncio.sleep(BETWEEN_BATCHES)
        await apply(cluster, network("shop/main", APPS, DATA), network("blog/main", APPS, DATA))
        assert "data" in cidrs(cluster, "blog/main")
        seconds = re.search(r"about (\d+) s", ready(cluster, "shop/main")[1])[1]
        assert abs(int(seconds) - (BETWEEN_OWN_BATCHES - BETWEEN_BATCHES)) <= 1


def test_a_tenant_owes_at_most_three_recomputes():
    budget = Budget(0.25)
    for _ in range(100):
        budget.charge("shop", 2, now=0)
    assert [budget.seconds_to_wait(tenant, 0) for tenant in ("shop", "blog")] == [3 * BETWEEN_OWN_BATCHES, 0]


@in_virtual_time
async def test_a_policy_with_a_new_log_rate_is_in_force_before_it_logs():
    annotations = {"ovn.kubernetes.io/enable_log": "true", "ovn.kubernetes.io/acl_log_meter_rate": "7"}
    metadata = {"name": "deny", "namespace": "blog", "annotations": annotations}
    policy = {"kind": "NetworkPolicy", "metadata": metadata, "spec": {"podSelector": {}, "policyTypes": ["Ingress"]}}
    async with budgeted(pod("blog/web", "n-1")) as cluster:

        def drops():
            return sum(acl["action"] == "drop" for acl in cluster.database.rows["ACL"].values())

        await use_budget(cluster)
        before = drops()
        await apply(cluster, policy)
        assert drops() > before
        assert not has_row(cluster, "Meter", "policy-log-7")
        await asyncio.sleep(BETWEEN_BATCHES)
        assert has_row(cluster, "Meter", "policy-log-7")


@in_virtual_time
async def test_a_deleted_services_address_goes_at_once_and_its_load_balancer_in_the_next_batch():
    spec = {
        "clusterIP": "10.96.0.77",
        "ports": [{"name": "main", "port": 80, "nodePort": 30077}],
        "type": "NodePort",
        "externalTrafficPolicy": "Local",
    }
    service = {"kind": "Service", "metadata": {"name": "web", "namespace": "plain"}, "spec": spec}
    endpoints = generate.endpoint_slice("web", "plain", [generate.endpoint("web", "plain", "10.16.0.9", "n-1")])
    async with budgeted(service, endpoints, pod("plain/web", "n-1", ip_address="10.16.0.9")) as cluster:

        def serving():
            return [
                row["name"] for row in cluster.database.rows["Load_Balancer"].values() if ":30077" in str(row["vips"])
            ]

        (balancer,) = serving()
        await use_budget(cluster)
        cluster.delete("Service", "plain/web")
        await asyncio.sleep(1)
        assert serving() == []
        assert len(cluster.recomputes) == 1
        assert has_row(cluster, "Load_Balancer", balancer)
        await asyncio.sleep(BETWEEN_BATCHES)
        assert not has_row(cluster, "Load_Balancer", balancer)


@in_virtual_time
async def test_a_cluster_of_fifty_tenants_never_waits():
    rows = {"Logical_Router": range(50), "Logical_Switch": range(100), "Logical_Switch_Port": range(1000)}
    async with budgeted(seconds=estimated_seconds(rows)) as cluster:
        for number in range(3):
            await apply(cluster, network("blog/main", APPS, {"name": f"s{number}"}))
            assert set(cidrs(cluster, "blog/main")) == {"apps", f"s{number}"}


@in_virtual_time
async def test_nothing_stays_delayed_when_the_leadership_ends():
    async with budgeted() as cluster:
        await use_budget(cluster)
        await apply(cluster, network("blog/main", APPS, DATA))
        assert ready(cluster, "blog/main")[0] == "Delayed"
    cluster.run()
    assert "data" in cidrs(cluster, "blog/main")


@in_virtual_time
async def test_a_new_peering_waits_and_its_end_does_not():
    port = ("Logical_Router_Port", f"{vpc_name('shop/main')}-{vpc_name('blog/main')}")
    async with budgeted(OPEN_CLASS, network("blog/main", peers=peers("shop/main"))) as cluster:
        await use_budget(cluster)
        await apply(cluster, network("shop/main", APPS, DATA, egress="Dedicated", peers=peers("blog/main")))
        assert not has_row(cluster, *port)
        await asyncio.sleep(BETWEEN_OWN_BATCHES)
        assert has_row(cluster, *port)
        await apply(cluster, network("shop/main", APPS, DATA, egress="Dedicated", peers=[]))
        assert not has_row(cluster, *port)


@in_virtual_time
async def test_a_public_address_that_keeps_moving_leaves_its_target_at_once_and_gets_only_its_part():
    def targets():
        return [key[3] for key in cluster.state.replica.keys("NAT") if key[1] == "dnat_and_snat"]

    async with budgeted(OPEN_CLASS, pod("blog/p0", "n-1"), pod("blog/p1", "n-1")) as cluster:
        for number in range(140):
            await apply(cluster, ordered("PublicAddress", "blog/www", target={"name": f"p{number % 2}"}))
            assert targets() in ([], [address_of(cluster, f"blog/p{number % 2}")])
        assert len(cluster.recomputes) <= 2 * (1 + 70 // BETWEEN_OWN_BATCHES)
        await asyncio.sleep(2 * BETWEEN_OWN_BATCHES)
        assert targets() == [address_of(cluster, "blog/p1")]

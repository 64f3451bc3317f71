"""Source addresses between two dual-stack labs, over the routes, VXLAN links and NAT rules of Submariner.

Submariner does not run. The test builds its generic datapath, and writes its Endpoint objects.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab, Network
from ovnbridge_lab.kubevirt.launcher import netns_of
from submariner_datapath import FIREWALLS, addresses_of, exemptions, expect, machine, prepare, rebuild, routes, tunnel

from tests.support.labs import chart_lab, join_underlays
from tests.support.manifests import apply

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]
NAMESPACE = "submariner-operator"
NODES = ("node1", "node2")


@dataclass
class Cluster:
    """A lab, and the node that is Submariner's active gateway. `number` makes its addresses unique among the labs."""

    number: int
    lab: Lab
    gateway: str = "node1"

    def cidrs(self, family: int) -> list[str]:
        network = self.lab.options.network
        return [both.split(",")[family] for both in (network.join, network.pods, network.services)]

    def address(self, node: str) -> str:
        return self.lab.options.node_addresses(NODES.index(node) + 1)[0]

    @property
    def cable(self) -> tuple[str, str]:
        return f"241.0.0.{self.number}", f"fd00:241::{self.number}"

    @property
    def service(self) -> tuple[str, str]:
        return f"10.9{self.number}.0.77", f"fd00:10:9{self.number}::77"

    @property
    def endpoint(self) -> dict[str, object]:
        meta = {"name": f"cluster{self.number}-{self.gateway}", "namespace": NAMESPACE}
        spec = {
            "cluster_id": f"cluster{self.number}",
            "hostname": self.gateway,
            "privateIPs": [self.address(self.gateway)],
            "subnets": [*self.cidrs(0), *self.cidrs(1)],
        }
        return {"apiVersion": "submariner.io/v1", "kind": "Endpoint", "metadata": meta, "spec": spec}


def network(number: int) -> Network:
    return Network(
        underlay=f"172.{number + 1}0.0.0/24",
        underlay_ipv6=f"fd00:172:{number + 1}0::/64",
        pods=f"10.1{number}.0.0/16,fd00:10:1{number}::/112",
        join=f"100.6{number + 3}.0.0/16,fd00:100:6{number + 3}::/112",
        services=f"10.9{number}.0.0/16,fd00:10:9{number}::/112",
    )


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def joined_labs() -> AsyncIterator[list[Cluster]]:
    async with contextlib.AsyncExitStack() as stack:
        both = [Cluster(n, await stack.enter_async_context(chart_lab(nodes=2, network=network(n)))) for n in (1, 2)]
        await join_underlays({"east": both[0].lab, "west": both[1].lab})
        await asyncio.gather(*(prepare(one.lab, *one.service) for one in both))
        yield both


@pytest_asyncio.fixture(loop_scope="module")
async def clusters(joined_labs: list[Cluster]) -> AsyncIterator[list[Cluster]]:
    """Each test starts without Endpoints, and with node1 as each gateway."""
    yield [Cluster(cluster.number, cluster.lab) for cluster in joined_labs]
    for cluster in joined_labs:
        await cluster.lab.kubectl("delete", "endpoints.submariner.io", "--all", "-n", NAMESPACE)


async def connect(clusters: list[Cluster], firewall: str) -> None:
    """Build the cable between the gateways, and the link from each cluster's other node to its gateway."""
    hub, spoke = ("240.0.0.1", "fd00:240::1"), ("240.0.0.2", "fd00:240::2")
    for own, remote in itertools.permutations(clusters):
        for node, other in itertools.permutations(NODES):
            active = node == own.gateway
            script = tunnel("vx-submariner", 4800, own.address(other), *(hub if active else spoke))
            if active:
                script += tunnel("vxlan-tunnel", 4500, remote.address(remote.gateway), *own.cable)
            for family, join in enumerate(await addresses_of(own.lab, f"node-{node}")):
                cidrs = remote.cidrs(family)
                script += routes(cidrs, remote.cable[family], join) if active else routes(cidrs, hub[family])
                script += exemptions(firewall, cidrs, join)
            await rebuild(own.lab, node, script)


async def publish(clusters: list[Cluster]) -> None:
    """Give each cluster the Endpoints of both gateways. Those of former gateways go afterwards."""
    endpoints = [one.endpoint for one in clusters]
    for one in clusters:
        await apply(one.lab, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}, *endpoints)
        former = [f"cluster{c.number}-{node}" for c in clusters for node in NODES if node != c.gateway]
        await one.lab.kubectl("-n", NAMESPACE, "delete", "--ignore-not-found", "endpoints.submariner.io", *former)


async def pod_on(cluster: Cluster, node: str) -> tuple[str, list[str]]:
    return await netns_of(cluster.lab, "default", f"on-{node}"), await addresses_of(cluster.lab, f"on-{node}.default")


async def host(cluster: Cluster, node: str) -> tuple[str, list[str]]:
    return await machine(cluster.lab, node), await addresses_of(cluster.lab, f"node-{node}")


async def sources_are_preserved(clusters: list[Cluster]) -> None:
    """Connect from each pod and node to each pod of the other cluster and to its Service, in both families."""
    for own, remote in itertools.permutations(clusters):
        servers = [await pod_on(remote, node) for node in NODES]
        servers.append((servers[1][0], list(remote.service)))
        clients = [await find(own, node) for find in (pod_on, host) for node in NODES]
        for (client, sources), (server, addresses), family in itertools.product(clients, servers, (0, 1)):
            await expect(client, server, addresses[family], sources[family])


async def test_without_endpoints_the_node_translates_despite_submariners_rules(clusters: list[Cluster]) -> None:
    east, west = clusters
    await connect(clusters, "iptables")
    client, (server, (address, _)) = (await pod_on(east, "node1"))[0], await host(west, "node1")
    await expect(client, server, address, east.cable[0])


@pytest.mark.packets("submariner")
async def test_source_addresses_are_preserved(clusters: list[Cluster]) -> None:
    await connect(clusters, "iptables")
    await publish(clusters)
    await sources_are_preserved(clusters)


@pytest.mark.features
@pytest.mark.parametrize("firewall", FIREWALLS)
async def test_source_addresses_are_preserved_before_and_after_a_failover(
    clusters: list[Cluster], firewall: str
) -> None:
    east, west = clusters
    for east.gateway, west.gateway in (("node1", "node1"), ("node2", "node1"), ("node2", "node2")):
        await connect(clusters, firewall)
        await publish(clusters)
        await sources_are_preserved(clusters)


async def test_other_traffic_is_still_translated(clusters: list[Cluster]) -> None:
    await connect(clusters, "iptables")
    await publish(clusters)
    east = clusters[0]
    client, _ = await pod_on(east, "node1")
    await expect(client, await machine(east.lab, "outside"), "203.0.113.10", east.address("node1"))

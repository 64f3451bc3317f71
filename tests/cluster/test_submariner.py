"""Source addresses between two dual-stack labs, over the routes, VXLAN links and NAT rules of Submariner.

Submariner does not run. The test builds its generic datapath, and writes its Endpoint objects.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import socket
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pytest
import pytest_asyncio
from cluster_harness import settle
from ovnbridge_lab import Lab, Network
from ovnbridge_lab.kubevirt.launcher import netns_of
from submariner_datapath import (
    FIREWALLS,
    PORT,
    addresses_of,
    exemptions,
    expect,
    gateway_routes,
    globalnet,
    machine,
    prepare,
    rebuild,
    routes,
    source_seen,
    tunnel,
    tunnel_addresses,
)
from tenant_lab import thing

from ovnbridge.node.linux import netns
from tests.support.labs import chart_lab, join_underlays
from tests.support.manifests import apply
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]
NAMESPACE = "submariner-operator"
VERSION = "submariner.io/v1"
NODES = ("node1", "node2")


@dataclass
class Cluster:
    """A lab, and the node that is Submariner's active gateway. `number` makes its addresses unique among the labs."""

    number: int
    lab: Lab
    gateway: str = "node1"
    has_globalnet: bool = False

    def cidrs(self, family: int) -> list[str]:
        network = self.lab.options.network
        return [both.split(",")[family] for both in (network.join, network.pods, network.services)]

    def announced(self, family: int) -> list[str]:
        if self.has_globalnet:
            return [] if family else [f"242.{self.number}.0.0/16"]
        return self.cidrs(family)

    def address(self, node: str) -> str:
        return self.lab.options.node_addresses(NODES.index(node) + 1)[0]

    @property
    def cable(self) -> tuple[str, str]:
        return tunnel_addresses(241, self.address(self.gateway))

    @property
    def service(self) -> tuple[str, str]:
        return f"10.9{self.number}.0.77", f"fd00:10:9{self.number}::77"

    def objects(self, *, is_copy: bool):
        """Yield what Submariner writes about this cluster, here or in the other one."""
        name = f"cluster{self.number}"
        labels = {"submariner-io/clusterID": name} if is_copy else {}
        host = self.address(self.gateway)
        cidrs = [*self.announced(0), *self.announced(1)]
        endpoint = {"cluster_id": name, "hostname": self.gateway, "private_ip": host, "subnets": cidrs}
        cable = f"{name}-submariner-cable-{name}-{host.replace('.', '-')}"
        yield thing(VERSION, "Endpoint", f"{NAMESPACE}/{cable}", None, labels, spec=endpoint)
        spec = {"cluster_id": name, "global_cidr" if self.has_globalnet else "cluster_cidr": cidrs}
        yield thing(VERSION, "Cluster", f"{NAMESPACE}/{name}", None, labels, spec=spec)
        if not is_copy:
            yield thing(VERSION, "Gateway", f"{NAMESPACE}/{self.gateway}", status={"localEndpoint": endpoint})


def network(number: int) -> Network:
    return Network(
        underlay=f"172.{number + 1}0.0.0/24",
        underlay_ipv6=f"fd00:172:{number + 1}0::/64",
        pods=f"10.1{number}.0.0/16,fd00:10:1{number}::/112",
        join=f"100.6{number * 4}.0.0/16,fd00:100:6{number * 4}::/112",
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
        await cluster.lab.kubectl("delete", "endpoints.submariner.io,gateways,clusters", "--all", "-n", NAMESPACE)


async def connect(clusters: list[Cluster], firewall: str) -> None:
    """Build the cable between the gateways, and the link from each cluster's other node to its gateway."""
    for own, remote in itertools.permutations(clusters):
        for node, other in itertools.permutations(NODES):
            active = node == own.gateway
            script = tunnel("vx-submariner", own.address(node), [own.address(other)], on_gateway=active)
            if active:
                script += tunnel("vxlan-tunnel", own.address(node), [remote.address(remote.gateway)], on_gateway=True)
            joins = await addresses_of(own.lab, f"node-{node}")
            for family, join in enumerate(joins):
                if cidrs := remote.announced(family):
                    hub = tunnel_addresses(240, own.address(own.gateway))[family]
                    script += gateway_routes(cidrs, remote.cable[family], join) if active else routes(cidrs, hub)
                    script += exemptions(firewall, own.cidrs(family)[:2], cidrs, join)
            if active and own.has_globalnet:
                script += globalnet(own.cidrs(0), f"242.{own.number}", f"242.{remote.number}", joins[0])
            await rebuild(own.lab, node, script)


async def publish(clusters: list[Cluster]) -> None:
    """Give each cluster the objects of both. A failover deletes the former Endpoint first."""
    for own, remote in itertools.permutations(clusters):
        await own.lab.kubectl("-n", NAMESPACE, "delete", "endpoints.submariner.io", "--all")
        await apply(
            own.lab, thing("v1", "Namespace", NAMESPACE), *own.objects(is_copy=False), *remote.objects(is_copy=True)
        )


async def passes_health_check(cluster: Cluster, address: str) -> None:
    await cluster.lab.node_exec(cluster.gateway, "ping", "-c1", "-w30", address, timeout=60)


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
        await passes_health_check(own, (await host(remote, remote.gateway))[1][0])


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


@pytest.mark.features
async def test_a_tenant_on_the_gateway_has_egress_and_reaches_no_other_cluster(clusters: list[Cluster]) -> None:
    east, west = clusters
    await connect(clusters, "iptables")
    await publish(clusters)
    client, (source, _) = await pod_on(east, "node1")
    server, (address, _) = await pod_on(west, "node1")
    await expect(client, server, address, source)
    of_tenant = await netns_of(east.lab, "shop", "app")
    await expect(of_tenant, await machine(east.lab, "outside"), "203.0.113.10", east.address("node1"))
    assert await source_seen(of_tenant, server, address) == ""


@pytest.mark.features
async def test_a_udp_flow_from_before_the_endpoint_gets_its_own_source(clusters: list[Cluster]) -> None:
    east, west = clusters
    await connect(clusters, "iptables")
    await settle(east.lab)
    client, (source, _) = await pod_on(east, "node1")
    server, (address, _) = await host(west, "node1")
    with netns.entered(client):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with netns.entered(server):
        receiver = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    def arrives_from(wanted):
        sender.sendto(b"", (address, PORT))
        with contextlib.suppress(BlockingIOError):
            return receiver.recvfrom(1)[1][0] == wanted

    with sender, receiver:
        receiver.bind(("", PORT))
        await until(lambda: arrives_from(east.cable[0]), "the masqueraded flow", 40)
        await publish(clusters)
        await until(lambda: arrives_from(source), "the pod's own address", 60)


@pytest.mark.features
async def test_globalnet_serves_the_address_that_it_has_allocated(clusters: list[Cluster]) -> None:
    east, west = clusters
    east.has_globalnet = west.has_globalnet = True
    await connect(clusters, "iptables")
    await publish(clusters)
    exported = "242.2.255.253"
    await apply(west.lab, thing(VERSION, "GlobalIngressIP", "default/web", status={"allocatedIP": exported}))
    await settle(west.lab)
    spec = {"selector": {"on": "node2"}, "ports": [{"port": PORT}], "externalIPs": [exported]}
    await apply(west.lab, thing("v1", "Service", "default/submariner-web", spec=spec))
    await passes_health_check(east, "242.2.255.254")
    server, _ = await pod_on(west, "node2")
    for find, node in itertools.product((pod_on, host), NODES):
        await expect((await find(east, node))[0], server, exported, "242.1.0.1")

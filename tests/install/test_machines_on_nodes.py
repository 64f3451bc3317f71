"""A machine migrates under the clients of its Services, with the chart and Kubernetes' EndpointSlice controller."""

import re

import pytest
from install_harness import IMAGE
from installed_cluster import installed_cluster
from ovnbridge_lab.kubevirt import objects, paths, service_clients
from ovnbridge_lab.kubevirt.held import Connections, Result, Use
from ovnbridge_lab.kubevirt.launcher import host_netns

from ovnbridge.model.resource import SERVICE
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

NODES = {"node1": "172.30.0.101", "node2": "172.30.0.102"}


async def test_every_address_answers_and_the_agents_copy_the_connections():
    async with installed_cluster("machines", with_multus=False) as cluster:
        await objects.install(cluster.lab)
        await service_clients.prepare(cluster.lab)
        for space in service_clients.NAMESPACES.values():
            clients = await service_clients.migrate_under_clients(cluster.lab, space, 2)
            assert clients[service_clients.CLUSTER_IP].refused == 0
        assert (await cluster.output("kubectl get nodes -o yaml")).count("ovnbridge.io/handover-server") == 2
        assert "ConnectionsNotCopied" not in await cluster.output("kubectl get events -A")


async def test_open_connections_survive_a_cleanup_of_kube_proxy_and_a_migration():
    async def kube_proxy_has(node, *, is_served):
        async def has_followed():
            rules = await lab.node_exec(node, "nft", "list", "table", "ip", "kube-proxy")
            return bool(re.search(r"goto service-\w+-other/node1/", rules.stdout)) == is_served

        await until(has_followed, "kube-proxy's rules", 60)

    async def flow_after_cleanup():
        spec = (await (await lab.client()).get(SERVICE, space, "cluster"))["spec"]
        node = machine.other_node
        (port,) = (port["nodePort"] for port in spec["ports"] if port["protocol"] == "UDP")
        async with Connections() as connections:
            connections.listen(machine.guest.netns)
            flow = await connections.open(await host_netns(lab, "outside"), (NODES[node], port), Use.DATAGRAMS)
            await lab.kubectl("-n", "other", "expose", "pod", "node1", "--port=53", "--protocol=UDP")
            await kube_proxy_has(node, is_served=True)
            await lab.kubectl("-n", "other", "delete", "service", "node1")
            await kube_proxy_has(node, is_served=False)  # So the first cleanup of conntrack is over.
            return await flow.result()

    space = paths.NAMESPACES["tenant network"]
    async with installed_cluster("paths", with_multus=False) as cluster:
        lab = cluster.lab
        await objects.install(lab)
        await paths.prepare(lab)
        await lab.kubectl("-n", "other", "label", "pod", "node1", "app=unrelated")
        async with paths.machine_in(lab, space) as machine:
            assert await flow_after_cleanup() is Result.SURVIVED
            for tally in (await paths.migrate_with_connections(lab, machine, 1)).values():
                ended = tally.not_survived
                assert all(tally.uses_source and one.endswith(Result.RESET.value) for one in ended), ended

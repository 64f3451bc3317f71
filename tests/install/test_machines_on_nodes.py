"""A machine migrates under the clients of its Services, with the chart and Kubernetes' EndpointSlice controller."""

import asyncio

import pytest
from install_harness import IMAGE
from installed_cluster import installed_cluster
from ovnbridge_lab.kubevirt import objects, paths, service_clients
from ovnbridge_lab.kubevirt.held import PORT, Connections, Result, Use
from ovnbridge_lab.kubevirt.launcher import host_netns

from ovnbridge.model.resource import SERVICE
from ovnbridge.model.service import ANNOUNCED_BY
from tests.support.remedies import Remedy
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

KUBE_PROXY_SECONDS = 5
"""It writes its rules and cleans conntrack at most once a second."""


async def test_every_address_answers_and_the_agents_copy_the_connections():
    async with installed_cluster("machines", with_multus=False) as cluster:
        await objects.install(cluster.lab)
        await service_clients.prepare(cluster.lab)
        for space in service_clients.NAMESPACES.values():
            clients = await service_clients.migrate_under_clients(cluster.lab, space, 2)
            assert clients[service_clients.CLUSTER_IP].refused == 0
        assert (await cluster.output("kubectl get nodes -o yaml")).count("ovnbridge.io/handover-server") == 2
        assert "ConnectionsNotCopied" not in await cluster.output("kubectl get events -A")


async def test_open_connections_survive_and_kube_proxy_ends_only_a_tenants_udp_flow_between_nodes():
    async def is_announced_by_its_node():
        service = await (await lab.client()).get(SERVICE, space, "cluster")
        return service["metadata"]["annotations"].get(ANNOUNCED_BY) == machine.launcher.node

    async def loses_its_flow():
        service = await (await lab.client()).get(SERVICE, space, "cluster")
        async with Connections() as connections:
            connections.listen(machine.guest.netns)
            address = (service["status"]["loadBalancer"]["ingress"][0]["ip"], PORT)
            flow = await connections.open(await host_netns(lab, "outside"), address, Use.DATAGRAMS)
            await lab.kubectl("-n", "other", "expose", "pod", "node1", "--port=53", "--protocol=UDP")
            await asyncio.sleep(KUBE_PROXY_SECONDS)
            await lab.kubectl("-n", "other", "delete", "service", "node1")
            return await flow.result() is Result.HUNG

    space = paths.NAMESPACES["tenant network"]
    async with installed_cluster("paths", with_multus=False) as cluster:
        lab = cluster.lab
        await objects.install(lab)
        await paths.prepare(lab)
        await lab.kubectl("-n", "other", "label", "pod", "node1", "app=unrelated")
        async with paths.machine_in(lab, space) as machine:
            for tally in (await paths.migrate_with_connections(lab, machine, 2)).values():
                ended = [one for one in tally.not_survived if "UDP" not in one]
                assert all(tally.uses_source and one.endswith(Result.RESET.value) for one in ended), ended
            if await is_announced_by_its_node():
                await machine.migrate(machine.other_node)
            async with Remedy("use externalTrafficPolicy: Local", when="UDP flow").ends_in_lab(loses_its_flow):
                local = '{"spec": {"externalTrafficPolicy": "Local"}}'
                await lab.kubectl("-n", space, "patch", "service", "cluster", "-p", local)
                await until(is_announced_by_its_node, "the address is on the machine's node", 60)

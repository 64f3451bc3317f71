"""A machine migrates under the clients of its Services, with the chart and Kubernetes' EndpointSlice controller."""

import pytest
from install_harness import IMAGE
from installed_cluster import installed_cluster
from ovnbridge_lab.kubevirt import objects, service_clients

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1500),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]


async def test_every_address_answers_and_the_agents_copy_the_connections():
    async with installed_cluster("machines", with_multus=False) as cluster:
        await objects.install(cluster.lab)
        await service_clients.prepare(cluster.lab)
        for space in service_clients.NAMESPACES.values():
            clients = await service_clients.migrate_under_clients(cluster.lab, space, 2)
            assert clients[service_clients.CLUSTER_IP].refused == 0
        assert (await cluster.output("kubectl get nodes -o yaml")).count("ovnbridge.io/handover-server") == 2
        assert "ConnectionsNotCopied" not in await cluster.output("kubectl get events -A")

"""An application in a VPC with cluster access, on real nodes with the installed chart, CoreDNS and kube-proxy."""

from __future__ import annotations

import pytest
import pytest_asyncio
from agnhost import agnhost, denying_webhook, service
from install_harness import IMAGE, get
from installed_cluster import installed_cluster
from multus import BINARIES

from tests.support.manifests import apply, custom_resource
from tests.support.traffic import namespace

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with installed_cluster("access") as cluster:
        await apply(
            cluster.lab,
            namespace("shop"),
            custom_resource("Vpc", "shop", {"ovnbridge.io/cluster-access": "true"}, namespaces=["shop"]),
            custom_resource("Subnet", "shop-net", vpc="shop", cidrBlock="10.45.0.0/24", namespaces=["shop"]),
        )
        await cluster.output("kubectl wait --for=condition=ClusterAccess vpc shop")
        await cluster.output("kubectl wait -n shop --for=create serviceaccount default")
        web = agnhost(
            *("shop/web", "node2", "netexec", "--http-port=8080"),
            ports=[{"containerPort": 8080, "hostPort": 8045}],
            startupProbe={"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 60},
            readinessProbe={"httpGet": {"port": 8080}, "periodSeconds": 2},
        )
        grpc = agnhost("shop/grpc", "node1", "grpc-health-checking", readinessProbe={"grpc": {"port": 5000}})
        await apply(cluster.lab, web, grpc, service("shop/web", 80, 8080))
        await cluster.output("kubectl wait -n shop --for=condition=Ready pod --all --timeout=180s")
        yield cluster


async def test_a_pod_resolves_names_and_calls_the_api_server(cluster):
    account = "/var/run/secrets/kubernetes.io/serviceaccount"
    api = f'curl -sf -m5 --cacert {account}/ca.crt -H "Authorization: Bearer $(cat {account}/token)"'
    inside = "kubectl exec -n shop grpc --"
    assert "APIVersions" in await cluster.answer(f"{inside} sh -c '{api} https://kubernetes.default.svc/api'")
    assert await cluster.answer(f"{inside} curl -sf -m5 web/hostname") == "web"


async def test_a_host_port_keeps_the_clients_address(cluster):
    client = await cluster.answer("ovnbridge lab outside -- curl -sf -m5 172.30.0.102:8045/clientip")
    assert client.startswith("203.0.113.10:")


async def test_the_api_server_calls_a_webhook_in_the_vpc(cluster):
    await apply(cluster.lab, *denying_webhook("shop", "node2"))
    await cluster.answer("kubectl label --dry-run=server namespace shop judged=shop 2>&1 | grep 'denies all requests'")


async def test_the_access_returns_after_a_restart_of_open_vswitch(cluster):
    await cluster.output("kubectl delete pod -n kube-system -l app=ovs")
    await cluster.output("kubectl rollout status -n kube-system daemonset ovs-ovn --timeout=180s")
    cluster_ip = (await get(cluster.lab, "service", "-n", "shop", "web"))["spec"]["clusterIP"]
    assert await cluster.answer(f"ovnbridge lab node node1 -- curl -sf -m5 {cluster_ip}/hostname") == "web"
    assert await cluster.answer("kubectl exec -n shop grpc -- curl -sf -m5 web/hostname") == "web"

"""An application in a VPC with cluster access, on real nodes with the installed chart, CoreDNS and kube-proxy."""

from __future__ import annotations

import base64

import pytest
import pytest_asyncio
from install_harness import IMAGE, get
from installed_cluster import installed_cluster
from multus import BINARIES

from tests.support.manifests import apply, custom_resource, pod
from tests.support.tls import key_pair
from tests.support.traffic import namespace
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]

AGNHOST = "registry.k8s.io/e2e-test-images/agnhost:2.63.0"
PATIENCE = 120


def agnhost(name, node, *arguments, **container):
    container |= {"image": AGNHOST, "args": list(arguments)}
    return pod(name, node, namespace="shop", labels={"app": name}, container=container, terminationGracePeriodSeconds=1)


def service(name, port, target):
    spec = {"selector": {"app": name}, "ports": [{"port": port, "targetPort": target}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "shop"}, "spec": spec}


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
            *("web", "node2", "netexec", "--http-port=8080"),
            ports=[{"containerPort": 8080, "hostPort": 8045}],
            startupProbe={"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 60},
            readinessProbe={"httpGet": {"port": 8080}, "periodSeconds": 2},
        )
        grpc = agnhost("grpc", "node1", "grpc-health-checking", readinessProbe={"grpc": {"port": 5000}})
        await apply(cluster.lab, web, grpc, service("web", 80, 8080))
        await cluster.output("kubectl wait -n shop --for=condition=Ready pod --all --timeout=180s")
        yield cluster


async def answer(cluster, command):
    async def succeeds():
        status, output = await cluster.shell.run(command)
        return status == 0 and output

    return await until(succeeds, command, PATIENCE)


async def test_a_pod_resolves_names_and_calls_the_api_server(cluster):
    account = "/var/run/secrets/kubernetes.io/serviceaccount"
    api = f'curl -sf -m5 --cacert {account}/ca.crt -H "Authorization: Bearer $(cat {account}/token)"'
    inside = "kubectl exec -n shop grpc --"
    assert "APIVersions" in await answer(cluster, f"{inside} sh -c '{api} https://kubernetes.default.svc/api'")
    assert await answer(cluster, f"{inside} curl -sf -m5 web/hostname") == "web"


async def test_a_host_port_keeps_the_clients_address(cluster):
    client = await answer(cluster, "ovnbridge lab outside -- curl -sf -m5 172.30.0.102:8045/clientip")
    assert client.startswith("203.0.113.10:")


async def test_the_api_server_calls_a_webhook_in_the_vpc(cluster):
    """agnhost's webhook denies every request at this path, with a message of its own."""
    pair = key_pair("validator.shop.svc")
    certificate, key = (base64.b64encode(part).decode() for part in (pair.certificate, pair.key))
    metadata = {"name": "validator", "namespace": "shop"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"crt": certificate, "key": key}}
    validator = agnhost(
        *(
            "validator",
            "node2",
            "webhook",
            "--port=8443",
            "--tls-cert-file=/tls/crt",
            "--tls-private-key-file=/tls/key",
        ),
        volumeMounts=[{"name": "tls", "mountPath": "/tls"}],
        readinessProbe={"httpGet": {"port": 8443, "scheme": "HTTPS", "path": "/readyz"}, "periodSeconds": 2},
    )
    validator["spec"]["volumes"] = [{"name": "tls", "secret": {"secretName": "validator"}}]
    hook = {
        "name": "validator.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"caBundle": certificate, "service": {**metadata, "path": "/always-deny"}},
        "objectSelector": {"matchLabels": {"judged": "yes"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["namespaces"]}],
    }
    configuration = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    await apply(cluster.lab, secret, validator, service("validator", 443, 8443))
    await cluster.output("kubectl wait -n shop --for=condition=Ready pod validator --timeout=180s")
    await apply(cluster.lab, configuration | {"metadata": {"name": "validator"}, "webhooks": [hook]})
    await answer(cluster, "kubectl label --dry-run=server namespace shop judged=yes 2>&1 | grep 'denies all requests'")


async def test_the_access_returns_after_a_restart_of_open_vswitch(cluster):
    await cluster.output("kubectl delete pod -n kube-system -l app=ovs")
    await cluster.output("kubectl rollout status -n kube-system daemonset ovs-ovn --timeout=180s")
    cluster_ip = (await get(cluster.lab, "service", "-n", "shop", "web"))["spec"]["clusterIP"]
    assert await answer(cluster, f"ovnbridge lab node node1 -- curl -sf -m5 {cluster_ip}/hostname") == "web"
    assert await answer(cluster, "kubectl exec -n shop grpc -- curl -sf -m5 web/hostname") == "web"

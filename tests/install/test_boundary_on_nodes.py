"""A user with the role `edit` tries to leave its tenant network: on real nodes, with the chart and kube-proxy."""

from __future__ import annotations

import json

import pytest
from install_harness import IMAGE
from installed_cluster import installed_cluster

from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from tests.support.manifests import ovn, pod
from tests.support.scenarios.tenant_networks import APPS, network
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

OUTSIDE = "203.0.113.10"
NODE1 = "172.30.0.101"


def web(name, **more):
    container = {"image": "registry.k8s.io/e2e-test-images/busybox:1.37.0-1", "command": ["sleep", "3600"], **more}
    return pod(name, "node2", namespace="store", container=container, terminationGracePeriodSeconds=1)


async def test_a_user_with_edit_takes_no_address_and_reaches_no_node():
    async with installed_cluster("boundary", with_multus=False) as cluster:

        async def write(manifest):
            return (await cluster.shell.run(f"echo '{json.dumps(manifest)}' | kubectl --as=tenant apply -f - 2>&1"))[1]

        async def prints(command, words):
            return words in (await cluster.shell.run(command))[1]

        for command in (
            "label node node1 node2 ovn.kubernetes.io/external-gw=true",
            "apply -f examples/network-class.yaml",
            "label namespace store pod-security.kubernetes.io/enforce-",
            "create rolebinding tenant -n store --clusterrole=edit --user=tenant",
            "wait --for=condition=Ready networkclass standard",
            "wait -n store --for=create serviceaccount default",
        ):
            await cluster.output(f"kubectl {command}")
        assert "created" in await write(network("store/main", APPS | {"cidr": "192.168.77.0/24"}, egress="Dedicated"))
        assert "created" in await write(web("web"))
        assert "created" in await write(
            web("thief", ports=[{"containerPort": 8080, "hostPort": 80, "hostIP": OUTSIDE}])
        )
        await cluster.output("kubectl wait -n store --for=condition=Ready tenantnetwork/main pod/web --timeout=180s")

        await until(lambda: prints("kubectl get events -n store", "not an address of the node"), "the rejection", 120)
        on_node = "ovnbridge lab node node2 --"
        assert await prints(f"{on_node} curl -s -m5 {OUTSIDE}", "172.30.0.102")
        own_pool = ovn(service_external_ip_from_subnet=subnet_name("store/main", "apps"))
        metadata = {"name": "thief", "namespace": "store", "annotations": own_pool}
        spec = {"type": "LoadBalancer", "loadBalancerIP": "192.168.77.50", "ports": [{"port": 80}]}
        assert "only in its VPC" in await write(
            {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        )

        in_pod = "kubectl exec -n store web --"
        await until(lambda: prints(f"{in_pod} timeout 5 wget -qO- {OUTSIDE}", "172.31.0."), "egress with SNAT", 120)

        async def connects(place, port):
            if place == in_pod:
                return await prints(f"{in_pod} nc -w 5 {NODE1} {port} -e true && echo connected", "connected")
            return await prints(
                f"{place} timeout 5 bash -c ': </dev/tcp/{NODE1}/{port}' && echo connected", "connected"
            )

        outside = "ovnbridge lab outside --"
        for port, admitted in ((10250, [on_node, outside]), (6641, [on_node])):
            assert [place for place in (on_node, outside, in_pod) if await connects(place, port)] == admitted
        await cluster.output(f"kubectl annotate vpc {vpc_name('store/main')} ovnbridge.io/open-cidrs={NODE1}")
        await until(lambda: connects(in_pod, 10250), "the granted node", 60)
        assert not await connects(in_pod, 6641)

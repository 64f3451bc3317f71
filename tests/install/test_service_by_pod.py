"""A Service whose address is that of a pod on a second network (`--enable-lb-svc`), on real nodes with Multus."""

from __future__ import annotations

import json

import pytest
from install_harness import IMAGE
from multus import BINARIES, SOCKET, install_multus
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge import __version__
from tests.support.attachments import ATTACHMENTS
from tests.support.labs import chart_lab

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]
MACVLAN = {
    "cniVersion": "0.3.1",
    "type": "macvlan",
    "master": "eth1",
    "ipam": {"type": "kube-ovn", "server_socket": SOCKET, "provider": "macvlan.default"},
}
OBJECTS = [
    {
        "apiVersion": "k8s.cni.cncf.io/v1",
        "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": "macvlan", "namespace": "default"},
        "spec": {"config": json.dumps(MACVLAN)},
    },
    {
        "apiVersion": "kubeovn.io/v1",
        "kind": "Subnet",
        "metadata": {"name": "outer"},
        "spec": {"provider": "macvlan.default", "cidrBlock": "172.31.0.0/24", "gateway": "172.31.0.1"},
    },
    {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {
            "nodeName": "node2",
            "containers": [{"name": "c", "image": "nginx", "ports": [{"containerPort": 80}]}],
        },
    },
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": "web",
            "annotations": {"ovn.kubernetes.io/attachmentprovider": "macvlan.default"},
        },
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerIP": "172.31.0.50",
            "selector": {"app": "web"},
            "ports": [{"port": 8080, "targetPort": 80}],
        },
    },
]


async def test_the_pod_forwards_what_arrives_at_its_second_network() -> None:
    """The host outside reaches the address through its router, and is answered by the Service's pod."""
    flags = ("--enable-lb-svc=true", f"--image=localhost/ovnbridge/ovnbridge:{__version__}")
    async with chart_lab("lb-svc", nodes=2, kubernetes="real", nodes_run="containers", controller_args=flags) as lab:
        await lab.load_images(IMAGE)
        for node in lab.node_names:
            await install_multus(lab, node)
        await lab.apply(json.dumps(ATTACHMENTS))
        await wait_for_crds(lab.kubectl)
        await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": OBJECTS}))
        address = "jsonpath={.status.loadBalancer.ingress[0].ip}=172.31.0.50"
        await lab.kubectl("wait", f"--for={address}", "service", "web", "--timeout=120s", timeout=130)
        await lab.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=120s", timeout=130)
        asked = ("curl", "-sS", "--retry", "20", "--retry-all-errors", "-m5", "http://172.31.0.50:8080")
        answer = await lab.outside_exec(*asked, timeout=120)
        assert "web" in answer.stdout

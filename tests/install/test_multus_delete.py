"""A pod is deleted under Multus with `clusterNetwork`, which sends DEL without `server_socket` (kube-ovn#5448)."""

from __future__ import annotations

import json

import pytest
from multus import BINARIES, install_multus

from tests.support.attachments import ATTACHMENTS
from tests.support.labs import chart_lab

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web"},
    "spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "nginx"}]},
}


async def test_the_pod_and_its_port_go() -> None:
    async with chart_lab("multus-del", nodes=1, kubernetes="real", nodes_run="containers") as lab:
        await lab.apply(json.dumps(ATTACHMENTS))
        await install_multus(lab, "node1")
        await lab.apply(json.dumps(POD))
        await lab.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=120s", timeout=130)
        assert "AddedInterface" in await lab.kubectl("get", "events"), "Multus connected the pod"
        await lab.kubectl("delete", "pod", "web", "--timeout=60s", timeout=70)
        ports = await lab.node_exec("node1", "ovs-vsctl", "--columns=external_ids", "list", "Interface")
        assert "web.default" not in ports.stdout

"""The console and flow records as the chart installs them: its accounts, its TLS, and its page in the image."""

from __future__ import annotations

import json
import subprocess

import pytest
from install_harness import IMAGE, KUBE_VERSION, ROOT, datapath_values

from tests.support.labs import chart_lab
from tests.support.waiting import until

CHART = ROOT / "charts" / "ovnbridge"
pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
ADMINISTRATOR = """
{apiVersion: v1, kind: ServiceAccount, metadata: {name: administrator, namespace: default}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: console-administrator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ovnbridge-console}
subjects: [{kind: ServiceAccount, name: administrator, namespace: default}]
"""


async def test_the_installed_console_shows_health_flows_and_traces():
    async with chart_lab(nodes=2, kubernetes="real", nodes_run="containers", ovn="none", kube_proxy="nftables") as lab:
        await lab.load_images(IMAGE)
        helm = [ROOT / "tools" / "helm", "template", KUBE_VERSION, "ovnbridge", CHART, "-n", "kube-system"]
        values = datapath_values()
        values += ["--set=ovnbridge.console=true,ovnbridge.flowRecords=all,ovnbridge.pinger=false"]
        values += ["--set=ovnbridge.flowExport.stdout=true"]
        manifest = subprocess.run([*helm, *values], capture_output=True, text=True, check=True).stdout
        await lab.kubectl("apply", "--server-side", "-f", "-", input=manifest)
        await lab.kubectl("wait", "--for=condition=Ready", "node", "--all", "--timeout=400s", timeout=410)
        for objects in (ROOT / "examples" / "first-light.yaml", ADMINISTRATOR):
            await lab.apply(objects)
        for namespace in ("first-light", "kube-system"):
            wait = ("wait", "--for=condition=Available", "deployment", "--all", "--timeout=300s")
            await lab.kubectl("-n", namespace, *wait, timeout=310)
        token = (await lab.kubectl("create", "token", "administrator")).strip()
        service = await lab.kubectl(
            "-n", "kube-system", "get", "svc", "ovnbridge-console", "-ojsonpath={.spec.clusterIP}"
        )

        async def get(path, *options):
            curl = ("curl", "-sk", "--fail-with-body", "-H", f"Authorization: Bearer {token}", *options)
            return (await lab.node_exec("node1", *curl, f"https://{service}/{path}", timeout=120)).stdout

        async def pod(app):
            return json.loads(await lab.kubectl("-n", "first-light", "get", "pod", "-l", f"app={app}", "-ojson"))[
                "items"
            ][0]

        assert "Built from web/" in await get("console.js")
        overview = json.loads(await get("api/overview"))
        assert overview["limits"] == []  # it reads both of OVN's databases
        assert overview["status"]["parts"]["controller"]["good"] == 1
        # With other flags than the controller's, the console would want other rows.
        assert [one for one in overview["findings"] if one["check"] == "drift"] == []

        client, web = await pod("client"), await pod("web")

        async def recorded():
            await lab.exec(client["metadata"]["name"], "ping", "-c1", web["status"]["podIP"], namespace="first-light")
            table = json.loads(await get("api/flows?pod=client"))
            return [row for row in table["rows"] if row["flow"]["destination"]["pod"] == web["metadata"]["name"]]

        await until(recorded, "the flow of a ping", timeout=90)

        async def exported():
            """Only the controller can explain a flow, so the agent has found it and may ask it."""
            logs = await lab.kubectl("-n", "kube-system", "logs", "-l", "app=kube-ovn-cni", "--tail=-1")
            flows = (json.loads(line) for line in logs.splitlines() if line.startswith('{"time"'))
            return any(flow["protocol"] == "icmp" and flow["explanation"] == "No policy applies." for flow in flows)

        await until(exported, "the flow in an agent's output", timeout=90)
        question = {"source": "first-light/client", "target": web["status"]["podIP"], "port": "icmp"}
        trace = json.loads(await get("api/trace", "--data", json.dumps(question)))
        assert trace["verdict"] == "delivered"
        assert trace["command"].startswith("kubectl ko trace ")

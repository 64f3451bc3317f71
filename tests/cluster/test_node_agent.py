"""What the node agent does for pods beyond connecting them, with packets, and what it tells an operator."""

from __future__ import annotations

import json
import sys
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from tests.support.manifests import apply
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with Lab(nodes=2, cni_args=("--enable-tproxy", "--secure-serving")) as lab:
        yield lab


def made(kind: str, name: str, **spec: Any) -> Json:
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


async def test_probes_into_a_custom_vpc(lab: Lab) -> None:
    """A kubelet cannot reach such a pod; an open port and an answer pass, a closed port fails."""
    serve = ["python3", "-c", "import http.server as h; h.test(h.SimpleHTTPRequestHandler, port=8080)"]
    probes = {
        "http": {"httpGet": {"path": "/", "port": "web"}},
        "open": {"tcpSocket": {"port": 8080}},
        "closed": {"tcpSocket": {"port": 8081}},
        "missing": {"httpGet": {"path": "/no-such-file", "port": 8080}},
    }
    await apply(
        lab,
        made("Vpc", "tenant"),
        made("Subnet", "inner", vpc="tenant", cidrBlock="10.90.0.0/24,fd00:90::/120", gateway="10.90.0.1,fd00:90::1"),
        *(
            {
                "apiVersion": "v1",
                "kind": "Pod",
                "metadata": {"name": name, "annotations": {"ovn.kubernetes.io/logical_switch": "inner"}},
                "spec": {
                    "nodeName": "node1",
                    "containers": [
                        {
                            "name": "c",
                            "image": "x",
                            "command": serve,
                            "ports": [{"name": "web", "containerPort": 8080}],
                            "readinessProbe": {**probe, "periodSeconds": 1},
                        }
                    ],
                },
            }
            for name, probe in probes.items()
        ),
    )

    async def ready() -> dict[str, bool]:
        pods = json.loads(await lab.kubectl("get", "pods", "-o", "json"))["items"]
        return {
            pod["metadata"]["name"]: any(s["ready"] for s in pod["status"].get("containerStatuses", ())) for pod in pods
        }

    async def answered() -> bool:
        found = await ready()
        return found["http"] and found["open"]

    await until(answered, what="probes that pass")

    async def refused() -> bool:
        events = json.loads(await lab.kubectl("get", "events", "-o", "json"))["items"]
        return {"closed", "missing"} <= {e["involvedObject"]["name"] for e in events if e["reason"] == "Unhealthy"}

    await until(refused, what="probes that fail")
    assert await ready() == {"http": True, "open": True, "closed": False, "missing": False}


async def on_node1(lab: Lab, *arguments: str) -> str:
    """What a command of ovnbridge prints there."""
    there = (sys.executable, "-m", "ovnbridge_lab", "node", "--name", lab.name, "node1", "--")
    done = await complete((*there, sys.executable, "-m", "ovnbridge", *arguments), timeout=60)
    return done.stdout + done.stderr


async def test_what_is_lost_while_the_agent_is_away_is_told_and_comes_back(lab: Lab) -> None:
    """The agent speaks TLS, is bound to its node's address as in the chart, and has flags that add rules."""
    meta = {"name": "slow", "annotations": {"ovn.kubernetes.io/egress_rate": "10"}}
    spec = {"nodeName": "node1", "containers": [{"name": "c", "image": "x"}]}
    await apply(lab, {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
    await lab.kubectl("wait", "--for=condition=Ready", "pod/slow")
    assert "0 errors" in await on_node1(lab, "doctor", "--node", "node1")
    assert "Link ovn0: as wanted; wanted by node-port" in await on_node1(lab, "node")

    await lab.component("cni-node1").stop()
    await lab.exec("slow", "tc", "qdisc", "del", "dev", "eth0", "root")
    await lab.node_exec("node1", "ip", "link", "set", "ovn0", "txqueuelen", "5")
    said = await on_node1(lab, "doctor", "--node", "node1")
    assert "would write ~ Qdisc" in said
    assert "would write ~ Link ovn0" in said
    await lab.component("cni-node1").start()

    async def back() -> bool:
        link = await lab.node_exec("node1", "ip", "link", "show", "ovn0")
        return "qlen 1000" in link.stdout and "rate 10Mbit" in (await lab.exec("slow", "tc", "qdisc")).stdout

    await until(back, what="the limit and the link as they were")

"""What the node agent does for pods beyond connecting them, with packets, and what it reports to an operator."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import grant, on_node
from ovnbridge_lab import Lab

from tests.support import manifests
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2, cni_args=("--enable-tproxy", "--secure-serving")) as lab:
        yield lab


async def test_probes_into_a_custom_vpc(lab: Lab) -> None:
    """A kubelet cannot reach such a pod; an open port and an answer pass, a closed port fails."""
    serve = ["python3", "-c", "import http.server as h; h.test(h.SimpleHTTPRequestHandler, port=8080)"]
    probes = {
        "http": {"httpGet": {"path": "/", "port": "web"}},
        "open": {"tcpSocket": {"port": 8080}},
        "closed": {"tcpSocket": {"port": 8081}},
        "missing": {"httpGet": {"path": "/no-such-file", "port": 8080}},
    }
    await grant(lab, subnets="inner")
    await apply(
        lab,
        custom_resource("Vpc", "tenant"),
        custom_resource(
            "Subnet", "inner", vpc="tenant", cidrBlock="10.90.0.0/24,fd00:90::/120", gateway="10.90.0.1,fd00:90::1"
        ),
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
        pods = json.loads(await lab.kubectl("get", "pods", *probes, "-o", "json"))["items"]
        return {
            pod["metadata"]["name"]: any(s["ready"] for s in pod["status"].get("containerStatuses", ())) for pod in pods
        }

    async def answered() -> bool:
        found = await ready()
        return found["http"] and found["open"]

    await until(answered, what="probes that pass")

    async def rejected() -> bool:
        events = json.loads(await lab.kubectl("get", "events", "-o", "json"))["items"]
        return {"closed", "missing"} <= {e["involvedObject"]["name"] for e in events if e["reason"] == "Unhealthy"}

    await until(rejected, what="probes that fail")
    assert await ready() == {"http": True, "open": True, "closed": False, "missing": False}
    await lab.kubectl("delete", "pods", *probes, "--grace-period=1")


async def slow_pod(lab: Lab) -> None:
    await apply(lab, manifests.pod("slow", "node1", manifests.ovn(egress_rate="10")))
    await lab.kubectl("wait", "--for=condition=Ready", "pod/slow")


async def test_what_is_lost_while_the_agent_is_down_is_reported_and_restored(lab: Lab) -> None:
    """The agent speaks TLS, is bound to its node's address as in the chart, and has flags that add rules."""
    await slow_pod(lab)
    assert "0 errors" in await on_node(lab, "node1", "doctor", "--node", "node1")

    await lab.component("cni-node1").stop()
    await lab.exec("slow", "tc", "qdisc", "del", "dev", "eth0", "root")
    await lab.node_exec("node1", "ip", "link", "set", "ovn0", "txqueuelen", "5")
    output = await on_node(lab, "node1", "doctor", "--node", "node1")
    assert "would update Qdisc" in output
    assert "would update Link ovn0" in output
    await lab.component("cni-node1").start()

    async def back() -> bool:
        link = await lab.node_exec("node1", "ip", "link", "show", "ovn0")
        return "qlen 1000" in link.stdout and "rate 10Mbit" in (await lab.exec("slow", "tc", "qdisc")).stdout

    await until(back, what="the limit and the link as they were")


@pytest.mark.parametrize("edit", ["del dev eth0 root", "change dev eth0 root tbf rate 1gbit burst 1m limit 1m"])
async def test_a_pod_that_lifts_its_limit_gets_it_back(lab: Lab, edit: str) -> None:
    await slow_pod(lab)

    async def limited() -> bool:
        return "rate 10Mbit" in (await lab.exec("slow", "tc", "qdisc")).stdout

    await until(limited, what="the limit at first")
    await lab.exec("slow", "tc", "qdisc", *edit.split())
    await until(limited, timeout=5, what="the limit again")


@pytest.mark.features
async def test_plan_and_explain_describe_a_node(lab: Lab) -> None:
    async def nothing_to_write() -> bool:
        return (await on_node(lab, "node1", "plan", "--node")).startswith("Node: 0 to write, ")

    await until(nothing_to_write, what="an empty plan")
    (route,) = json.loads(await on_node(lab, "node1", "explain", "route", "10.16.0.0/16", "--node", "--output=json"))
    assert route["desired"]["gateway"] == route["actual"]["gateway"] == "100.64.0.1"
    assert "Subnet ovn-default" in route["because"]
    assert "iface-id: node-node1" in await on_node(lab, "node1", "explain", "Interface", "ovn0", "--node", "node1")
    assert "masquerade" in await on_node(lab, "node1", "explain", "NftChain", "translate", "--node")
    assert "this host is node node1" in await on_node(lab, "node1", "plan", "--node", "node2")
    assert "tables: Bridge, " in await on_node(lab, "node1", "explain", "Logical_Switch", "join", "--node")

    # Only this process may change the table: the agent's accept rule is rejected, and stays in the plan.
    table = "table inet firewalld { flags owner; chain filter_FORWARD { type filter hook forward priority 10; }; }"
    prefix = await lab.remote.in_machine("node1")
    owner = await asyncio.create_subprocess_exec(*prefix, "nft", "-i", stdin=asyncio.subprocess.PIPE)
    assert owner.stdin is not None
    owner.stdin.write(f"{table}\n".encode())

    async def rejected() -> bool:
        output = await on_node(lab, "node1", "plan", "--node")
        return output.startswith(
            "update HostChain inet | firewalld | filter_FORWARD; wanted by forwarding\n  rejected: "
        )

    try:
        await until(rejected, what="a refused row in the plan")
    finally:
        owner.stdin.close()
        await owner.wait()

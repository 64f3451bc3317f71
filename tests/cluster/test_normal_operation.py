"""Normal operation without failures: there are no warnings, and the doctor finds nothing."""

from __future__ import annotations

import asyncio
import re
import sys

import pytest
from cluster_harness import ROOT, Cluster

from tests.support.labs import forked_python
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

HEALTHY = r"(?m)^0 errors, 0 warnings"
EXPECTED = ("cni plug-ins are not installed",)  # a lab has no portmap, and reports that


async def doctor(cluster: Cluster, machine: str, *arguments: str) -> str:
    """As a person runs it in a lab (docs/develop/lab.md)."""
    command = ("ovnbridge_lab", "node", "--name", cluster.lab.name, machine, "--")
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", *command, *forked_python(), "-m", "ovnbridge", "doctor", *arguments),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output, _ = await process.communicate()
    return output.decode()


def is_race_within_kubernetes(event) -> bool:
    """A controller can create Endpoints twice, and a starting API server can repair its own Service's address."""
    is_of_endpoints = event.get("source", {}).get("component") == "endpoint-controller"
    return is_of_endpoints or event["message"] == "Cluster IP [IPv4]: 10.96.0.1 is not allocated; repairing"


@pytest.mark.slow
async def test_routine_operations_cause_no_warnings(cluster: Cluster) -> None:
    """Pods come, and their namespace goes while some of them still start."""
    lab = cluster.lab
    await lab.apply(ROOT / "examples/first-light.yaml")
    await lab.wait_pods("first-light")
    assert re.search(HEALTHY, await doctor(cluster, "central", "--fix"))
    assert re.search(HEALTHY, await doctor(cluster, "node1", "--node", "node1"))
    await lab.kubectl("-n", "first-light", "scale", "deployment", "--all", "--replicas=6")
    await lab.kubectl("delete", "namespace", "first-light", "--wait=false")

    async def gone() -> bool:
        return "first-light" not in await lab.kubectl("get", "namespaces")

    await until(gone, timeout=60, what="the namespace gone")
    await cluster.quiet()
    events = (await cluster.get("events", "--all-namespaces"))["items"]
    warnings = [event for event in events if event["type"] == "Warning"]
    assert [event["message"] for event in warnings if not is_race_within_kubernetes(event)] == []
    logs = [
        path.read_text() for name in ("controller", "cni-*") for path in (lab.directory / "logs").glob(f"{name}.log")
    ]
    assert len(logs) == 1 + len(lab.node_names)
    lines = [line for log in logs for line in log.splitlines() if "[warning" in line or "[error" in line]
    assert [line for line in lines if not any(words in line for words in EXPECTED)] == []

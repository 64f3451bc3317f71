"""The contract of Cilium's chaining mode generic-veth, with a stand-in for its plug-in. Cilium does not run."""

from __future__ import annotations

import json
import sys

import pytest
from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from tests.support import cilium
from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio


async def event(lab: Lab, words: str) -> None:
    async def posted() -> bool:
        return words in await lab.kubectl("get", "events", "-o", "json")

    await until(posted, words, timeout=60)


@pytest.mark.packets("cni-chaining")
async def test_no_pod_starts_before_the_plugin_exists_and_its_filter_is_obeyed() -> None:
    async with chart_lab(nodes=1) as lab:
        directory, binaries = lab.cni_directories("node1")
        (path,) = await until(lambda: list(directory.glob("*.conflist")), timeout=60)
        configuration = json.loads(path.read_text())
        configuration["plugins"].append({"type": "cilium-cni"})
        path.write_text(json.dumps(configuration))
        await apply(lab, pod("open", "node1"), pod("no-ingress", "node1"))
        await event(lab, "failed to find plugin cilium-cni")
        assert await lab.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.phase}") == "Pending Pending"

        cilium.install(binaries)
        addresses = {one["metadata"]["name"]: one["status"]["podIP"] for one in await lab.wait_pods(timeout=120)}
        for name, status in (("open", 0), ("no-ingress", 1)):
            assert (
                await lab.node_exec("node1", "ping", "-c1", "-w4", addresses[name], check=False)
            ).returncode == status

        doctor = (sys.executable, "-m", "ovnbridge")
        command = (*doctor, "lab", "node", "--name", lab.name, "node1", "--", *doctor, "doctor", "--node", "node1")
        report = await complete((*command, "--output", "json"), timeout=120)
        findings = {one["check"]: one["message"] for one in json.loads(report.stdout)["findings"]}
        assert path.name in findings["cni-configuration"]
        if lab.options.datapath == "userspace":
            assert "userspace datapath" in findings["cilium-bypassed"]
        else:
            assert "cilium-bypassed" not in findings

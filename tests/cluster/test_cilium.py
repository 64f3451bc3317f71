"""The contract of Cilium's chaining mode generic-veth, with a stand-in for its plug-in. Cilium does not run."""

from __future__ import annotations

import json
import sys

import pytest
from ovnbridge_lab import Lab
from ovnbridge_lab.processes import complete

from tests.support.manifests import apply, pod
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]
# It finds both ends of the veth pair as Cilium does, and drops what the node sends to a pod named `closed`.
STAND_IN = f"""#!{sys.executable} -S
import json, os, subprocess, sys

def links(*command):
    return json.loads(subprocess.check_output(command))

configuration = json.load(sys.stdin)
if os.environ["CNI_COMMAND"] == "ADD":
    inside = links("nsenter", "--net=" + os.environ["CNI_NETNS"], "ip", "-j", "address", "show", "type", "veth")
    veth = next(link for link in inside if link.get("ifname"))
    assert veth["addr_info"][0]["local"] == configuration["prevResult"]["ips"][0]["address"].split("/")[0]
    (host,) = (link["ifname"] for link in links("ip", "-j", "link") if link["ifindex"] == veth["link_index"])
    subprocess.check_call(["tc", "qdisc", "add", "dev", host, "clsact"])
    if "K8S_POD_NAME=closed;" in os.environ["CNI_ARGS"]:
        subprocess.check_call(["tc", "filter", "add", "dev", host, "egress", "bpf", "da", "bytecode", "1,6 0 0 2"])
    json.dump(configuration["prevResult"], sys.stdout)
"""


async def event(lab: Lab, words: str) -> None:
    async def posted() -> bool:
        return words in await lab.kubectl("get", "events", "-o", "json")

    await until(posted, words, timeout=60)


async def test_no_pod_starts_before_the_plugin_exists_and_its_filter_is_obeyed() -> None:
    async with Lab(nodes=1) as lab:
        directory, binaries = lab.cni_directories("node1")
        (path,) = await until(lambda: list(directory.glob("*.conflist")), timeout=60)
        configuration = json.loads(path.read_text())
        configuration["plugins"].append({"type": "cilium-cni"})
        path.write_text(json.dumps(configuration))
        await apply(lab, pod("open", "node1"), pod("closed", "node1"))
        await event(lab, "failed to find plugin cilium-cni")
        assert await lab.kubectl("get", "pods", "-o", "jsonpath={.items[*].status.phase}") == "Pending Pending"

        (binaries / "cilium-cni").write_text(STAND_IN)
        (binaries / "cilium-cni").chmod(0o755)
        addresses = {one["metadata"]["name"]: one["status"]["podIP"] for one in await lab.wait_pods(timeout=120)}
        for name, status in (("open", 0), ("closed", 1)):
            assert (
                await lab.node_exec("node1", "ping", "-c1", "-w4", addresses[name], check=False)
            ).returncode == status

        doctor = (sys.executable, "-m", "ovnbridge")
        command = (*doctor, "lab", "node", "--name", lab.name, "node1", "--", *doctor, "doctor", "--node", "node1")
        report = await complete((*command, "--output", "json"), timeout=120)
        findings = {one["check"]: one["message"] for one in json.loads(report.stdout)["findings"]}
        assert path.name in findings["cni-configuration"]
        assert "userspace datapath" in findings["cilium-bypassed"]

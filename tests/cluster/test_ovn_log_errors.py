"""What OVN logs about a defect reaches the test, and a version mismatch reaches the operator."""

from __future__ import annotations

import json

import pytest
import pytest_asyncio
from ovnbridge_lab import complaints
from ovnbridge_lab.role_processes import network_flags

from tests.support.labs import chart_lab, forked_python
from tests.support.manifests import apply, pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2, tunnel="vxlan") as lab:
        await apply(lab, pod("one", "node1"), pod("two", "node2"))
        await lab.wait_pods("default")
        for node in lab.node_names:
            await lab.appctl(node, "ovn-controller", "vlog/disable-rate-limit")
        yield lab


async def run(lab, command):
    places = (f"--nb={lab.options.remotes(6641)}", f"--sb={lab.options.remotes(6642)}")
    flags = (f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}", *places, *network_flags(lab.options))
    return await lab.central_exec(*forked_python(), "-m", "ovnbridge", command, *flags, check=False, timeout=60)


@pytest.mark.packets("vxlan")
async def test_pods_reach_each_other_through_vxlan(lab):
    assert "vxlan" in (await lab.vsctl("node1", "--bare", "--columns=type", "list", "Interface")).split()
    assert (await lab.ping_matrix()).ok


async def test_a_match_that_ovn_cannot_parse_is_a_complaint(lab):
    earlier = len(lab.complaints())
    await lab.nbctl("acl-add", "ovn-default", "to-lport", "5", "ip4.src == nonsense", "drop")
    await until(
        lambda: len({line.partition(":")[0] for line in lab.complaints()[earlier:]}) == 2, "both nodes complain"
    )
    await lab.nbctl("--wait=hv", "acl-del", "ovn-default", "to-lport", "5", "ip4.src == nonsense")
    assert all("error parsing match" in line for line in complaints.unreported())


async def test_doctor_and_status_report_a_version_mismatch(lab):
    mismatch = "ovn-controller is 25.03.0 and ovn-northd is 26.03.1"

    async def annotation():
        node = json.loads(await lab.kubectl("get", "node", "node2", "-o", "json"))
        return node["metadata"]["annotations"].get("ovnbridge.io/ovn-version-mismatch")

    async def gone():
        return await annotation() is None

    await lab.vsctl("node2", "set", "Open_vSwitch", ".", f'external_ids:ovn-version-mismatch="{mismatch}"')
    assert await until(annotation, "the agent annotates its Node") == mismatch
    for command in ("doctor", "status"):
        done = await run(lab, command)
        assert done.returncode == 2, done.stderr
        assert f"error: ovn-version-mismatch: Node node2: {mismatch}" in done.stdout
    await lab.vsctl("node2", "remove", "Open_vSwitch", ".", "external_ids", "ovn-version-mismatch")
    await until(gone, "the annotation is removed")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("match", "ignored"),
    [("ip4.src == $typo", True), ("outport == @elsewhere", True), ("ip4.src == $elsewhere_ip4", False)],
)
async def test_doctor_reports_the_matches_that_ovn_ignores(lab, match, ignored):
    await lab.nbctl("pg-add", "elsewhere", "node-node1")
    await lab.nbctl("--wait=hv", "acl-add", "ovn-default", "to-lport", "5", match, "drop")
    found = (await run(lab, "doctor")).stdout
    await lab.nbctl("--wait=hv", "acl-del", "ovn-default", "to-lport", "5", match, "--", "pg-del", "elsewhere")
    assert ("match-not-resolved" in found) is ignored
    assert any("error parsing match" in line for line in complaints.unreported()) is ignored

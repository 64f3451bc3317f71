"""The commands find an installation outside kube-system."""

from __future__ import annotations

import asyncio
import json
import os
import sys

import pytest

from ovnbridge.model.resource import DAEMON_SET, LEASE, NAMESPACE, POD

ELSEWHERE = "cozy-kubeovn"
CONTAINERS = {"containers": [{"name": "main", "image": "ovnbridge"}]}


@pytest.fixture
async def ovnbridge(server, custom, tmp_path):
    """Run a command against a cluster that has the namespace, and return its status and output."""
    await custom.create(NAMESPACE, "", {"metadata": {"name": ELSEWHERE}})
    (tmp_path / "kubeconfig").write_text(json.dumps(server.kubeconfig()))

    async def run(*words, **environment):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "ovnbridge", *words, f"--kubeconfig={tmp_path / 'kubeconfig'}"),
            env={**os.environ, **environment},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    return run


@pytest.mark.parametrize(
    ("words", "environment"),
    [(("-n", ELSEWHERE), {}), ((), {"POD_NAMESPACE": ELSEWHERE}), ((), {"KUBE_OVN_NS": ELSEWHERE})],
)
async def test_doctor_looks_for_the_leader_in_the_namespace(ovnbridge, custom, words, environment):
    lease = {"metadata": {"name": "kube-ovn-controller"}, "spec": {"holderIdentity": "starting"}}
    await custom.create(LEASE, ELSEWHERE, lease)
    await custom.create(POD, ELSEWHERE, {"metadata": {"name": "starting"}, "spec": CONTAINERS})
    _, output = await ovnbridge("doctor", "--fix", *words, **environment)
    assert "no controller is the leader" in output, "it has read the Lease and the pod, which has no address"


async def test_uninstall_deletes_nothing_while_the_agents_run_in_another_namespace(ovnbridge, custom):
    labels = {"app": "kube-ovn-cni"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": CONTAINERS}}
    await custom.create(DAEMON_SET, ELSEWHERE, {"metadata": {"name": "kube-ovn-cni"}, "spec": spec})
    status, output = await ovnbridge("uninstall", "--yes")
    assert status == 1
    assert f"the agents run in {ELSEWHERE}" in output
    await custom.request("GET", "/apis/kubeovn.io/v1/subnets")

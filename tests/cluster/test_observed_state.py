"""`status` and `doctor` report what happens on the nodes, also when all objects and rows are as they should be."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab

from tests.support.commands import command
from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

SILENT_GATEWAY = """
{apiVersion: kubeovn.io/v1, kind: ProviderNetwork, metadata: {name: net1}, spec: {defaultInterface: eth1}}
---
{apiVersion: kubeovn.io/v1, kind: Vlan, metadata: {name: unwired}, spec: {id: 77, provider: net1}}
---
{apiVersion: kubeovn.io/v1, kind: Subnet, metadata: {name: unwired}, spec: {cidrBlock: 198.51.100.0/26, vlan: unwired}}
"""


def pod(name: str, node: str, **meta: Any) -> str:
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "example/web:1"}]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, **meta}, "spec": spec})


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        await lab.apply(pod("web", "node2"))
        await lab.wait_pods("default")
        yield lab


async def well(lab: Lab) -> None:
    done = await command(lab, "status", "--wait=60")
    assert (done.returncode, done.stdout.partition("\n")[0]) == (0, "all is well"), done.stdout + done.stderr


async def reported(lab: Lab, finding: str) -> str:
    """Wait until `status` has a finding; `doctor` must have it too. Returns the screen.

    They run on a node, as in the controller's pod: the central machine has no route to pods.
    """

    async def screen() -> str:
        done = await command(lab, "status", machine="node1")
        return done.stdout if done.returncode == 2 and finding in done.stdout else ""

    output: str = await until(screen, timeout=45, what=finding)
    done = await command(lab, "doctor", machine="node1")
    assert (done.returncode, finding in done.stdout) == (2, True), done.stdout
    return output


@pytest.mark.parametrize(
    ("component", "finding"),
    [
        ("ovn-controller-node2", "ovn-controller-disconnected: Node node2: ovn-controller does not answer"),
        ("cni-node2", "agent-not-ready: Node node2: nothing listens"),
    ],
)
async def test_a_dead_daemon(lab: Lab, component: str, finding: str) -> None:
    await well(lab)
    await lab.component(component).kill()
    try:
        assert "chassis        1 of 2 are working: not node2" in await reported(lab, finding)
    finally:
        await lab.component(component).start()
    await well(lab)


@pytest.mark.parametrize(
    ("component", "finding"), [("ovn-controller-node1", "chassis-behind: Node node1"), ("northd", "northd-behind")]
)
async def test_a_daemon_that_makes_no_progress(lab: Lab, component: str, finding: str) -> None:
    await lab.component(component).kill(signal.SIGSTOP)
    try:
        await lab.nbctl(
            "set", "NB_Global", ".", f"nb_cfg={int(await lab.nbctl('get', 'NB_Global', '.', 'nb_cfg')) + 1}"
        )
        await reported(lab, finding)
    finally:
        await lab.component(component).kill(signal.SIGCONT)
    await well(lab)


async def test_a_pod_that_cannot_start(lab: Lab) -> None:
    await lab.apply(SILENT_GATEWAY)
    await lab.apply(pod("stuck", "node1", annotations={"ovn.kubernetes.io/logical_switch": "unwired"}))
    try:
        output = await reported(lab, "pod-not-started: Pod default/stuck")
    finally:
        await lab.kubectl("delete", "pod", "stuck")
    assert "1 of 2 have their network: not default/stuck" in output
    await well(lab)


async def test_what_a_pinger_cannot_reach(lab: Lab) -> None:
    await lab.apply(pod("pinger", "node1", namespace="kube-system", labels={"app": "kube-ovn-pinger"}))
    await lab.wait_pods("kube-system")
    await lab.node_exec("node2", "sh", "-c", "echo 1 > /proc/sys/net/ipv4/icmp_echo_ignore_all")
    role = (
        sys.executable,
        "-m",
        "ovnbridge",
        "--role=pinger",
        "--network-mode=none",
        "--node-name=node1",
        "--interval=1",
    )
    flags = (
        "--kubeconfig=/tmp/kubeconfig",
        "--internal-dns=",
        "--target-ip-ports=tcp-127.0.0.1-1",
    )
    kubeconfig = lab.remote.paths.nodes_kubeconfig.read_text()
    await lab.exec("pinger", "tee", "/tmp/kubeconfig", namespace="kube-system", input=kubeconfig)
    prefix = await lab.pod_prefix("pinger", "kube-system")
    pinger = await asyncio.create_subprocess_exec(*prefix, "setpriv", "--pdeathsig", "TERM", *role, *flags)
    try:
        output = await reported(lab, "warning: probe-failed: Node node1: node node2 (172.30.0.102) answered 0 of")
    finally:
        pinger.kill()
        await pinger.wait()
        await lab.kubectl("delete", "pod", "pinger", "-n", "kube-system")
        await lab.node_exec("node2", "sh", "-c", "echo 0 > /proc/sys/net/ipv4/icmp_echo_ignore_all")
    assert "notes\n  Node node1: tcp 127.0.0.1 1 does not answer" in output

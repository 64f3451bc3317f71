"""`Lab.settle` returns only when a change has passed every process between the API server and the datapath."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest
import pytest_asyncio
from ovnbridge_lab import LabError

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=1) as lab:
        yield lab


async def is_in_force(lab, name, network):
    """Whether the agent has routed a subnet, and ovn-controller has its flows."""
    routes = await lab.node_exec("node1", "ip", "route", "show", "table", "all")
    flows = await lab.node_exec("node1", "ovs-ofctl", "-O", "OpenFlow15", "dump-flows", "br-int")
    return network in routes.stdout, network in flows.stdout, name in await lab.nbctl("ls-list")


@pytest.mark.parametrize(
    ("number", "daemon"), list(enumerate(["controller", "cni-node1", "northd", "ovn-controller-node1"]))
)
async def test_it_waits_for_a_daemon_that_is_behind(lab, number, daemon):
    name, network = f"net{number}", f"10.7{number}.0.0/24"
    await lab.settle()
    assert await is_in_force(lab, name, network) == (False, False, False)

    await lab.component(daemon).kill(signal.SIGSTOP)
    try:
        await apply(lab, custom_resource("Subnet", name, cidrBlock=network))
        settled = asyncio.create_task(lab.settle())
        done, _ = await asyncio.wait([settled], timeout=2)
    finally:
        await lab.component(daemon).kill(signal.SIGCONT)
    await settled

    assert not done
    assert await is_in_force(lab, name, network) == (True, True, True)


async def test_a_pod_that_gets_no_address_does_not_keep_it_waiting(lab):
    await apply(lab, custom_resource("Subnet", "full", cidrBlock="10.80.0.0/30", namespaces=["default"]))
    await lab.settle()
    await apply(lab, pod("first", "node1"))
    await lab.wait_pods()
    await apply(lab, pod("second", "node1"))

    async def requests():
        """Return the pid of each running CNI plug-in."""
        return (await lab.node_exec("node1", "pgrep", "--exact", "kube-ovn", check=False)).stdout

    waiting = await until(requests, "the ADD has arrived")
    await lab.settle()
    assert await requests() == waiting


async def test_it_leaves_out_a_stopped_role_and_fails_for_one_that_has_ended_by_itself(lab):
    agent = lab.component("cni-node1")
    await agent.stop()
    try:
        assert "cni-node1" not in await lab.wait_until_idle()
    finally:
        await agent.start()
    await lab.settle()

    os.kill(agent.pid, signal.SIGKILL)  # as the kernel does when memory runs out
    try:
        with pytest.raises(LabError, match="cni-node1 ended by SIGKILL"):
            await lab.settle()
    finally:
        await agent.start()

"""`Lab.settle` returns only when a change has passed every process between the API server and the datapath."""

from __future__ import annotations

import asyncio
import signal

import pytest
import pytest_asyncio

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource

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

"""On the kernel datapath, a chained plug-in's tc filters are obeyed in both directions. Cilium does not run.

`make test-kernel-cilium` runs this file, in User-Mode Linux when the host lacks the module openvswitch.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import socket

import pytest
import pytest_asyncio
from ovnbridge_lab.kubevirt.launcher import netns_of
from ovnbridge_lab.paths import LabPaths

from ovnbridge.node.linux import netns
from tests.support import cilium
from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.traffic import PATIENCE
from tests.support.waiting import until

pytestmark = [pytest.mark.kernel, pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(1500)]
PODS = ("open", "no-ingress", "no-egress")
ALLOWED = {("open", "no-egress"), ("no-ingress", "open"), ("no-ingress", "no-egress")}
PORT = 7070


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    flags = {"controller_args": ["--enable-np=false", "--enable-lb=false"], "cni_args": ["--cni-chaining=cilium"]}
    lab = chart_lab(nodes=1, datapath="kernel", **flags)

    async def install():  # The lab waits for the agent, and the agent for the plug-in.
        binaries = LabPaths(lab.name).cni_binaries("node1")
        await until(binaries.exists, "the node's directory", PATIENCE)
        cilium.install(binaries)

    installing = asyncio.create_task(install())
    async with lab:
        await installing
        await apply(lab, *(pod(name, "node1") for name in PODS))
        await lab.wait_pods("default", timeout=PATIENCE)
        yield lab


async def delivered(lab):
    """Send datagrams from each pod to each other. Return the pairs of sender and receiver for which one arrived."""
    addresses = {one["metadata"]["name"]: one["status"]["podIP"] for one in await lab.wait_pods("default")}
    found, sockets = set(), {}
    with contextlib.ExitStack() as stack:
        for name in PODS:
            with netns.entered(await netns_of(lab, "default", name)):
                sockets[name] = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            sockets[name].bind(("", PORT))
        for _ in range(10):
            for sender, receiver in itertools.permutations(PODS, 2):
                sockets[sender].sendto(sender.encode(), (addresses[receiver], PORT))
            await asyncio.sleep(0.5)
        for receiver, listener in sockets.items():
            with contextlib.suppress(BlockingIOError):
                while True:
                    found.add((listener.recv(99).decode(), receiver))
    return found


async def only_allowed_packets_pass(lab):
    async def settled():
        found = await delivered(lab)
        assert found <= ALLOWED
        return found == ALLOWED

    await until(settled, "the allowed packets arrive", PATIENCE)


async def test_the_agent_chains_the_plugin_and_its_filters_are_obeyed(lab):
    (path,) = lab.cni_directories("node1")[0].glob("*.conflist")
    assert json.loads(path.read_text())["plugins"][-1] == {"type": "cilium-cni", "chaining-mode": "generic-veth"}
    await only_allowed_packets_pass(lab)


async def test_the_filters_stay_when_the_pods_get_rate_limits(lab):
    async def limited():
        return (await lab.node_exec("node1", "tc", "qdisc", "show")).stdout != before

    before = (await lab.node_exec("node1", "tc", "qdisc", "show")).stdout
    rates = ovn(ingress_rate="10", egress_rate="10")
    await lab.kubectl("annotate", "pod", *PODS, *(f"{name}={value}" for name, value in rates.items()))
    await until(limited, "a queueing discipline", PATIENCE)
    await only_allowed_packets_pass(lab)


@pytest.mark.parametrize("component", ["cni-node1", "vswitchd-node1"])
async def test_the_filters_stay_through_a_restart(lab, component):
    await lab.component(component).restart()
    await apply(lab, pod(f"after-{component}", "node1"))  # It starts when the component works again.
    await lab.wait_pods("default", timeout=PATIENCE)
    await only_allowed_packets_pass(lab)

"""The leader labels and Services on three real nodes, with both layouts of the chart, outside kube-system."""

from __future__ import annotations

import asyncio

import pytest
from install_harness import IMAGE, bare_nodes, datapath_values, get, rolled_out
from leaders import Central

from tests.support.chart import CHART, HELM
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
NAMESPACE = "cozy-kubeovn"
ROLE = "node-role.kubernetes.io/control-plane="


async def helm(lab, *values):
    process = await asyncio.create_subprocess_exec(
        *(HELM, "upgrade", "--install", "ovnbridge", CHART, "-n", NAMESPACE, "--create-namespace"),
        *("--kubeconfig", lab.kubeconfig, *datapath_values()),
        *(f"--set={value}" for value in ("ovnbridge.controllers=1", "ovnbridge.pinger=false", *values)),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    output = (await process.communicate())[0].decode()
    assert process.returncode == 0, output
    await rolled_out(lab, NAMESPACE)


async def survives_the_loss_of_its_leader(central):
    await until(central.leaders, "one leader of each daemon", timeout=120)
    await central.check_backup()
    node, seconds = await central.lose_leader()
    print(f"the labels and Services followed {seconds:.1f} s after the leader was killed")
    await central.check_backup()
    await central.lab.component(f"kubelet-{node}").start()


async def test_labels_and_services_follow_the_leader_in_both_layouts():
    async with bare_nodes("leaders", nodes=3) as lab:
        await lab.kubectl("label", "--overwrite", "node", "--all", ROLE)
        await helm(lab)
        await survives_the_loss_of_its_leader(Central(lab, NAMESPACE, "nb"))

        await helm(lab, "ovnbridge.centralLayout=kube-ovn")
        deployment = await get(lab, "-n", NAMESPACE, "deployment", "ovn-central")
        assert deployment["status"]["readyReplicas"] == 3
        central = Central(lab, NAMESPACE, "ovn-central")
        await survives_the_loss_of_its_leader(central)
        assert "Status: " in await central.in_leader("ovn-appctl -t ovn-northd status")
        assert len((await central.in_leader("echo $NODE_IPS")).split(",")) == 3

"""`helm install --wait` and `helm upgrade` on real nodes that are set up as k3s, RKE2 and Talos set them up."""

from __future__ import annotations

import pytest
from install_harness import IMAGE, NODES, bare_nodes, get, helm, pods_reach_each_other, rolled_out, webhook_is_called
from ovnbridge_lab import Lab

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
ROLE = "node-role.kubernetes.io"
# Talos mounts /etc read-only and keeps /etc/cni writable. In a lab node, /etc/cni/net.d is a mount of its own.
READ_ONLY_ETC = "mount -n --rbind /etc /etc && mount -n -o remount,bind,ro /etc && ! mkdir /etc/origin"


async def controllers(lab: Lab) -> list[str]:
    """Return the names of the controller's pods that are not being deleted."""
    pods = (await get(lab, "-n", "kube-system", "pod", "-l", "app=kube-ovn-controller"))["items"]
    return [pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]]


@pytest.mark.parametrize(
    ("example", "roles", "taints"),
    [
        ("k3s", ["control-plane", "master"], ["CriticalAddonsOnly=true:NoExecute"]),
        (
            "rke2",
            ["control-plane", "etcd", "master"],
            ["CriticalAddonsOnly=true:NoExecute", f"{ROLE}/control-plane:NoSchedule", f"{ROLE}/etcd:NoExecute"],
        ),
    ],
    ids=["k3s", "rke2"],
)
async def test_labels_with_a_value_and_no_execute_taints(example: str, roles: list[str], taints: list[str]) -> None:
    async with bare_nodes(f"chart-{example}") as lab:
        await lab.kubectl("label", "--overwrite", "node", "node1", *(f"{ROLE}/{role}=true" for role in roles))
        await lab.kubectl("taint", "node", "node1", *taints)
        assert "WARNING" not in (await helm(lab, "install", example)).partition("NOTES:")[2]
        await rolled_out(lab)
        await pods_reach_each_other(lab, "first", "10.42.")


async def test_a_read_only_etc() -> None:
    async with bare_nodes("chart-talos") as lab:
        await lab.kubectl("taint", "node", "node1", f"{ROLE}/control-plane:NoSchedule")
        for node in NODES:
            await lab.node_exec(node, "sh", "-c", READ_ONLY_ETC)
        await helm(lab, "install", "talos")
        await rolled_out(lab)
        await pods_reach_each_other(lab, "first", "10.244.")


async def test_an_upgrade_replaces_the_controller_of_a_release_with_too_many_replicas() -> None:
    """Release 0.1.0 counted the worker as a control-plane node, which left a second controller Pending."""
    async with bare_nodes("chart-kubeadm") as lab:
        await lab.kubectl("taint", "node", "node1", f"{ROLE}/control-plane:NoSchedule")
        notes = await helm(lab, "install", "kubeadm", "--set=ovnbridge.controllers=2")
        assert "WARNING: ovnbridge.controllers is 2" in notes
        old = await controllers(lab)
        assert len(old) == 2
        await helm(lab, "upgrade", "kubeadm", "--set=func.OVSDB_CON_TIMEOUT=4")
        await rolled_out(lab)
        (new,) = await controllers(lab)
        assert new not in old
        await webhook_is_called(lab)
        await pods_reach_each_other(lab, "upgraded", "10.16.")

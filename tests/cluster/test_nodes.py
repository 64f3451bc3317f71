"""Nodes that are reinstalled or removed: their chassis in OVN SB, with packets."""

from __future__ import annotations

import json
import signal
from collections.abc import AsyncIterator

import pytest
from cluster_harness import Cluster

from tests.support.labs import chart_lab
from tests.support.waiting import until

MARKED = {name: ("kube-ovn", name) for name in ("node1", "node2", "node3")}


@pytest.fixture(params=["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes)])
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """A lab for each test, because each leaves a node changed."""
    async with chart_lab(nodes=3, kubernetes=request.param) as lab:
        cluster = Cluster(lab, counts_requests=False)
        await become(cluster, MARKED)
        yield cluster


async def chassis(cluster: Cluster) -> dict[str, tuple[str, str]]:
    """Name → the mark and the node that it names."""
    shown = json.loads(await cluster.lab.sbctl("-f", "json", "--columns=name,external_ids", "list", "Chassis"))
    ids = {name: dict(external_ids[1]) for name, external_ids in shown["data"]}
    return {name: (found.get("vendor", ""), found.get("node", "")) for name, found in ids.items()}


async def private(cluster: Cluster) -> set[str]:
    return set((await cluster.lab.sbctl("--bare", "--columns=name", "list", "Chassis_Private")).split())


async def become(cluster: Cluster, wanted: dict[str, tuple[str, str]]) -> None:
    async def done() -> bool:
        return await chassis(cluster) == wanted and await private(cluster) == wanted.keys()

    await until(done, timeout=30, what=f"chassis {wanted}")


@pytest.mark.features
async def test_a_reinstalled_host(cluster: Cluster) -> None:
    """It comes with another system-id and the same address, and the old chassis has the tunnel."""
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"p{number}", "namespace": "default"},
            "spec": {"nodeName": f"node{number}", "containers": [{"name": "c", "image": "x"}]},
        }
        for number in (1, 3)
    ]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": pods}))
    made = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in await cluster.lab.wait_pods()}

    async def reached() -> bool:
        return bool((await cluster.lab.exec("p1", "ping", "-c1", "-W1", made["p3"], check=False)).returncode == 0)

    await until(reached, what="p1 → p3")
    controller = cluster.lab.component("ovn-controller-node3")
    await controller.kill(signal.SIGKILL)  # like a host that is wiped: nothing shuts down cleanly

    async def ended() -> bool:
        return controller.pid is None

    await until(ended, what="ovn-controller ended")
    await cluster.lab.vsctl("node3", "set", "Open_vSwitch", ".", "external_ids:system-id=anew")
    await controller.start()
    await become(cluster, {**{n: m for n, m in MARKED.items() if n != "node3"}, "anew": ("kube-ovn", "node3")})
    await until(reached, what="p1 → p3 on the new chassis")


@pytest.mark.features
async def test_a_node_that_is_deleted_and_comes_back(cluster: Cluster) -> None:
    """Also while SB does not answer, which keeps nothing else."""
    node, server = await cluster.get("node", "node2"), cluster.lab.component("sb")
    await server.kill(signal.SIGSTOP)
    try:
        await cluster.lab.kubectl("delete", "node", "node2", "--wait=false")
        body = {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "meanwhile"}}
        await cluster.lab.apply(json.dumps({**body, "spec": {"cidrBlock": "10.88.0.0/24"}}))

        async def written() -> bool:
            switches = (await cluster.nb("--bare", "--columns=name", "list", "Logical_Switch")).split()
            return "meanwhile" in switches and "node-node2" not in await cluster.ports()

        await until(written, what="NB as it should be while SB does not answer")
    finally:
        await server.kill(signal.SIGCONT)

    async def unmarked() -> bool:
        """Its machine runs on, so its ovn-controller registers again, unknown to us."""
        return (await chassis(cluster)).get("node2") == ("", "")

    await until(unmarked, timeout=30, what="the mark gone with the node")
    meta = {key: node["metadata"][key] for key in ("name", "labels")}
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": meta}))

    async def marked() -> bool:
        return (await chassis(cluster)).get("node2") == MARKED["node2"]

    await until(marked, timeout=30, what="the mark back with the node")


@pytest.mark.slow
async def test_a_node_that_joins_again_twenty_times(cluster: Cluster) -> None:
    """The node returns immediately, and its host name differs from its node name."""
    lab = cluster.lab
    await lab.vsctl("node2", "set", "Open_vSwitch", ".", "external_ids:hostname=node2.example.org")
    labels = (await cluster.get("node", "node2"))["metadata"]["labels"]
    other = (await cluster.get("node", "node1"))["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"]

    async def joined() -> bool:
        notes = (await cluster.get("node", "node2"))["metadata"].get("annotations", {})
        own = notes.get("ovn.kubernetes.io/ip_address")
        works = f"ip route | grep 10.16.0.0/16 && ping -c1 -W1 -I {own} {other}"
        done = await lab.node_exec("node2", "sh", "-c", works, check=False)
        return done.returncode == 0 and (await chassis(cluster)).get("node2") == MARKED["node2"]

    status = {"addresses": [{"type": "InternalIP", "address": lab.options.node_addresses(2)[0]}]}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node2", "labels": labels}, "status": status}
    for _ in range(20):
        await lab.kubectl("delete", "node", "node2", "--wait=false")
        await lab.apply(json.dumps(node))
        await until(joined, timeout=30, what="port, chassis and routes of node2")

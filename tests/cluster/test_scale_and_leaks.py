"""Sixty pods: all reach all; half are deleted and made again; nothing is left of those that went.

Then 500 that come and go while everything that connects them is killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import signal
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from cluster_harness import Cluster
from ovnbridge_lab import Lab
from ovnbridge_lab.informer import Informer

from ovnbridge.model.resource import POD
from tests.support import manifests
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")
PODS = 60
MANY, LANES = 500, 25
CROWD = json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "crowd"}})


def pod(number: int) -> dict[str, Any]:
    return manifests.pod(f"p{number}", f"node{number % 3 + 1}", namespace="crowd", terminationGracePeriodSeconds=0)


async def create(cluster: Cluster, numbers: range) -> None:
    items = [pod(n) for n in numbers]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await cluster.lab.wait_pods("crowd", timeout=120)


async def counted(cluster: Cluster) -> dict[str, Any]:
    """Everything that a pod leaves somewhere."""
    ips = {o["metadata"]["name"] for o in (await cluster.get("ips"))["items"]}
    interfaces: set[str] = set()
    links = 0
    for node in cluster.lab.node_names:
        listed = await cluster.lab.vsctl(node, "--bare", "--columns=external_ids", "list", "Interface")
        interfaces |= {
            word.partition("=")[2] for line in str(listed).splitlines() for word in line.split() if "iface-id=" in word
        }
        shown = await cluster.lab.node_exec(node, "ip", "-o", "link", "show", "type", "veth")
        links += sum("_h" in line for line in shown.stdout.splitlines())
    listed_namespaces = await cluster.lab.central_exec("ip", "netns", "list")
    sandboxes = sum(line.startswith("cni-") for line in listed_namespaces.stdout.splitlines())
    return {"ips": ips, "ports": await cluster.ports(), "interfaces": interfaces, "links": links, "netns": sandboxes}


@pytest.mark.slow
async def test_all_reach_all_and_nothing_leaks(cluster: Cluster) -> None:
    await cluster.lab.apply(CROWD)
    await create(cluster, range(PODS))
    matrix = await cluster.lab.ping_matrix(nodes=False)
    assert len(matrix.answers) == PODS * PODS
    assert matrix.ok, matrix.table()
    before = await counted(cluster)
    assert {f"p{n}.crowd" for n in range(PODS)} <= before["ips"]

    half = [f"p{n}" for n in range(0, PODS, 2)]
    await cluster.lab.kubectl("delete", "pod", "-n", "crowd", *half, "--wait=true", timeout=120)

    async def gone() -> bool:
        now = await counted(cluster)
        names = {f"{name}.crowd" for name in half}
        return (
            not (now["ips"] & names)
            and not (now["ports"] & names)
            and not (now["interfaces"] & names)
            and now["links"] == before["links"] - len(half)
            and now["netns"] == before["netns"] - len(half)
        )

    await until(gone, timeout=30, what="everything of the deleted pods gone")
    await create(cluster, range(0, PODS, 2))
    again = await counted(cluster)
    assert again == before, "the same counts and names as before"
    addresses = [o["spec"]["v4IpAddress"] for o in (await cluster.get("ips"))["items"]]
    assert len(addresses) == len(set(addresses)), "no address twice"
    matrix = await cluster.lab.ping_matrix(nodes=False)
    assert matrix.ok, matrix.table()


async def kept(cluster: Cluster) -> dict[str, Any]:
    """What nodes keep beside interfaces, by kind and node."""
    found: dict[str, Any] = {}
    for node in cluster.lab.node_names:
        listed = await cluster.lab.node_exec(node, "nft", "-j", "list", "table", "inet", "ovnbridge")
        sets = [
            entry[kind] for entry in json.loads(listed.stdout)["nftables"] for kind in ("set", "map") if kind in entry
        ]
        counts = {f"nftables {entry['name']}": len(entry.get("elem", ())) for entry in sets}
        for table in ("QoS", "Queue", "Mirror"):
            counts[table] = len((await cluster.lab.vsctl(node, "--bare", "--columns=_uuid", "list", table)).split())
        for kind in ("rule", "route", "address"):
            counts[kind] = len((await cluster.lab.node_exec(node, "ip", "-o", kind)).stdout.splitlines())
        found[node] = counts
    return found


class Killer:
    """Kills what connects pods, as they come and go: so often that it hurts, and never so often that nothing works."""

    def __init__(self, lab: Lab) -> None:
        self.killed = Counter[str]()
        self._lab = lab
        self._pods = 0
        self._choice = random.Random(19)
        plugins = [os.stat(lab.cni_directories(node)[1] / "kube-ovn") for node in lab.node_names]
        self._plugins = {(found.st_dev, found.st_ino) for found in plugins}

    async def one_more(self) -> None:
        """A pod has gone: with every fifth a running plug-in ends, with every twentieth an agent or a database."""
        self._pods += 1
        if self._pods % 5 == 0 and (pids := self._running()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._choice.choice(pids), signal.SIGKILL)
                self.killed["plug-in"] += 1
        if self._pods % 20 == 0:
            name = "ovsdb" if self._pods % 40 else "cni"
            daemon = self._lab.component(f"{name}-{self._choice.choice(self._lab.node_names)}")
            await daemon.kill(signal.SIGKILL)
            await daemon.start()
            self.killed[name] += 1

    def _running(self) -> list[int]:
        pids = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                program = os.stat(process / "exe")
                if (program.st_dev, program.st_ino) in self._plugins:
                    pids.append(int(process.name))
        return pids


@pytest.mark.slow
@pytest.mark.timeout(1200)
async def test_nothing_leaks_when_everything_is_killed(cluster: Cluster) -> None:
    """500 pods come and go, 25 at a time; every third is deleted at a random moment of its ADD."""
    await cluster.lab.apply(CROWD)
    await cluster.lab.kubectl("delete", "pod", "-n", "crowd", "--all", "--wait=true", timeout=120)

    async def all_there_is() -> dict[str, Any]:
        return await counted(cluster) | await kept(cluster)

    before = await all_there_is()
    client, moment, killer = await cluster.lab.client(), random.Random(19), Killer(cluster.lab)
    pods = Informer(client, POD)

    async def becomes(name: str, connected: bool) -> None:
        def done() -> bool:
            found = pods.get(f"crowd/{name}")
            return bool(found and found["status"].get("podIP")) if connected else found is None

        async with asyncio.timeout(300):
            while not done():
                await asyncio.sleep(0.05)

    async def come_and_go(lane: int) -> None:
        for number in range(lane, MANY, LANES):
            name = f"p{number}"
            pods.observe(await client.create(POD, pod(number)))
            if number % 3:
                await becomes(name, connected=True)
            else:
                await asyncio.sleep(moment.random())  # the moment of the deletion, not a wait
            await client.delete(POD, "crowd", name)
            await becomes(name, connected=False)
            await killer.one_more()

    watching = asyncio.create_task(pods.run())
    await asyncio.gather(*(come_and_go(lane) for lane in range(LANES)))
    watching.cancel()
    print(f"killed: {dict(killer.killed)}")
    assert min(killer.killed[name] for name in ("plug-in", "cni", "ovsdb")) > 0, killer.killed
    last: dict[str, Any] = {}

    async def as_before() -> bool:
        last.update(await all_there_is())
        return last == before

    with contextlib.suppress(pytest.fail.Exception):
        await until(as_before, timeout=120)
    assert last == before
    await create(cluster, range(LANES))
    matrix = await cluster.lab.ping_matrix()
    assert matrix.ok, matrix.table()

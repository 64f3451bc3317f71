"""Nodes with a second network, and a subnet whose pods speak with each other over it (`nodeNetwork`)."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import settle
from ovnbridge_lab import Lab

from tests.support.bridges import add_external_bridge
from tests.support.labs import chart_lab
from tests.support.manifests import pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

Json = dict[str, Any]
SECOND = {"node1": "172.31.0.11", "node2": "172.31.0.12"}
MOVED = {"node1": "172.31.0.21", "node2": "172.31.0.22"}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2) as lab:
        yield lab


async def lead(lab: Lab, addresses: dict[str, str]) -> None:
    """Give each node an address in the network `storage`, and declare it."""
    for node, address in addresses.items():
        await add_external_bridge(lab, node)
        await lab.node_exec(node, "ip", "address", "flush", "dev", "br-ex", "scope", "global")
        await lab.node_exec(node, "ip", "address", "add", f"{address}/24", "dev", "br-ex")
        note = f"ovn.kubernetes.io/node_networks={json.dumps({'storage': address})}"
        await lab.kubectl("annotate", "--overwrite", "node", node, note)
    await settle(lab)


@contextlib.asynccontextmanager
async def seen(lab: Lab, wire: str, tunnel: str) -> AsyncIterator[None]:
    """Three packets of a tunnel pass this wire while the block runs."""
    prefix, pipe = await lab.remote.in_machine("fabric"), asyncio.subprocess.PIPE
    command = ("timeout", "20", "tcpdump", "-lni", wire, "-c3", f"udp port 6081 and {tunnel}")
    watching = await asyncio.create_subprocess_exec(*prefix, *command, stdout=pipe, stderr=pipe)
    assert watching.stderr is not None
    while line := await watching.stderr.readline():
        if b"listening" in line:
            break
    yield
    await watching.communicate()
    assert watching.returncode == 0, f"no packets of {tunnel} on {wire}"


@pytest.mark.packets("node-networks")
async def test_pods_of_a_subnet_take_the_second_network(lab: Lab) -> None:
    await lead(lab, SECOND)
    subnet = {"cidrBlock": "10.60.0.0/24", "nodeNetwork": "storage"}
    objects = [
        {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "storage"}, "spec": subnet},
        *(pod(f"{subnet}-{node}", node, subnet=subnet) for node in SECOND for subnet in ("storage", "ovn-default")),
    ]
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    pods = await lab.wait_pods("default")
    addresses = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in pods}

    async def pinged(subnet: str) -> bool:
        command = ("ping", "-c3", "-i0.2", "-W2", addresses[f"{subnet}-node2"])
        return " 0% packet loss" in (await lab.exec(f"{subnet}-node1", *command, check=False)).stdout

    async with seen(lab, "x-node1", f"src {SECOND['node1']} and dst {SECOND['node2']}"):
        await until(lambda: pinged("storage"), what="pods of the second network")
    first = [lab.options.node_addresses(number)[0] for number in (1, 2)]
    async with seen(lab, "u-node1", f"src {first[0]} and dst {first[1]}"):
        await until(lambda: pinged("ovn-default"), what="pods of the first network")

    await lead(lab, MOVED)
    async with seen(lab, "x-node1", f"src {MOVED['node2']} and dst {MOVED['node1']}"):
        await until(lambda: pinged("storage"), what="pods after the nodes' addresses have changed")
    async with seen(lab, "u-node1", f"src {first[1]} and dst {first[0]}"):
        await until(lambda: pinged("ovn-default"), what="pods of the first network, as before")

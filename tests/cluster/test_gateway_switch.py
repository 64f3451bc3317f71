"""The rows change their form (`--gateway-groups`, `--nb-layout`) in a running cluster without losing a packet."""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import msgspec
import pytest
import pytest_asyncio
from cluster_harness import ROOT, Cluster, send_signal
from ovnbridge_lab.role_processes import controller

from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PLACES = ("ovn-default", "other")


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes)],
)
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """A lab with the rows of Kube-OVN, as after a takeover."""
    async with chart_lab(nodes=3, kubernetes=request.param, controller_args=["--nb-layout=standard"]) as lab:
        yield Cluster(lab, counts_requests=request.param == "embedded")


async def pods(cluster: Cluster) -> dict[str, tuple[str, str]]:
    """One pod of each subnet on each node: name → (address, node)."""
    items: list[dict[str, object]] = [
        {
            "apiVersion": "kubeovn.io/v1",
            "kind": "Subnet",
            "metadata": {"name": "other"},
            "spec": {"cidrBlock": "10.77.0.0/24"},
        }
    ]
    for place in PLACES:
        for node in cluster.lab.node_names:
            notes = {"ovn.kubernetes.io/logical_switch": place}
            containers = [{"name": "c", "image": "x"}]
            meta = {"name": f"{place}-{node}", "namespace": "default", "annotations": notes}
            spec = {"nodeName": node, "containers": containers}
            items.append({"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec})
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await cluster.lab.wait_pods("default", timeout=60)
    found = (await cluster.get("pods", "-n", "default"))["items"]
    return {pod["metadata"]["name"]: (pod["status"]["podIP"], pod["spec"]["nodeName"]) for pod in found}


@asynccontextmanager
async def other_controller(cluster: Cluster, *flags: str) -> AsyncIterator[None]:
    """The lab's controller is replaced by one with more flags."""

    class Here:
        def enter(self, *command: str) -> tuple[str, ...]:
            return command

    lab = cluster.lab
    await lab.component("controller").kill(signal.SIGTERM)
    await until(lambda: _ended(cluster), what="controller ended")
    options = msgspec.structs.replace(lab.options, controller_args=(*lab.options.controller_args, *flags))
    component = controller(options, lab.remote.paths, Here())  # type: ignore[arg-type]
    environment = {**os.environ, **component._environment}
    with component.log.open("ab") as log:
        command = (*await lab.remote.in_machine("central"), *component.command)
        process = await asyncio.create_subprocess_exec(*command, env=environment, stdout=log, stderr=log)
    try:
        yield
    finally:
        send_signal(process, signal.SIGTERM)
        await process.wait()
        await lab.component("controller").start()


async def _ended(cluster: Cluster) -> bool:
    return cluster.lab.component("controller").pid is None


async def form(cluster: Cluster, *, per_node: bool) -> bool:
    """Whether all policies, and the groups, are of one form."""
    shown = await cluster.nb("lr-policy-list", "ovn-cluster") + await cluster.nb(
        "--bare", "--columns=name", "list", "Port_Group"
    )
    shared, own = "distributed_gateway." in shown, "ovn.default.node" in shown or "other.node" in shown
    return shared is per_node and own is not per_node


@pytest.mark.slow
async def test_no_packet_is_lost(cluster: Cluster) -> None:
    lab, central = cluster.lab, cluster.lab.options.central_addresses[0]
    found = await pods(cluster)
    for address, node in found.values():
        number = cluster.lab.node_names.index(node) + 1
        await lab.central_exec("ip", "route", "add", address, "via", lab.options.node_addresses(number)[0])
    for pod in found:
        await lab.exec(pod, "ping", "-c", "1", "-W", "5", central)
    await until(lambda: form(cluster, per_node=False), what="Kube-OVN's form")
    pings = [
        await asyncio.create_subprocess_exec(
            *await lab.pod_prefix(pod), "ping", "-n", "-q", "-i", "0.02", central, stdout=asyncio.subprocess.PIPE
        )
        for pod in found
    ]
    async with other_controller(cluster, "--gateway-groups=node"):
        await until(lambda: form(cluster, per_node=True), timeout=60, what="a group for each node")
        await asyncio.sleep(0.5)  # packets through the new form alone
    await until(lambda: form(cluster, per_node=False), timeout=60, what="Kube-OVN's form again")
    await asyncio.sleep(0.5)
    for ping in pings:
        send_signal(ping, signal.SIGINT)
        output = (await ping.communicate())[0].decode()
        sent, received = map(int, re.findall(r"(\d+) packets transmitted, (\d+) received", output)[0])
        assert sent > 30
        # The last one may be on its way.
        assert received >= sent - 1, output[-400:]


CONNECT = """
import select, socket, sys
made = failed = 0
while not select.select([sys.stdin], [], [], 0.01)[0]:
    try:
        with socket.create_connection((sys.argv[1], int(sys.argv[2])), timeout=0.9) as client:
            client.settimeout(20)
            client.shutdown(socket.SHUT_WR)
            while client.recv(4096):
                pass
        made += 1
    except OSError:
        failed += 1
print(made, failed)
"""
"""Opens connections until stdin closes. The timeout is shorter than TCP's first retransmission.

Each connection waits until the server has closed it. A server with a full accept queue would drop the next SYN.
"""


@pytest.mark.features
async def test_no_connection_fails_while_the_layout_changes(cluster: Cluster) -> None:
    lab, central = cluster.lab, cluster.lab.options.central_addresses[0]
    await lab.apply(ROOT / "examples/flow-records.yaml")
    found = {pod["metadata"]["labels"]["app"]: pod for pod in await lab.wait_pods("store")}
    await lab.kubectl("patch", "subnet", "ovn-default", "--type=merge", "-p", '{"spec": {"natOutgoing": true}}')
    client, guarded = await lab.pod_prefix(found["api"]["metadata"]["name"], "store"), found["db"]
    paths = {
        "a Service": (client, (await cluster.get("service", "-n", "store", "db"))["spec"]["clusterIP"], "5432"),
        "egress": (client, central, "6641"),
        "node access": (await lab.remote.in_machine(guarded["spec"]["nodeName"]), guarded["status"]["podIP"], "5432"),
    }
    await cluster.quiet()
    pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE}
    probes = {
        name: await asyncio.create_subprocess_exec(*prefix, sys.executable, "-c", CONNECT, *target, **pipes)
        for name, (prefix, *target) in paths.items()
    }

    async def has_layout(*, large: bool) -> bool:
        groups = await cluster.nb("--bare", "--columns=name", "list", "Port_Group")
        shards = "-shard" in await cluster.nb("--bare", "--columns=name", "list", "Load_Balancer")
        return ("node_access" in groups, "node.node1" not in groups, shards) == (large,) * 3

    async with other_controller(cluster, "--nb-layout=large"):
        await until(lambda: has_layout(large=True), timeout=60, what="the large layout")
        await cluster.nb("--wait=hv", "sync")
    await until(lambda: has_layout(large=False), timeout=60, what="the standard layout")
    await cluster.nb("--wait=hv", "sync")
    for name, probe in probes.items():
        made, failed = map(int, (await probe.communicate(b"\n"))[0].split())
        assert made > 30, name
        assert not failed, name

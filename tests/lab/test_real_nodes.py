"""Nodes that run containers: containerd and the real kubelet on each machine of a lab."""

from __future__ import annotations

import asyncio
import json
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab
from ovnbridge_lab.kubernetes import VERSION, selected_version
from ovnbridge_lab.launch import end, parent_of, supervisor_pid
from ovnbridge_lab.paths import LabPaths

from ovnbridge.model.resource import NODE, POD
from tests.support.labs import chart_lab

from .support import command, get_pod, leftovers, pod, unique, until

RUNTIME = "containerd://2" if selected_version() == VERSION else "containerd://1"
pytestmark = [pytest.mark.real_nodes, pytest.mark.asyncio(loop_scope="module")]

PARAMETERS = (
    "kernel/panic",
    "kernel/panic_on_oops",
    "vm/overcommit_memory",
    "vm/panic_on_oom",
    "kernel/keys/root_maxkeys",
)


def parameters() -> dict[str, str]:
    return {name: Path("/proc/sys", name).read_text() for name in PARAMETERS}


def real_lab(**options: Any) -> Lab:
    settings = {"nodes": 2, "kubernetes": "real", "nodes_run": "containers", **options}
    return chart_lab(unique(), **settings)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with real_lab() as made:
        yield made


@pytest.mark.slow
async def test_kubelets_register_nodes_and_leave_the_computer_as_it_is() -> None:
    before = parameters()
    async with real_lab() as lab:
        nodes = {node["metadata"]["name"]: node for node in await lab.items(NODE)}
        assert sorted(nodes) == ["node1", "node2"]
        for node in nodes.values():
            assert node["status"]["nodeInfo"]["containerRuntimeVersion"].startswith(RUNTIME)
        assert parameters() == before
        # A second one beside it, without OVN: its nodes exist and wait for a CNI plug-in.
        async with real_lab(ovn="none", nodes=1) as bare:
            conditions = (await bare.items(NODE))[0]["status"]["conditions"]
            (ready,) = [found for found in conditions if found["type"] == "Ready"]
            assert ready["status"] == "False"
            assert "cni plugin not initialized" in ready["message"]
    assert leftovers(lab.name) == []
    assert leftovers(bare.name) == []
    assert parameters() == before


async def test_pods_run_talk_and_are_reached_by_the_labs_commands(lab: Lab) -> None:
    """Programs run where the image has them; a server replaces the others, on their ports."""
    shell = {"image": "alpine:3", "command": ["sh", "-c", "echo it runs; exec sleep 1d"]}
    await lab.apply(
        pod("shell", container=shell, nodeName="node1")
        + pod("web", container={"image": "nginx:1.29", "ports": [{"containerPort": 80}]}, nodeName="node2")
        + pod("batch", container={"image": "shop/migrate:7", "command": ["/app/migrate"]}, restartPolicy="Never")
        + "---\n"
        + json.dumps({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": WEB})
        + "\n"
    )
    await lab.wait_pods("default")
    assert (await lab.ping_matrix(["shell", "web"])).ok
    assert (await lab.ping_matrix(["shell"], targets=["default/web"], tcp_port=80)).ok
    web = await get_pod(lab, "web")
    assert web is not None
    assert (await lab.exec("shell", "curl", "-s", web["status"]["podIP"])).stdout.split()[0] == "web"
    # Inside the container, with the cluster's DNS. A Service rejects connections until its ready pod is listed.
    ask = ("wget", "-nv", "-O-", "--retry-connrefused", "--tries=5", "http://web.default.svc.cluster.local")
    inside = await lab.kubectl("exec", "shell", "--", *ask)
    assert inside.split()[0] == "web"
    assert command("logs", "--name", lab.name, "shell").stdout == "it runs\n"
    assert command("exec", "--name", lab.name, "shell", "--", "ip", "-br", "addr", "show", "eth0").returncode == 0
    # It has exited with status 0; the kubelet reports that a moment later.
    await lab.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/batch", "--timeout=60s")


WEB = {"selector": {"app": "web"}, "ports": [{"port": 80}]}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("mode", "silence"), [("iptables", 65), ("nftables", 600)])
async def test_egress_and_ingress_beside_kube_proxy(mode: str, silence: int) -> None:
    """With Docker's firewall policy. The agent writes nothing for `silence` seconds."""
    spec = {**WEB, "type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}
    async with real_lab(kube_proxy=mode) as lab:
        for node in lab.node_names:
            await lab.node_exec(node, "iptables", "-P", "FORWARD", "DROP")
        await lab.apply(json.dumps({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}))
        await lab.apply(
            pod("web", container={"image": "nginx:1.29", "ports": [{"containerPort": 80}]}, nodeName="node2")
        )
        await lab.wait_pods("default")
        first, second = (lab.options.node_addresses(number)[0] for number in (1, 2))
        ask = ("curl", "-sm2", "--retry", "10", "--retry-delay", "1", "--retry-all-errors")
        assert (await lab.exec("web", *ask, lab.options.outside_addresses[0], timeout=40)).stdout.strip() == second
        for address in (first, second):
            assert (await lab.outside_exec(*ask, f"{address}:30080", timeout=40)).stdout.startswith("web")
        heard = await lab.node_exec("node2", "timeout", str(silence), "nft", "monitor", check=False, timeout=700)
        assert heard.returncode == 124, heard.stderr
        assert [line for line in heard.stdout.splitlines() if "ovnbridge" in line or "ovn0" in line] == []


async def test_the_api_server_of_bare_nodes_reaches_a_cluster_ip() -> None:
    """The chart's webhook is a pod in the host network, and the API server calls it at its cluster IP."""
    server = {"image": "nginx:1.29", "ports": [{"containerPort": 80}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": WEB}
    async with real_lab(ovn="none", kube_proxy="nftables") as lab:
        await lab.apply(pod("web", container=server, nodeName="node2", hostNetwork=True))
        await lab.apply(json.dumps(service))
        cluster_ip = await lab.kubectl("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")

        async def answers() -> bool:
            return (await lab.central_exec("curl", "-sm2", cluster_ip, check=False)).stdout.startswith("node2")

        await until(answers, "the pod answers at the cluster IP", timeout=90)


async def test_an_address_is_free_when_its_pod_has_ended_not_when_it_should_have(lab: Lab) -> None:
    """A kubelet gives a container longer than its grace period."""
    stubborn = ["sh", "-c", "trap '' TERM; while :; do sleep 1; done"]

    def holder(name: str, node: str) -> str:
        container = {"name": "c", "image": "alpine", "command": stubborn}
        spec = {"nodeName": node, "terminationGracePeriodSeconds": 1, "containers": [container]}
        metadata = {"name": name, "annotations": {"ovn.kubernetes.io/ip_address": "10.16.77.7"}}
        return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    await lab.apply(f"---\n{holder('old', 'node2')}\n")
    await lab.wait_pods("default")
    await lab.kubectl("delete", "pod", "old", "--wait=false")
    await lab.apply(f"---\n{holder('new', 'node1')}\n")
    together = []

    async def new_has_the_address() -> bool:
        pods = {value["metadata"]["name"]: value.get("status") or {} for value in await lab.items(POD, "default")}
        if pods["new"].get("podIP") and "old" in pods:
            together.append(pods)
        return pods["new"].get("podIP") == "10.16.77.7"

    await until(new_has_the_address, "the successor has the address", timeout=60)
    assert together == []


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["supervisor", "process 1", "unshare"])
async def test_whatever_is_killed_nothing_is_left(victim: str) -> None:
    lab = real_lab(nodes=1)
    await lab.start()
    await lab.apply(pod("sleeper", container={"image": "alpine", "command": ["sleep", "1d"]}))
    await lab.wait_pods("default")
    pid = supervisor_pid(LabPaths(lab.name))
    assert pid is not None
    chain = {"supervisor": pid, "process 1": parent_of(pid), "unshare": parent_of(parent_of(pid))}
    assert [entry for entry in leftovers(lab.name) if "/sys/fs/cgroup" in entry]
    os.kill(chain[victim], signal.SIGKILL)
    await asyncio.gather(lab.stop(), return_exceptions=True)
    await end(lab.name)
    await until(lambda: not leftovers(lab.name), f"nothing is left: {leftovers(lab.name)}")

"""Sends bulk traffic between two pods on one lab node, and measures the CPU that ovs-vswitchd needs for it.

With the userspace datapath, ovs-vswitchd forwards and tracks every packet itself.
"""

from __future__ import annotations

import json
import statistics
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from ovnbridge_lab import Lab

from bench.processes import cpu_seconds

MEGABYTES = 100
_SINK = """
import socket
server = socket.create_server(("", 9000))
while True:
    with server.accept()[0] as peer:
        while peer.recv(1 << 20):
            pass
"""
_SOURCE = """
import socket, sys
with socket.create_connection((sys.argv[1], 9000)) as peer:
    for _ in range(int(sys.argv[2])):
        peer.sendall(bytes(1_000_000))
    peer.shutdown(socket.SHUT_WR)
    peer.recv(1)
"""


async def apply(lab: Lab, *objects: Mapping[str, Any]) -> None:
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


async def add_pair(lab: Lab, name: str, number: int, annotations: Mapping[str, str] | None = None, **spec: Any) -> None:
    """Create a namespace with its own subnet, and the pods `source` and `sink` in it."""
    spec = {"cidrBlock": f"10.50.{number}.0/24", "namespaces": [name], **spec}
    meta = {"name": name, "annotations": annotations or {}}
    space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
    await apply(lab, {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": meta, "spec": spec}, space)
    for pod, command in (("source", ["sleep", "infinity"]), ("sink", ["/usr/bin/python3", "-c", _SINK])):
        placed = {"name": pod, "namespace": name, "annotations": {"ovn.kubernetes.io/logical_switch": name}}
        running = {"nodeName": "node1", "containers": [{"name": "main", "image": "x", "command": command}]}
        await apply(lab, {"apiVersion": "v1", "kind": "Pod", "metadata": placed, "spec": running})
    await lab.wait_pods(name)


async def sink_address(lab: Lab, namespace: str) -> str:
    return await lab.kubectl("get", "pod", "-n", namespace, "sink", "-o", "jsonpath={.status.podIP}")


async def relative_cpu(lab: Lab, namespaces: Sequence[str], rounds: int) -> dict[str, float]:
    """Return vswitchd's CPU for each pair's transfer, relative to the first pair's: the median of all rounds."""
    pid = lab.component("vswitchd-node1").pid or 0
    sinks = {name: await sink_address(lab, name) for name in namespaces}
    ratios: dict[str, list[float]] = {name: [] for name in namespaces}
    for number in range(rounds):
        used = {}
        for name in reversed(namespaces) if number % 2 else namespaces:
            before = cpu_seconds(pid)
            command = (sys.executable, "-c", _SOURCE, sinks[name], str(MEGABYTES))
            await lab.exec("source", *command, namespace=name, timeout=120)
            used[name] = cpu_seconds(pid) - before
        for name in namespaces:
            ratios[name].append(used[name] / used[namespaces[0]])
    return {name: round(statistics.median(found), 3) for name, found in ratios.items()}


def isolating_policy(namespace: str, *rules: Mapping[str, Any]) -> dict[str, Any]:
    """Return a NetworkPolicy for all pods of a namespace, with these ingress rules."""
    meta, spec = {"name": "bench", "namespace": namespace}, {"podSelector": {}, "ingress": rules}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": meta, "spec": spec}

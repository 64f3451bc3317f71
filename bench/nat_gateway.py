"""A VpcNatGateway in a lab: the failover of two replicas, and the time until EIPs and rules are ready.

    python -m bench.nat_gateway failover [--rounds N] [--flows N] [--ovs-root DIR]
    python -m bench.nat_gateway rules [--rounds N] [--loaded N] [--ovs-root DIR]

`failover` cuts off the active replica's node while the controller is stopped. A client pings the outside host every
50 ms, and sends a byte as often through one TCP connection. `rules` times each object from its request to the watch
event with `ready`.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import re
import subprocess
import time
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from ovnbridge_lab import Lab

from ovnbridge.model import resource as resources
from ovnbridge.model.resource import Resource

_EXAMPLES = Path(__file__).parents[1] / "examples"
_OUTSIDE = "203.0.113.10"
_SECONDS = 8
_REPLICAS = ("vpc-nat-gw-shop-0", "vpc-nat-gw-shop-1")
_SERVER = """
import socket
server = socket.create_server(("", 7000))
print(flush=True)
client = server.accept()[0]
while data := client.recv(1):
    client.sendall(data)
"""
_CLIENT = f"""
import socket, sys, time
server = socket.create_connection(("{_OUTSIDE}", 7000), timeout=30)
print(flush=True)
last = began = time.monotonic()
gap = 0
while last - began < {_SECONDS}:
    server.sendall(b"x")
    assert server.recv(1) == b"x"
    gap, last = max(gap, time.monotonic() - last), time.monotonic()
    time.sleep(0.05)
print(gap)
"""
_FLOWS = f"""
import socket, sys, time
for number in range(int(sys.argv[1])):
    if number % 50 == 0:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        time.sleep(0.02)
    sock.sendto(b"x", ("{_OUTSIDE}", 10000 + number % 50000))
"""


def _cut(node: str) -> str:
    """Return the table that drops a node's packets at the lab's switch, in both directions."""
    chains = "".join(
        f'chain {hook}-{port} {{ type filter hook {hook} device "{port}" priority 0; policy drop; }};'
        for port in (f"u-{node}", f"x-{node}")
        for hook in ("ingress", "egress")
    )
    return f"table netdev cut {{ {chains} }}"


async def _set_up(lab: Lab, **spec: Any) -> None:
    await lab.apply(_EXAMPLES / "multus-lab-crd.yaml")
    await lab.component("controller").restart()
    objects = list(yaml.safe_load_all((_EXAMPLES / "nat-gateway.yaml").read_text()))
    for one in objects:
        changes = {"VpcNatGateway": spec, "Pod": {"nodeName": lab.node_names[-1]}}
        one.get("spec", {}).update(changes.get(one["kind"], {}))
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    await lab.wait_pods("shop")
    await _ready(lab)


async def _ready(lab: Lab) -> None:
    ready = ("wait", "--for=jsonpath={.status.ready}=true", "--timeout=120s", "vpc-nat-gateway/shop")
    await lab.kubectl(*ready, "iptables-snat-rules/shop", timeout=130)


async def _python(prefix: Sequence[str], script: str) -> asyncio.subprocess.Process:
    """Start a script, and wait for its first line."""
    child = await asyncio.create_subprocess_exec(*prefix, "/usr/bin/python3", "-c", script, stdout=subprocess.PIPE)
    assert child.stdout is not None
    await child.stdout.readline()
    return child


async def _cut_once(lab: Lab, flows: int) -> dict[str, float]:
    async def inside(pod: str, *command: str) -> str:
        return (await lab.exec(pod, *command, namespace="kube-system", timeout=60)).stdout

    for pod in _REPLICAS:  # the flows must outlast their round, and only that
        await inside(pod, "sysctl", "-w", "net.netfilter.nf_conntrack_udp_timeout=300")
        await inside(pod, "sh", "-c", "conntrack -D -p udp >/dev/null 2>&1 || true")
    await lab.exec("web", "/usr/bin/python3", "-c", _FLOWS, str(flows), namespace="shop", timeout=300)
    (active,) = [pod for pod in _REPLICAS if "10.70.0.254/" in await inside(pod, "ip", "address")]
    node = await lab.kubectl("get", "pod", "-n", "kube-system", active, "-o", "jsonpath={.spec.nodeName}")
    entries = int(await inside(active, "conntrack", "-C"))
    server = await _python(await lab.remote.in_machine("outside"), _SERVER)
    client = await _python(await lab.pod_prefix("web", "shop"), _CLIENT)
    command = ("ping", "-nD", "-i0.05", f"-w{_SECONDS}", _OUTSIDE)
    ping = asyncio.create_task(lab.exec("web", *command, namespace="shop", timeout=60))
    await asyncio.sleep(2)
    await lab.node_exec("fabric", "nft", _cut(node))
    tcp, _ = await client.communicate()
    replies = [float(at) for at in re.findall(r"\[([\d.]+)\].*icmp_seq=\d+ ttl", (await ping).stdout)]
    await server.wait()
    await lab.node_exec("fabric", "nft", "delete table netdev cut")
    await asyncio.sleep(20)  # the node's ovn-controller must reconnect before the next round
    gaps = {"ping": max(after - before for before, after in pairwise(replies)), "tcp": float(tcp)}
    return {"entries": entries, **{name: round(gap, 2) for name, gap in gaps.items()}, "load": _load()}


async def _failover(arguments: argparse.Namespace) -> Any:
    async with Lab(nodes=3, ovs_root=arguments.ovs_root or None) as lab:
        await lab.kubectl("label", "node", "node1", "node2", "gateway=true")
        await _set_up(lab, replicas=2, selector=["gateway: true"])
        await lab.component("controller").stop()
        return [await _cut_once(lab, arguments.flows) for _ in range(arguments.rounds)]


def _load() -> float:
    return round(os.getloadavg()[0], 1)


def _object(resource: Resource, name: str, batch: str, **spec: str) -> tuple[Resource, dict[str, Any]]:
    meta = {"name": name, "labels": {"batch": batch}}
    return resource, {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": meta, "spec": spec}


def _dnat(number: int, batch: str) -> tuple[Resource, dict[str, Any]]:
    ports = {"externalPort": str(10000 + number), "internalPort": "80", "protocol": "tcp"}
    return _object(resources.IPTABLES_DNAT_RULE, f"port-{number}", batch, eip="shop", internalIp="10.70.0.10", **ports)


async def _until_ready(lab: Lab, objects: Sequence[tuple[Resource, dict[str, Any]]]) -> float:
    """Create one batch of objects, and return the seconds until the last one is ready."""
    client, batch = await lab.client(), objects[0][1]["metadata"]["labels"]["batch"]
    slots = asyncio.Semaphore(16)

    async def create(resource: Resource, body: dict[str, Any]) -> None:
        async with slots:
            await client.create(resource, body)

    async def watch(resource: Resource, version: str) -> None:
        waiting = {body["metadata"]["name"] for kind, body in objects if kind == resource}
        async for _, found in client.watch(resource, version, labelSelector=f"batch={batch}"):
            if found.get("status", {}).get("ready"):
                waiting.discard(found["metadata"]["name"])
            if not waiting:
                return
        raise RuntimeError("the watch ended")

    lists = {kind: await client.list(kind, labelSelector=f"batch={batch}") for kind in dict(objects)}
    versions = {kind: found["metadata"]["resourceVersion"] for kind, found in lists.items()}
    began = time.monotonic()
    await asyncio.gather(*(watch(*pair) for pair in versions.items()), *(create(*pair) for pair in objects))
    return round(time.monotonic() - began, 2)


async def _rules(arguments: argparse.Namespace) -> Any:
    found: dict[str, Any] = {"fifty": []}
    async with Lab(nodes=2, ovs_root=arguments.ovs_root or None) as lab:
        await _set_up(lab)
        for _ in range(arguments.rounds):
            eips = [_object(resources.IPTABLES_EIP, f"e{n}", "fifty", natGwDp="shop") for n in range(50)]
            rules = [
                _object(resources.IPTABLES_FIP_RULE, f"e{n}", "fifty", eip=f"e{n}", internalIp=f"10.70.0.{100 + n}")
                for n in range(50)
            ]
            found["fifty"].append(await _until_ready(lab, [*eips, *rules]))
            await lab.kubectl("delete", "iptables-fip-rules,iptables-eips", "-l", "batch=fifty", timeout=120)
        found["load after fifty"] = _load()
        found["loading"] = await _until_ready(lab, [_dnat(number, "loaded") for number in range(arguments.loaded)])
        found["one more"] = []
        for number in range(arguments.loaded, arguments.loaded + 4 * arguments.rounds):
            await asyncio.sleep(2)
            found["one more"].append(await _until_ready(lab, [_dnat(number, f"one-{number}")]))
    return {**found, "load": _load()}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=("failover", "rules"))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--flows", type=int, default=0, help="UDP flows through the gateway before the failover")
    parser.add_argument("--loaded", type=int, default=10000, help="DNAT rules that exist before one more is created")
    parser.add_argument("--ovs-root", default="", help="root directory with another OVN")
    given = parser.parse_args()
    print(json.dumps(asyncio.run((_failover if given.case == "failover" else _rules)(given))))

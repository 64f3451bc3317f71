"""The outage of a VpcEgressGateway's clients when the node of one of three replicas is cut off.

    python -m bench.egress [--interval MS] [--ovs-root DIR]

Each client pings the lab's outside host every 50 ms. The controller is stopped, so only BFD moves the next hop.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import re
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from ovnbridge_lab import Lab

_EXAMPLES = Path(__file__).parents[1] / "examples"
_OUTSIDE = "203.0.113.10"
_CLIENTS = [f"client{number}" for number in range(6)]
_SECONDS = 8


async def _set_up(lab: Lab, interval: int) -> None:
    await lab.apply(_EXAMPLES / "multus-lab-crd.yaml")
    await lab.component("controller").restart()
    *others, gateway, pod = yaml.safe_load_all((_EXAMPLES / "egress-gateway.yaml").read_text())
    nodes = [{"matchLabels": {"kubernetes.io/hostname": f"node{number}"}} for number in (1, 2, 3)]
    bfd = {"enabled": True, "minRX": interval, "minTX": interval}
    gateway["spec"] |= {"replicas": 3, "externalIPs": [], "nodeSelector": nodes, "bfd": bfd}
    spec = {**pod["spec"], "nodeName": "node4"}
    clients = [{**pod, "metadata": {**pod["metadata"], "name": name}, "spec": spec} for name in _CLIENTS]
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": [*others, gateway, *clients]}))
    wait = ("wait", "--for=condition=Ready", "--timeout=120s", "-n", "billing")
    await lab.kubectl(*wait, "vpc-egress-gateway", "partners", timeout=130)
    await lab.wait_pods("billing")
    await asyncio.sleep(5)  # BFD uses its configured interval only once the sessions are up.


async def _source(lab: Lab, client: str) -> str:
    return (await lab.exec(client, "curl", "-s", "--noproxy", "*", _OUTSIDE, namespace="billing")).stdout.strip()


async def _ping(lab: Lab, client: str) -> dict[str, float]:
    result = await lab.exec(client, "ping", "-nD", "-i0.05", f"-w{_SECONDS}", _OUTSIDE, namespace="billing", timeout=60)
    replies = [
        (float(at), int(number)) for at, number in re.findall(r"\[([\d.]+)\].*icmp_seq=(\d+) ttl", result.stdout)
    ]
    silence = max(after[0] - before[0] for before, after in pairwise(replies))
    lost = replies[-1][1] - len({number for _, number in replies})
    return {"lost": lost, "silence": round(silence, 2), "span": round(replies[-1][0] - replies[0][0], 1)}


async def _measure(interval: int, ovs_root: str) -> dict[str, Any]:
    async with Lab(nodes=4, ovs_root=ovs_root or None) as lab:
        await _set_up(lab, interval)
        sources = {client: await _source(lab, client) for client in _CLIENTS}
        leases = json.loads(await lab.kubectl("get", "ip", "-o", "json"))["items"]
        (node,) = (ip["spec"]["nodeName"] for ip in leases if ip["spec"]["ipAddress"] == sources[_CLIENTS[0]])
        await lab.component("controller").stop()
        pings = asyncio.gather(*(_ping(lab, client) for client in _CLIENTS))
        await asyncio.sleep(2)
        await lab.node_exec(node, "sh", "-ec", "for i in eth0 eth1; do tc qdisc add dev $i root pfifo limit 0; done")
        results = dict(zip(_CLIENTS, await pings, strict=True))
    moved = [client for client in _CLIENTS if sources[client] == sources[_CLIENTS[0]]]
    return {
        "load": round(os.getloadavg()[0], 1),
        "clients of the lost replica": [results[client] for client in moved],
        "other clients": [results[client] for client in _CLIENTS if client not in moved],
    }


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--interval", type=int, default=300, help="minRX and minTX in ms")
    parser.add_argument("--ovs-root", default="", help="root directory with another OVN")
    arguments = parser.parse_args()
    print(json.dumps(asyncio.run(_measure(arguments.interval, arguments.ovs_root))))

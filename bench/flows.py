"""The cost of flow records: `tools/with-image-programs python -m bench.flows`.

It compares ovs-vswitchd's CPU for bulk traffic in a subnet with records and in one without. Then a pod sends denied
packets, first below the agent's sample limit and then as fast as it can.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
from typing import Any

from ovnbridge_lab import Lab

from bench import traffic
from bench.processes import cpu_seconds, resident

_DENIED = """
import socket, sys, time
host, count, rate = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
sender, began = socket.socket(socket.AF_INET, socket.SOCK_DGRAM), time.monotonic()
for number in range(count):
    sender.sendto(b"x", (host, 1 + number % 60000))
    if not number % 20:
        time.sleep(max(0, began + number / rate - time.monotonic()))
"""


async def _metric(lab: Lab, name: str) -> float:
    url = f"{lab.options.node_addresses(1)[0]}:10665/metrics"
    page = (await lab.node_exec("node1", "curl", "-s", "--noproxy", "*", url)).stdout
    return sum(map(float, re.findall(rf"^ovnbridge_flow_records_{name}{{.*}} (\S+)$", page, re.MULTILINE)))


async def _send_denied(lab: Lab, count: int, rate: int) -> dict[str, float]:
    agent = lab.component("cni-node1").pid or 0
    records, cpu, memory = await _metric(lab, "total"), cpu_seconds(agent), resident(agent)
    command = (sys.executable, "-c", _DENIED, await traffic.sink_address(lab, "recorded"), str(count), str(rate))
    await lab.exec("source", *command, namespace="recorded", timeout=120)
    await asyncio.sleep(1)
    cpu, records = cpu_seconds(agent) - cpu, await _metric(lab, "total") - records
    return {
        "packets": count,
        "records": records,
        "records for one second of the agent's CPU": round(records / cpu),
        "lost": await _metric(lab, "lost_total"),
        "paused": await _metric(lab, "paused"),
        "agent MiB before": round(memory, 1),
        "agent MiB at most": round(resident(agent, "VmHWM"), 1),
    }


async def _measure() -> dict[str, Any]:
    async with Lab(nodes=1, controller_args=["--flow-records=all"]) as lab:
        await traffic.add_pair(lab, "unrecorded", 1, {"ovnbridge.io/flow-records": "none"})
        await traffic.add_pair(lab, "recorded", 2)
        bulk = await traffic.relative_cpu(lab, ("unrecorded", "recorded"), 15)
        await traffic.apply(lab, traffic.isolating_policy("recorded"))
        await asyncio.sleep(3)
        steady = await _send_denied(lab, 30_000, 3000)
        return {"vswitchd's CPU": bulk, "steady": steady, "flood": await _send_denied(lab, 1_000_000, 200_000)}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(_measure()), indent=1))

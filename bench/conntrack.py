"""What connection tracking for Services and policies costs pod-to-pod traffic: `python -m bench.conntrack`."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from ovnbridge_lab import Lab

from bench import traffic

_ROUNDS = 9


async def _tracked(lab: Lab, namespace: str) -> bool:
    """Return whether the connection tracker has seen a pair's connections."""
    entries = await lab.appctl("node1", "ovs-vswitchd", "dpctl/dump-conntrack")
    return f"dst={await traffic.sink_address(lab, namespace)}," in entries


async def _measure() -> dict[str, Any]:
    async with Lab(nodes=1) as lab:
        inside = "ip4.src == 10.50.0.0/24 && ip4.dst == 10.50.0.0/24"
        ways = ("from-lport", "to-lport")
        acls = [{"direction": way, "priority": 1000, "match": inside, "action": "allow-stateless"} for way in ways]
        await traffic.add_pair(lab, "no-services", 1, enableLb=False)
        await traffic.add_pair(lab, "services", 2)
        without = await traffic.relative_cpu(lab, ("no-services", "services"), _ROUNDS)
        tracked = {name: await _tracked(lab, name) for name in without}
        await traffic.add_pair(lab, "stateless", 0, acls=acls)
        await traffic.add_pair(lab, "policy", 3)
        await traffic.apply(lab, traffic.isolating_policy("policy", {"from": [{"podSelector": {}}]}))
        await asyncio.sleep(2)
        among = await traffic.relative_cpu(lab, ("stateless", "services", "policy", "no-services"), _ROUNDS)
        return {
            "no ACL in the cluster": {"cpu": without, "tracked": tracked},
            "with ACLs": {"cpu": among, "tracked": {name: await _tracked(lab, name) for name in among}},
        }


if __name__ == "__main__":
    print(json.dumps(asyncio.run(_measure()), indent=1))

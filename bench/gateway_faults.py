"""Measures how long a VPC's egress is out after random faults of its three gateway nodes (target: at most 10 s).

Each step gives one gateway node another condition. If a working gateway node exists afterwards, the outage is the time
from the step to the end of the last gap in a ping from a pod on a fourth node.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import random
import signal
import statistics
import sys
import time
from collections.abc import AsyncIterator
from enum import Enum
from pathlib import Path

from ovnbridge_lab import Lab

_ROOT = Path(__file__).parents[1]
_GATEWAYS = ("node1", "node2", "node3")
_WAYS = ("ingress", "egress")
_GAP_SECONDS = 0.5
"""A longer silence between two replies counts as an outage."""
_STABLE_SECONDS = 2.0
"""Replies must flow this long before egress counts as restored."""
_GIVE_UP_SECONDS = 60.0


class Condition(Enum):
    """The condition of a gateway node."""

    WORKING = "working"
    NO_UPLINK = "no uplink"
    NO_TUNNELS = "no tunnels"
    DEAD = "dead"


class Replies:
    """The times of a running ping's replies."""

    def __init__(self) -> None:
        self.last = 0.0
        self.flowing_since = 0.0

    async def read(self, output: asyncio.StreamReader) -> None:
        """Record each reply until cancelled."""
        async for line in output:
            if b"bytes from" in line:
                now = time.monotonic()
                if now - self.last > _GAP_SECONDS:
                    self.flowing_since = now
                self.last = now

    async def outage(self, start: float) -> float:
        """Wait for steady replies, and return for how long after `start` they were missing."""
        while self.last - max(start, self.flowing_since) < _STABLE_SECONDS:
            if time.monotonic() - start > _GIVE_UP_SECONDS:
                return _GIVE_UP_SECONDS
            await asyncio.sleep(0.05)
        return max(0.0, self.flowing_since - start)


@contextlib.asynccontextmanager
async def _running(prefix: tuple[str, ...], *command: str) -> AsyncIterator[asyncio.StreamReader]:
    ends_with_parent = ("setpriv", "--pdeathsig", "TERM")
    process = await asyncio.create_subprocess_exec(*prefix, *ends_with_parent, *command, stdout=asyncio.subprocess.PIPE)
    assert process.stdout is not None
    try:
        yield process.stdout
    finally:
        process.terminate()
        await process.wait()


async def _set_condition(lab: Lab, node: str, condition: Condition) -> None:
    """Change the node's links at the router, so that the node itself sees no loss of carrier."""
    has_uplink = condition in (Condition.WORKING, Condition.NO_TUNNELS)
    commands = [
        f"ip link set x-{node} {'master external' if has_uplink else 'nomaster'}",
        f"ip link set u-{node} {'nomaster' if condition is Condition.DEAD else 'master underlay'}",
        f"nft 'add table netdev {node}; delete table netdev {node}'",
    ]
    if condition is Condition.NO_TUNNELS:
        rule = "udp dport 6081 drop"
        chains = (f"chain {way} {{ type filter hook {way} device u-{node} priority 0; {rule}; }};" for way in _WAYS)
        commands.append(f"nft 'table netdev {node} {{ {' '.join(chains)} }}'")
    await lab.node_exec("fabric", "sh", "-ec", "; ".join(commands))
    stop_or_continue = signal.SIGSTOP if condition is Condition.DEAD else signal.SIGCONT
    await lab.component(f"ovn-controller-{node}").kill(stop_or_continue)


async def _set_up(lab: Lab) -> None:
    await lab.kubectl("label", "node", *_GATEWAYS, "ovn.kubernetes.io/external-gw=true")
    await lab.apply(_ROOT / "examples" / "vpc-nat.yaml")
    await lab.kubectl("patch", "vpc", "shop", "--type=merge", "-p", json.dumps({"spec": {"enableBfd": True}}))
    overrides = json.dumps({"spec": {"nodeName": "node4"}})
    await lab.kubectl("run", "client", "-n", "shop", "--image=x", f"--overrides={overrides}")
    await lab.wait_pods("shop")
    await lab.kubectl("wait", "--for=condition=Ready", "ovn-snat-rule/shop")


async def measure(steps: int, seed: int) -> list[float]:
    """Return the outage after each step that leaves a working gateway node."""
    pick = random.Random(seed)
    conditions = dict.fromkeys(_GATEWAYS, Condition.WORKING)
    outages = []
    replies = Replies()
    async with Lab(nodes=4) as lab:
        await _set_up(lab)
        peer = (sys.executable, str(_ROOT / "tests" / "support" / "bfd_peer.py"), "172.31.0.1")
        ping = ("ping", "-n", "-i0.1", lab.options.outside_addresses[0])
        async with (
            _running(await lab.remote.in_machine("fabric"), *peer),
            _running(await lab.pod_prefix("client", "shop"), *ping) as output,
        ):
            reader = asyncio.create_task(replies.read(output))
            await replies.outage(time.monotonic())
            for step in range(steps):
                node = pick.choice(_GATEWAYS)
                faults = [condition for condition in Condition if condition is not Condition.WORKING]
                conditions[node] = pick.choice(faults) if conditions[node] is Condition.WORKING else Condition.WORKING
                await _set_condition(lab, node, conditions[node])
                if Condition.WORKING not in conditions.values():
                    await asyncio.sleep(pick.uniform(0, 6))  # The controller keeps trying meanwhile.
                    continue
                outages.append(await replies.outage(time.monotonic()))
                print(step, [condition.value for condition in conditions.values()], f"{outages[-1]:.1f} s", flush=True)
            reader.cancel()
        for node in _GATEWAYS:
            await _set_condition(lab, node, Condition.WORKING)
    return outages


def main() -> None:
    """Print each step and a summary."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--faults", type=int, default=200, help="faults to inject; as many steps repair one")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    outages = asyncio.run(measure(2 * arguments.faults, arguments.seed))
    noticed = [seconds for seconds in outages if seconds] or [0.0]
    summary = {"measured_steps": len(outages), "outages": len(noticed), "over_10_s": sum(s > 10 for s in outages)}
    print({**summary, "median_s": round(statistics.median(noticed), 1), "longest_s": round(max(noticed), 1)})


if __name__ == "__main__":
    main()

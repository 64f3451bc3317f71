"""Lets tenants come and go, and measures whether a process grows or anything is left behind."""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import time
from collections import Counter
from typing import Final

from bench.cluster.site import Site
from bench.report import Measurement
from bench.tenants.population import ACTIVE, WORKER, Population

_AT_ONCE: Final = 5
_CLEANUP_SECONDS: Final = 120.0
_NODE_LISTINGS: Final = (
    "ip -o link",
    "ip -o address",
    "ip rule",
    "ip route show table all",
    "nft --stateless list ruleset",
)
_LEARNED: Final = ("MAC_Binding", "FDB")
"""These rows follow packets and timers."""


async def measure(running: Site, population: Population, server: str, minutes: float) -> list[Measurement]:
    """Return each process's memory and files in the last third, against those in the second third."""
    before = await _inventory(running)
    samples: list[dict[str, float]] = []
    ends = time.monotonic() + 60 * minutes
    while time.monotonic() < ends or len(samples) < 3:
        await _come_and_go(running, population, server)
        samples.append(_usage(running))
    left = await _left_behind(running, before)
    print(f"   {_AT_ONCE * len(samples)} tenants have come and gone; left behind: {dict(left)}", flush=True)
    third = len(samples) // 3
    measurements = [
        Measurement(
            name=f"churn_{name}",
            value=statistics.median(sample[name] for sample in samples[-third:]),
            baseline=statistics.median(sample[name] for sample in samples[third:-third]),
        )
        for name in samples[0]
    ]
    return [*measurements, Measurement(name="churn_left_behind", value=left.total(), most=0)]


async def _come_and_go(running: Site, population: Population, server: str) -> None:
    probes = running.workload.probes
    await probes.prepare(_AT_ONCE)
    tenants = await asyncio.gather(*(population.add_measured() for _ in range(_AT_ONCE)))
    for number, pod in tenants:
        await probes.until(pod, server)
        await population.remove(number, pod)
    await asyncio.sleep(20)


def _usage(running: Site) -> dict[str, float]:
    memory = {f"{name}_mib": size for name, size in running.meter.memory().items()}
    return memory | {f"{name}_files": len(os.listdir(f"/proc/{pid}/fd")) for name, pid in running.meter.pids.items()}


async def _left_behind(running: Site, before: Counter[str]) -> Counter[str]:
    ends = time.monotonic() + _CLEANUP_SECONDS
    while True:
        left = await _inventory(running) - before
        if not left or time.monotonic() > ends:
            return left


async def _inventory(running: Site) -> Counter[str]:
    """Count the rows of each table of NB and SB, and the lines of each listing on two nodes."""
    await running.meter.settled()
    lab = running.lab
    counts = await _rows(running, "nb", "OVN_Northbound") + await _rows(running, "sb", "OVN_Southbound")
    for node in (ACTIVE, WORKER):
        counts[f"{node}: OpenFlow rules"] = await running.openflow_rules(node)
        counts[f"{node}: OVS ports"] = len((await lab.vsctl(node, "list-ports", "br-int")).split())
        for listing in _NODE_LISTINGS:
            done = await lab.node_exec(node, *listing.split(), timeout=120)
            counts[f"{node}: {listing}"] = len(done.stdout.splitlines())
    return counts


async def _rows(running: Site, kind: str, database: str) -> Counter[str]:
    async def ask(command: str, argument: str) -> str:
        remote = f"unix:{running.lab.remote.paths.central}/run/ovn{kind}_db.sock"
        return (await running.lab.central_exec("ovsdb-client", command, remote, argument, timeout=120)).stdout

    tables = [table for table in json.loads(await ask("get-schema", database))["tables"] if table not in _LEARNED]
    selects = [{"op": "select", "table": table, "where": [], "columns": ["_uuid"]} for table in tables]
    results = json.loads(await ask("query", json.dumps([database, *selects])))
    return Counter({f"{kind}: {table}": len(result["rows"]) for table, result in zip(tables, results, strict=True)})

"""Measures how long a new pod waits for its first packet: in an idle cluster, and while another tenant is busy."""

from __future__ import annotations

import asyncio
import itertools
import statistics
import time
from typing import Final

from bench.cluster.site import Site
from bench.report import Measurement
from bench.tenants.population import Population

_IDLE_SECONDS: Final = 6.0
_BUSY_SECONDS: Final = 90.0
_POD_INTERVAL: Final = 0.7
_EDIT_INTERVAL: Final = 0.3


async def measure(running: Site, population: Population, server: str) -> list[Measurement]:
    """Return the waits. The longest one may be one recompute and a second."""
    recompute = statistics.median([await _recompute_seconds(running) for _ in range(3)])
    await running.workload.probes.prepare(round((_IDLE_SECONDS + _BUSY_SECONDS) / _POD_INTERVAL) + 2)
    await running.meter.settled()
    idle = statistics.median(await waits_of_new_pods(running, population, server, _IDLE_SECONDS))
    waits: list[float] = []

    async def beside_edits() -> None:
        async with asyncio.TaskGroup() as tasks:
            editing = tasks.create_task(_edit(population))
            waits.extend(await waits_of_new_pods(running, population, server, _BUSY_SECONDS))
            editing.cancel()

    cost = await running.meter.cost(beside_edits())
    longest = ", ".join(f"{wait:.1f}" for wait in sorted(waits)[-5:])
    print(f"   {len(waits)} pods beside a busy tenant; the longest waits in seconds: {longest}", flush=True)
    return [
        Measurement(name="recompute_s", value=recompute, unit="s"),
        Measurement(name="idle_pod_s", value=idle, unit="s"),
        Measurement(name="busy_recomputes", value=cost.full_runs),
        Measurement(name="busy_pod_median_times_idle", value=statistics.median(waits) / idle, most=2),
        Measurement(name="busy_pod_longest_s", value=max(waits), unit="s", most=round(recompute + 1, 2)),
    ]


async def _recompute_seconds(running: Site) -> float:
    cost = await running.meter.cost(running.lab.appctl("central", "ovn-northd", "inc-engine/recompute"))
    return cost.cpu["northd"]


async def _edit(population: Population) -> None:
    for number in itertools.count():
        await population.replace_extra_subnet(number)
        await asyncio.sleep(_EDIT_INTERVAL)


async def waits_of_new_pods(running: Site, population: Population, server: str, seconds: float) -> list[float]:
    """Start one pod after the other, and return the seconds until each has an answer from outside the cluster."""
    waits: list[float] = []
    ends = time.monotonic() + seconds
    while time.monotonic() < ends:
        began = time.monotonic()
        pod = await population.start_client(len(waits))
        await running.workload.probes.until(pod, server)
        waits.append(time.monotonic() - began)
        await asyncio.sleep(_POD_INTERVAL)
    return waits

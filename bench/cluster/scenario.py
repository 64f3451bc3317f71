"""Measures a cluster of each size: single changes, the latencies under churn, and a Service with a local policy.

With `--reference`, that commit's controller runs first in the same cluster, and its figures are the floors.
"""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import shlex
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

from bench.cluster.meter import Cost
from bench.cluster.site import Site, site
from bench.generate import Cluster
from bench.processes import BenchError
from bench.report import Figure
from bench.settings import Settings
from bench.stack import DEFAULT_COMMAND, ROOT

RATE = 10
"""New pods a second."""
LARGE_CLUSTER_FLAGS = " --nb-layout=large"
_FIRST_PACKET_TARGETS = {10_000: 1.0, 100_000: 5.0}
_ROLLOUT_STEPS = 20
_MOST_PORTS = 30_000
_SHOWN_SHARE = 0.02
"""The share of northd's CPU from which a cause of recomputes is listed."""


async def run(settings: Settings, directory: Path) -> list[Figure]:
    """Measure all cluster sizes."""
    figures: list[Figure] = []
    common = " --ovn-sb-addr={sb} --ovsdb-inactivity-timeout=600 --leader-elect-lease-duration=600s"
    common += " --leader-elect-renew-deadline=500s"
    own = settings.command + common + (LARGE_CLUSTER_FLAGS if settings.command == DEFAULT_COMMAND else "")
    for pods in settings.sizes_wanted or ((1000,) if settings.small else (1000, 10_000, 100_000)):
        place = directory / str(pods)
        place.mkdir()
        cluster = Cluster(pods, policies=pods // 100, services=pods // 10, subnets=settings.subnets, seed=settings.seed)
        if cluster.namespace_count % cluster.subnets or pods > _MOST_PORTS * cluster.subnets:
            raise BenchError(
                f"--subnets must divide {cluster.namespace_count}, and leave each at most {_MOST_PORTS} pods"
            )
        commands = [_reference(settings.reference, place) + common] if settings.reference else []
        runs: list[list[Figure]] = []
        async with site(cluster, place) as found:
            for command in (*commands, own):
                async with found.controller(command):
                    if not runs:
                        await found.workload.start()
                    runs.append(await _measure(found, pods, seconds=5 if settings.small else 30))
        floors = {figure.name: figure.value for figure in runs[0]} if commands else {}
        figures += [
            dataclasses.replace(one, name=f"cluster_{pods // 1000}k_{one.name}", floor=floors.get(one.name))
            for one in runs[-1]
        ]
    return figures


def _reference(commit: str, directory: Path) -> str:
    """Unpack the package of a commit, and return the command that runs its controller."""
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit, "ovnbridge"], capture_output=True, check=True)
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    return f"env -C {shlex.quote(str(directory))} PYTHONPATH= {DEFAULT_COMMAND}"


async def _measure(found: Site, pods: int, seconds: int) -> list[Figure]:
    await found.meter.idle()
    figures = [Figure(name="openflow_rules", value=await found.openflow_rules())]
    figures += [
        Figure(name=f"{name}_mib", value=round(size), unit="MiB") for name, size in found.meter.memory().items()
    ]
    figures += await _single_changes(found, 5 if pods < 50_000 else 2)
    figures += await _churn(found, seconds, _FIRST_PACKET_TARGETS.get(pods))
    return figures + await _local_policy(found)


async def _single_changes(found: Site, rounds: int) -> list[Figure]:
    """Measure each kind of change in an idle cluster."""
    work, figures = found.workload, list[Figure]()
    services = [work.next_service() for _ in range(rounds)]

    async def each(change: Callable[[int], Awaitable[object]]) -> None:
        for service in services:
            await change(service)
            await found.meter.idle()

    retired: dict[int, int] = {}

    async def publish(service: int) -> None:
        retired[service] = await work.publish(service)

    changes: dict[str, Callable[[int], Awaitable[object]]] = {
        "pod": work.add_pod,
        "endpoint": publish,
        "deletion": lambda service: work.delete_pod(retired[service]),
        "label": work.relabel,
    }
    for name, change in changes.items():
        figures += _cpu(name, await found.meter.cost(each(change)), rounds)
    waits = []
    for _ in range(rounds):
        await work.close_policy()
        await found.meter.idle()
        waits.append(await work.open_policy())
        await found.meter.idle()
    return [*figures, *_percentiles("policy_effect", waits, (50,))]


async def _churn(found: Site, seconds: int, target: float | None) -> list[Figure]:
    """Create `RATE` pods a second. Every third is on a real node, and each other one replaces a pod of a Service."""
    work, count = found.workload, seconds * RATE
    await work.probes.prepare(count // 3 + 1)
    first: list[asyncio.Task[float]] = []
    moves: list[float] = []

    async def move_endpoints(ends: float) -> None:
        while time.monotonic() < ends:
            for node in ("node2", "node1"):
                moves.append(await work.move_endpoint(node))
                await asyncio.sleep(1)

    async def create() -> None:
        began, nodes = time.monotonic(), itertools.cycle(found.lab.node_names)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(move_endpoints(began + seconds))
            for number in range(count):
                await asyncio.sleep(began + number / RATE - time.monotonic())
                if number % 3:
                    tasks.create_task(work.replace_pod())
                else:
                    first.append(tasks.create_task(work.first_packet(next(nodes))))

    cost = await found.meter.cost(create())
    await found.meter.cost(work.delete_started())
    return [
        *_percentiles("first_packet", [task.result() for task in first], (50, 99), target),
        *_percentiles("endpoint_effect", moves, (50, 99)),
        *_cpu("churn", cost, count),
    ]


async def _local_policy(found: Site) -> list[Figure]:
    """Compare northd's CPU for five endpoint changes a second, with and without `internalTrafficPolicy: Local`."""
    work, used = found.workload, {}
    service = work.next_service()
    for policy in ("Cluster", "Local"):
        await found.meter.cost(work.set_traffic_policy(service, policy))
        cost = await found.meter.cost(work.roll(service, _ROLLOUT_STEPS, 0.2))
        used[policy] = 1000 * cost.cpu["northd"] / _ROLLOUT_STEPS
    # The Service stays local. Release 0.1.0 would delete its template variables, and ovn-controller abort at the next.
    return [
        Figure(name="rollout_northd_ms", value=used["Cluster"], unit="ms"),
        Figure(name="local_rollout_northd_ms", value=used["Local"], unit="ms"),
        Figure(name="local_rollout_ratio", value=used["Local"] / used["Cluster"], most=2),
    ]


def _cpu(name: str, cost: Cost, count: int) -> Iterator[Figure]:
    """Yield each process's CPU for one change, and print the causes of northd's recomputes."""
    print(f"   {name}: recomputes of northd for each change")
    for cause, seconds in sorted(cost.recompute_seconds.items(), key=lambda item: -item[1]):
        if seconds >= _SHOWN_SHARE * cost.cpu["northd"]:
            print(
                f"      {cost.recomputes[cause] / count:5.2f} times, {1000 * seconds / count:7.1f} ms  {cause}",
                flush=True,
            )
    for process, seconds in cost.cpu.items():
        if not process.startswith("other_"):
            yield Figure(name=f"{name}_{process}_ms", value=1000 * seconds / count, unit="ms")
    full = sum(number for cause, number in cost.recomputes.items() if cause.startswith("lflow:"))
    yield Figure(name=f"{name}_full_recomputes", value=full / count, most=0)


def _percentiles(name: str, waits: list[float], shares: tuple[int, ...], target: float | None = None) -> list[Figure]:
    waits = sorted(waits)
    return [
        Figure(
            name=f"{name}_p{share}_s",
            value=waits[len(waits) * share // 100],
            unit="s",
            most=target if share == 99 else None,
        )
        for share in shares
    ]

"""Measures a cluster of each size: single changes, the latencies under churn, and a Service with a local policy.

With `--reference`, that commit's controller first runs in a cluster of its own, and its measurements are the baselines.
"""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import statistics
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

from bench.cluster import southbound_clients
from bench.cluster.meter import Cost
from bench.cluster.site import Site, site
from bench.generate import Cluster
from bench.processes import BenchError
from bench.report import Measurement
from bench.settings import Settings, reference_command
from bench.stack import DEFAULT_COMMAND

RATE = 10
"""New pods a second."""
LARGE_CLUSTER_FLAGS = " --nb-layout=large"
PATIENT_FLAGS = (
    " --ovn-sb-addr={sb} --ovsdb-inactivity-timeout=600"
    " --leader-elect-lease-duration=600s --leader-elect-renew-deadline=500s"
)
_STAGES = ("api", "controller", "nb", "northd", "sb", "agent", "ovn_controller", "vswitchd", "other_ovn_controller")
"""The processes that work on a new pod until a pod on the other node answers it."""
_FIRST_PACKET_TARGETS = {10_000: 1.0, 100_000: 5.0}
_ROLLOUT_STEPS = 20
_MAX_PORTS = 30_000
_SHOWN_SHARE = 0.02
"""The share of northd's CPU from which a cause of recomputes is listed."""


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure all cluster sizes."""
    measurements: list[Measurement] = []
    for pods in settings.sizes_wanted or ((1000,) if settings.small else (1000, 10_000, 100_000)):
        baselines = {}
        if settings.reference:
            command = reference_command(settings.reference, _made(directory / f"{pods}-source"))
            command += f"{PATIENT_FLAGS} {settings.reference_flags}"
            measured = await _run_cluster(settings, pods, command, directory / f"{pods}-reference", tuned=False)
            baselines = {measurement.name: measurement.value for measurement in measured}
        for measurement in await _run_cluster(settings, pods, controller_command(settings), directory / str(pods)):
            name = f"cluster_{pods // 1000}k_{measurement.name}"
            measurements.append(dataclasses.replace(measurement, name=name, baseline=baselines.get(measurement.name)))
    return measurements


def generated(settings: Settings, pods: int) -> Cluster:
    """Return the cluster that the scenario measures."""
    cluster = Cluster(
        pods,
        policies=pods // 100,
        services=pods // 10,
        subnets=settings.subnets,
        seed=settings.seed,
        wide_peers=settings.wide_peers,
    )
    if cluster.namespace_count % cluster.subnets or pods > _MAX_PORTS * cluster.subnets:
        raise BenchError(f"--subnets must divide {cluster.namespace_count}, and leave each at most {_MAX_PORTS} pods")
    return cluster


def controller_command(settings: Settings) -> str:
    """Return the command of the measured controller. That of this tree gets the layout of a new installation."""
    layout = LARGE_CLUSTER_FLAGS if settings.command == DEFAULT_COMMAND else ""
    return settings.command + PATIENT_FLAGS + layout


def _made(directory: Path) -> Path:
    directory.mkdir()
    return directory


async def _run_cluster(
    settings: Settings, pods: int, command: str, directory: Path, *, tuned: bool = True
) -> list[Measurement]:
    cluster = generated(settings, pods)
    async with site(cluster, _made(directory), tuned=tuned) as running, running.controller(command):
        await running.workload.start()
        async with southbound_clients.connected(running.lab, monitor_all=tuned):
            measurements = await _at_rest(running)
            if not settings.at_rest:
                measurements += await _changes(running, pods, seconds=5 if settings.small else 30)
            return measurements


async def _at_rest(running: Site) -> list[Measurement]:
    await running.meter.idle()
    measurements = [Measurement(name="openflow_rules", value=await running.openflow_rules())]
    memory = running.meter.memory()
    memory["node"] = memory["ovn_controller"] + memory["vswitchd"]
    measurements += [Measurement(name=f"{name}_mib", value=round(size), unit="MiB") for name, size in memory.items()]
    return measurements


async def _changes(running: Site, pods: int, seconds: int) -> list[Measurement]:
    rounds = 5 if pods < 50_000 else 2
    measurements = await _stages(running, rounds)
    measurements += await _single_changes(running, rounds)
    measurements += await _churn(running, seconds, _FIRST_PACKET_TARGETS.get(pods))
    return measurements + await _local_policy(running)


async def _stages(running: Site, rounds: int) -> list[Measurement]:
    """Measure each process's CPU from a pod's creation to its first answered packet, in an idle cluster."""
    await running.workload.probes.prepare(rounds)
    samples = []
    for _ in range(rounds):
        await running.meter.idle()
        before = running.meter.cpu()
        await running.workload.first_packet("node1")
        after = running.meter.cpu()
        samples.append({stage: after[stage] - before[stage] for stage in _STAGES})
    await running.meter.cost(running.workload.delete_started())
    medians = {stage: statistics.median(sample[stage] for sample in samples) for stage in _STAGES}
    medians["sum"] = sum(medians.values())
    return [
        Measurement(name=f"stage_{stage}_ms", value=1000 * seconds, unit="ms") for stage, seconds in medians.items()
    ]


async def _single_changes(running: Site, rounds: int) -> list[Measurement]:
    """Measure each kind of change in an idle cluster."""
    work, measurements = running.workload, list[Measurement]()
    services = [work.next_service() for _ in range(rounds)]

    async def each(change: Callable[[int], Awaitable[object]]) -> None:
        for service in services:
            await change(service)
            await running.meter.idle()

    retired: dict[int, int] = {}

    async def publish(service: int) -> None:
        retired[service] = await work.publish(service)

    async def delete(service: int) -> None:
        await work.delete_pod(retired[service])
        await work.wait_for_deletions()

    changes: dict[str, Callable[[int], Awaitable[object]]] = {
        "pod": work.add_pod,
        "endpoint": publish,
        "deletion": delete,
        "label": work.relabel,
    }
    for name, change in changes.items():
        measurements += _cpu(name, await running.meter.cost(each(change)), rounds)
    waits = []
    for _ in range(rounds):
        await work.close_policy()
        await running.meter.idle()
        waits.append(await work.open_policy())
        await running.meter.idle()
    return [*measurements, *_percentiles("policy_effect", waits, (50,))]


async def _churn(running: Site, seconds: int, target: float | None) -> list[Measurement]:
    """Create `RATE` pods a second. Every third is on a real node, and each other one replaces a pod of a Service."""
    work, count = running.workload, seconds * RATE
    await work.probes.prepare(count // 3 + 1)
    first: list[asyncio.Task[float]] = []
    moves: list[float] = []

    async def move_endpoints(ends: float) -> None:
        while time.monotonic() < ends:
            for node in ("node2", "node1"):
                moves.append(await work.move_endpoint(node))
                await asyncio.sleep(1)

    async def create() -> None:
        began, nodes = time.monotonic(), itertools.cycle(running.lab.node_names)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(move_endpoints(began + seconds))
            for number in range(count):
                await asyncio.sleep(began + number / RATE - time.monotonic())
                if number % 3:
                    tasks.create_task(work.replace_pod())
                else:
                    first.append(tasks.create_task(work.first_packet(next(nodes))))

    cost = await running.meter.cost(create())
    await running.meter.cost(work.delete_started())
    return [
        *_percentiles("first_packet", [task.result() for task in first], (50, 99), target),
        *_percentiles("endpoint_effect", moves, (50, 99)),
        *_cpu("churn", cost, count),
    ]


async def _local_policy(running: Site) -> list[Measurement]:
    """Compare northd's CPU for five endpoint changes a second, with and without `internalTrafficPolicy: Local`."""
    work, used = running.workload, {}
    service = work.next_service()
    for policy in ("Cluster", "Local"):
        await running.meter.cost(work.set_traffic_policy(service, policy))
        cost = await running.meter.cost(work.roll(service, _ROLLOUT_STEPS, 0.2))
        used[policy] = 1000 * cost.cpu["northd"] / _ROLLOUT_STEPS
    # The Service stays local. Release 0.1.0 would delete its template variables, and ovn-controller abort at the next.
    return [
        Measurement(name="rollout_northd_ms", value=used["Cluster"], unit="ms"),
        Measurement(name="local_rollout_northd_ms", value=used["Local"], unit="ms"),
        Measurement(name="local_rollout_ratio", value=used["Local"] / used["Cluster"], most=2),
    ]


def _cpu(name: str, cost: Cost, count: int) -> Iterator[Measurement]:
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
            yield Measurement(name=f"{name}_{process}_ms", value=1000 * seconds / count, unit="ms")
    full = sum(number for cause, number in cost.recomputes.items() if cause.startswith("lflow:"))
    yield Measurement(name=f"{name}_full_recomputes", value=full / count, most=0)


def _percentiles(
    name: str, waits: list[float], shares: tuple[int, ...], target: float | None = None
) -> list[Measurement]:
    waits = sorted(waits)
    return [
        Measurement(
            name=f"{name}_p{share}_s",
            value=waits[len(waits) * share // 100],
            unit="s",
            most=target if share == 99 else None,
        )
        for share in shares
    ]

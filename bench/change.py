"""Measures the cost of one change in a small and a large cluster. It must not grow with the cluster.

The changes are a new pod, a new policy, a second policy with the same selectors, and a namespace label. In both
clusters, three policies select each pod. Each change has its own time window, and the cost of idle windows is
subtracted. Operations and bytes are counted by the taps.
"""

from __future__ import annotations

import asyncio
import dataclasses
import statistics
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from bench import rest
from bench.generate import ALLOCATED, Cluster, namespace_name, new_pod, pod_name, policy, posted
from bench.processes import Machine
from bench.report import Measurement
from bench.rest import MERGE, Rest
from bench.restart import World, start, world
from bench.settings import Settings
from bench.stack import quantile

POLICIES = {200: 2, 1000: 10, 50_000: 500}
WINDOW = 1.3
"""Longer than the interval for publishing subnet usage, so that each change includes its own status update."""
GROWTH = 1.3


@dataclasses.dataclass(slots=True)
class Cost:
    """Mean cost of one change."""

    cpu_ms: float = 0.0
    nb_operations: float = 0.0
    nb_transactions: float = 0.0
    nb_bytes: float = 0.0
    kube_writes: float = 0.0
    kube_bytes: float = 0.0
    latency_ms: float | None = None


async def windows(found: World, count: int, change: Callable[[int], Awaitable[None]]) -> Cost:
    """Return the total cost of `count` windows, each of which begins with one change.

    CPU time is extrapolated from the median window, to exclude occasional Lease renewals and garbage collection.
    """
    spent: list[float] = []
    writes = await found.api.writes()
    nb, api = found.nb_tap.counts.copy(), found.api_tap.counts.copy()
    operations = found.nb_tap.writes
    for number in range(count):
        ends, cpu = time.monotonic() + WINDOW, found.controller.child.cpu()
        await change(number)
        await asyncio.sleep(max(0.0, ends - time.monotonic()))
        spent.append(1000 * (found.controller.child.cpu() - cpu))
    moved, asked = found.nb_tap.counts - nb, found.api_tap.counts - api
    return Cost(
        cpu_ms=statistics.median(spent) * count,
        nb_operations=found.nb_tap.writes - operations,
        nb_transactions=moved["transact"],
        nb_bytes=moved["up"] + moved["down"],
        kube_writes=(await found.api.writes() - writes).total(),
        kube_bytes=asked["up"] + asked["down"],
    )


def mean(total: Cost, idle: Cost, count: int, idle_count: int, own_writes: int) -> Cost:
    """Return the mean cost of one change, excluding idle cost and the bench's own writes."""
    per = Cost()
    for field in dataclasses.fields(Cost):
        if field.name != "latency_ms":
            value = getattr(total, field.name) / count - getattr(idle, field.name) / idle_count
            setattr(per, field.name, max(value, 0.0))
    per.kube_writes = max(per.kube_writes - own_writes, 0.0)
    return per


class Changes:
    """Makes the changes, through one connection."""

    def __init__(self, found: World, client: Rest) -> None:
        self._cluster = found.cluster
        self._client = client
        self.latencies: list[float] = []

    async def nothing(self, _: int) -> None:
        """Make no change, for an idle window."""

    async def pod(self, number: int) -> None:
        """Create a pod, and wait for its address."""
        cluster, index = self._cluster, self._cluster.pods + number
        where = rest.path("", "v1", "pods", namespace_name(cluster, index), pod_name(cluster, index))
        began = time.monotonic()
        await rest.create(self._client, "", "v1", "pods", new_pod(cluster, index))
        while time.monotonic() < began + 30:
            obj = msgspec.json.decode(await self._client.request("GET", where))
            if ALLOCATED in obj["metadata"].get("annotations", {}):
                break
            await asyncio.sleep(0.004)
        self.latencies.append(1000 * (time.monotonic() - began))

    async def policy(self, number: int) -> None:
        """Create a policy."""
        obj = posted(policy(self._cluster, self._cluster.policies + number))
        await rest.create(self._client, "networking.k8s.io", "v1", "networkpolicies", obj)

    async def same_policy(self, number: int) -> None:
        """Create a policy with the same selectors as an existing one."""
        obj = posted(policy(self._cluster, 0))
        obj["metadata"]["name"] = f"same-{number}"
        await rest.create(self._client, "networking.k8s.io", "v1", "networkpolicies", obj)

    async def label(self, number: int) -> None:
        """Change a namespace's label, so that its pods join or leave the peers of other namespaces' policies."""
        body = msgspec.json.encode({"metadata": {"labels": {"team": f"team-{number % 10}"}}})
        await self._client.request(
            "PATCH", rest.path("", "v1", "namespaces", "", namespace_name(self._cluster, 0)), body, MERGE
        )


async def _measure(settings: Settings, directory: Path, pods: int) -> tuple[dict[str, Cost], float, float | None]:
    policies = POLICIES.get(pods, max(1, pods // 100))
    cluster = Cluster(pods=pods, policies=policies, namespaces=max(1, policies // 3), seed=settings.seed)
    count = 2 if settings.small else 12
    async with world(settings, directory, cluster) as found, rest.connection(found.address) as client:
        await start(found, 60 + pods / 400)
        changes, machine = Changes(found, client), Machine()
        for _ in range(30):  # the first start may still be writing statuses and IP objects
            last = await windows(found, 1, changes.nothing)
            if not (last.kube_writes or last.nb_operations):
                break
        idle = await windows(found, count, changes.nothing)
        lag = await found.controller.lag()
        await windows(found, 1, changes.pod)  # the first one fills caches
        changes.latencies.clear()
        costs = {}
        kinds = (
            ("pod_add", lambda n: changes.pod(n + 1)),
            ("policy_add", changes.policy),
            ("same_policy_add", changes.same_policy),
            ("namespace_label", changes.label),
        )
        for name, change in kinds:
            costs[name] = mean(await windows(found, count, change), idle, count, count, 1)
        costs["pod_add"].latency_ms = sorted(changes.latencies)[len(changes.latencies) // 2]
        return costs, machine.foreign(), worst_lag(lag, await found.controller.lag())


def worst_lag(before: Counter[str], after: Counter[str]) -> float | None:
    """Return the worst event loop lag between two scrapes, as a histogram bound in milliseconds."""
    worst = quantile(before, after, 1.0)
    return None if worst is None else 1000 * worst


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure both cluster sizes, and the growth between them."""
    small, large = (200, 1000) if settings.small else (1000, 50_000)
    if settings.sizes_wanted:
        small, large = min(settings.sizes_wanted), max(settings.sizes_wanted)
    found: dict[int, dict[str, Cost]] = {}
    measurements: list[Measurement] = []
    for pods in (small, large):
        place = directory / str(pods)
        place.mkdir()
        found[pods], foreign, lag = await _measure(settings, place, pods)
        for change, cost in found[pods].items():
            measurements += _measurements(f"{change}_{pods}", cost, found[small][change])
        measurements.append(Measurement(name=f"change_{pods}_foreign_cpu", value=foreign, unit="of machine"))
        measurements.append(Measurement(name=f"change_{pods}_loop_lag_worst_ms", value=lag, unit="ms", most=50))
    for change in found[small]:
        before, after = found[small][change], found[large][change]
        most = GROWTH if change == "pod_add" else None
        growth = after.cpu_ms / before.cpu_ms if min(before.cpu_ms, after.cpu_ms) > 0.5 else None
        measurements.append(
            Measurement(name=f"{change}_growth", value=growth, unit=f"x, {small} to {large}", most=most)
        )
    for pods, costs in found.items():
        one, more = costs["policy_add"], costs["same_policy_add"]
        share = more.cpu_ms / one.cpu_ms if one.cpu_ms > 0.5 else None
        measurements.append(Measurement(name=f"same_policy_{pods}_share", value=share, unit="of the first one's CPU"))
    return measurements


def _measurements(name: str, cost: Cost, baseline: Cost) -> list[Measurement]:
    units = {"cpu_ms": "ms", "nb_bytes": "B", "kube_bytes": "B", "latency_ms": "ms"}
    return [
        Measurement(
            name=f"{name}_{field.name}",
            value=value,
            unit=units.get(field.name, ""),
            baseline=getattr(baseline, field.name) if baseline is not cost else None,
        )
        for field in dataclasses.fields(Cost)
        if (value := getattr(cost, field.name)) is not None
    ]

"""Measures a restart without changes: wall time, CPU, memory and writes until the controller is idle.

The cluster is seeded in its reconciled state. The first start fills the database, and is reported as `rebuild`. The
second start is measured, through taps that count its traffic. During a third start, a pod is created. The baseline is a
client that reads all objects and rows once and discards them.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import time
from collections import Counter
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import yaml

from bench import baseline, rest
from bench.generate import ALLOCATED, CIDR, Cluster, namespace_name, new_pod, pod_name
from bench.ovsdb import Ovsdb
from bench.processes import BenchError, Machine, until
from bench.report import Measurement
from bench.rest import Address
from bench.settings import Settings
from bench.stack import Api, Controller, api_server, databases, quantile
from bench.tap import Tap

TARGETS = {"10k": 3.0, "50k": 8.0}
IDLE_SECONDS = {True: 4.0, False: 15.0}
"""Keyed by whether the scale is small."""


@dataclasses.dataclass(slots=True)
class World:
    """A seeded cluster with its servers, and taps between them and the controller."""

    cluster: Cluster
    api: Api
    nb: Ovsdb
    nb_tap: Tap
    api_tap: Tap
    controller: Controller
    seeded: dict[str, int]

    @property
    def address(self) -> Address:
        """The API server's address, bypassing the tap."""
        return Address(self.api.kubeconfig)


@contextlib.asynccontextmanager
async def world(settings: Settings, directory: Path, cluster: Cluster) -> AsyncIterator[World]:
    """Start the servers with a reconciled cluster and an empty NB database."""
    kind = "real" if settings.api == "real" else "embedded"
    async with api_server(kind, directory) as api, databases(directory, settings.command) as (nb, sb):
        seeded = await api.seed(cluster)
        address = Address(api.kubeconfig)
        nb_tap = Tap(lambda: asyncio.open_unix_connection(str(nb.socket)), directory / "tap.sock")
        api_tap = Tap(lambda: asyncio.open_connection(address.host, address.port))
        async with nb_tap, api_tap:
            controller = Controller(
                settings.command,
                directory,
                kubeconfig=_through(api_tap, api.kubeconfig),
                nb=f"unix:{directory / 'tap.sock'}",
                sb=sb,
                marker=settings.marker,
            )
            try:
                yield World(cluster, api, nb, nb_tap, api_tap, controller, seeded)
            finally:
                await controller.stop()


def _through(tap: Tap, kubeconfig: Path) -> Path:
    config = yaml.safe_load(kubeconfig.read_text())
    place = config["clusters"][0]["cluster"]
    place["server"] = f"{place['server'].partition(':')[0]}://127.0.0.1:{tap.port}"
    file = kubeconfig.with_name("kubeconfig.tap")
    file.write_text(yaml.safe_dump(config))
    return file


@dataclasses.dataclass(slots=True)
class Start:
    """The measurements of one controller start, until it is idle."""

    ready: float
    quiet: float
    cpu: float
    rss: float
    peak: float
    nb_writes: int
    nb_transactions: int
    kube_writes: Counter[str]
    lag: Counter[str]
    foreign: float


async def start(found: World, deadline: float) -> Start:
    """Start the controller and wait until it is idle."""
    machine, mark, writes = Machine(), found.nb.mark(), await found.api.writes()
    operations, transactions = found.nb_tap.writes, found.nb_tap.transactions
    found.controller.start()
    ready = await found.controller.ready(deadline)
    quiet = await found.controller.quiet(deadline)
    child = found.controller.child
    kube = await found.api.writes() - writes
    changed = found.nb.written(mark)
    return Start(
        ready=ready,
        quiet=quiet.at,
        cpu=quiet.cpu,
        rss=child.memory(),
        peak=child.memory("VmHWM"),
        nb_writes=max(found.nb_tap.writes - operations, changed["transactions"]),
        nb_transactions=found.nb_tap.transactions - transactions,
        kube_writes=kube,
        lag=await found.controller.lag(),
        foreign=machine.foreign(),
    )


async def idle_cpu(controller: Controller, seconds: float) -> float:
    """Return the CPU seconds per minute of the idle controller."""
    before = controller.child.cpu()
    await asyncio.sleep(seconds)
    return (controller.child.cpu() - before) * 60 / seconds


async def first_pod(found: World, deadline: float) -> tuple[float, float]:
    """Start the controller and create a pod at once. Returns the seconds until ready, and until the pod's address."""
    cluster, index = found.cluster, found.cluster.pods
    namespace, name = namespace_name(cluster, index), pod_name(cluster, index)
    async with rest.connection(found.address) as client:
        found.controller.start()
        began = time.monotonic()
        await rest.create(client, "", "v1", "pods", new_pod(cluster, index))
        ready = asyncio.create_task(found.controller.ready(deadline))

        async def annotated() -> bool:
            found.controller.child.check()
            obj = msgspec.json.decode(await client.request("GET", rest.path("", "v1", "pods", namespace, name)))
            return ALLOCATED in obj["metadata"].get("annotations", {})

        await until(annotated, "first pod annotated", deadline, 0.02)
        taken = time.monotonic() - began
        return await ready, taken


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure all cluster sizes."""
    measurements: list[Measurement] = []
    for pods in settings.sizes:
        place = directory / str(pods)
        place.mkdir()
        size = f"{pods // 1000}k" if pods >= 1000 else str(pods)
        subnets = settings.subnets if pods > CIDR.num_addresses - 100 else 1
        try:
            async with world(settings, place, Cluster(pods=pods, seed=settings.seed, subnets=subnets)) as found:
                measurements += await _restarts(found, size, small=settings.small)
        except* BenchError as errors:  # continue with the other sizes
            print(f"\n   {pods} pods: FAILED", *errors.exceptions, sep="\n   ")
            measurements.append(Measurement(name=f"restart_{size}_cpu_s", value=None, most=TARGETS.get(size)))
            measurements.append(Measurement(name=f"restart_{size}_failed", value=1, most=0))
    return measurements


async def _restarts(found: World, size: str, *, small: bool) -> list[Measurement]:
    deadline = 60 + found.cluster.pods / 400
    rebuild = await start(found, deadline)
    await found.controller.stop()
    read = await baseline.reading(found.api.kubeconfig, found.nb)
    again = await start(found, deadline)
    idle = await idle_cpu(found.controller, IDLE_SECONDS[small])
    await found.controller.stop()
    ready, taken = await first_pod(found, deadline)
    await found.controller.stop()
    for what, count in sorted({**_kube("rebuild", rebuild), **_kube("restart", again)}.items()):
        print(f"   {size} pods, {what}: {count}")
    return [
        *_measurements(size, rebuild, again, read),
        Measurement(name=f"idle_{size}_cpu_s_per_min", value=idle, unit="s", most=0.5),
        Measurement(name=f"restart_{size}_first_pod_s", value=taken, unit="s", baseline=ready, most=1.5 * ready + 0.5),
    ]


def _kube(what: str, begun: Start) -> dict[str, int]:
    return {f"{what} {name}": count for name, count in begun.kube_writes.items()}


def _measurements(size: str, rebuild: Start, again: Start, read: baseline.Reading) -> list[Measurement]:
    name = f"restart_{size}"
    lag, worst = quantile({}, again.lag, 0.99), quantile({}, again.lag, 1.0)
    values: list[tuple[str, Any, str, Any, Any]] = [
        ("ready_s", again.ready, "s", read.seconds, None),
        ("quiet_s", again.quiet, "s", read.seconds, None),
        ("cpu_s", again.cpu, "s", read.cpu, TARGETS.get(size)),
        ("rss_mib", again.rss, "MiB", None, {"50k": 600, "100k": 1024}.get(size)),
        ("peak_rss_mib", again.peak, "MiB", None, None),
        ("nb_writes", again.nb_writes, "", None, 0),
        ("nb_transactions", again.nb_transactions, "", None, None),
        ("kube_writes", again.kube_writes.total(), "", None, 0),
        ("read_mib", read.bytes / (1 << 20), "MiB", None, None),
        ("loop_lag_p99_ms", None if lag is None else 1000 * lag, "ms", None, None),
        ("loop_lag_worst_ms", None if worst is None else 1000 * worst, "ms", None, 1000),
        ("foreign_cpu", again.foreign, "of machine", None, None),
    ]
    return [
        *(Measurement(name=f"{name}_{what}", value=v, unit=u, baseline=f, most=m) for what, v, u, f, m in values),
        Measurement(name=f"rebuild_{size}_quiet_s", value=rebuild.quiet, unit="s", baseline=read.seconds),
        Measurement(name=f"rebuild_{size}_cpu_s", value=rebuild.cpu, unit="s", baseline=read.cpu),
        Measurement(name=f"rebuild_{size}_kube_writes", value=rebuild.kube_writes.total()),
    ]

"""Measures a rolling update of 500 pods behind 50 Services: its writes, and the delay until the last VIP is correct.

All Services roll at once, each one pod at a time, as their Deployments would. A new pod replaces an old endpoint once
it has its address. The API server and the database are real processes; pods and kubelets are not. The rolling update
test in `tests/cluster/test_service_packets.py` checks that no request fails.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from pathlib import Path
from typing import Any

import msgspec

from bench import rest
from bench.generate import ADDRESS, Cluster, address, namespace_name, new_pod, pod_name
from bench.ovsdb import connect
from bench.processes import BenchError, Machine
from bench.report import Measurement
from bench.rest import MERGE, Rest
from bench.restart import World, start, world
from bench.settings import Settings

REPLICAS = 10
PORT, TARGET = 80, 8080
MAX_SECONDS = 60.0


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure 50 Services with 10 pods each (10 Services at small scale)."""
    services = 10 if settings.small else 50
    cluster = Cluster(pods=services * REPLICAS, namespaces=1, seed=settings.seed)
    async with world(settings, directory, cluster) as found, connect(found.nb) as raw:
        vips = Vips()
        raw.on_update = lambda params: vips.take(params[-1])
        columns = msgspec.json.encode(["OVN_Northbound", None, {"Load_Balancer": {"columns": ["vips"]}}])
        vips.take(await raw.send("monitor", columns))
        async with rest.connection(found.address) as client:
            for number in range(services):
                await _create(client, cluster, number)
        await start(found, MAX_SECONDS)
        machine, mark, before = Machine(), found.nb.mark(), await found.api.writes()
        cpu, began = found.controller.child.cpu(), time.monotonic()
        late = await asyncio.gather(*(_roll(found, vips, number) for number in range(services)))
        taken = time.monotonic() - began
        await found.controller.quiet()
        written = found.nb.written(mark)
        controller_writes = _without_the_driver(await found.api.writes() - before)
        cpu = found.controller.child.cpu() - cpu
        foreign = machine.foreign()
    pods = services * REPLICAS
    values: list[tuple[str, Any, str, float | None]] = [
        ("seconds", taken, "s", None),
        ("last_vip_ms", 1000 * max(late), "ms", None),
        ("nb_transactions", written["transactions"], "", None),
        ("vip_writes", written["Load_Balancer"], "", pods),
        ("kube_writes_per_pod", controller_writes.total() / pods, "", None),
        ("cpu_ms_per_pod", 1000 * cpu / pods, "ms", None),
        ("foreign_cpu", foreign, "of machine", None),
    ]
    return [
        Measurement(name=f"rollout_{name}", value=value, unit=unit, most=most) for name, value, unit, most in values
    ]


class Vips:
    """The current VIPs of NB's load balancers."""

    def __init__(self) -> None:
        self._rows: dict[str, dict[str, str]] = {}

    def take(self, update: Any) -> None:
        """Apply a monitor update."""
        for uuid, change in update.get("Load_Balancer", {}).items():
            self._rows[uuid] = dict(change["new"]["vips"][1]) if "new" in change else {}

    def backends(self, vip: str) -> set[str]:
        """Return the backends of a VIP."""
        return {backend for row in self._rows.values() for backend in row.get(vip, "").split(",") if backend}


def _without_the_driver(writes: Counter[str]) -> Counter[str]:
    """Remove the driver's writes, which are pods and endpoints. Pod annotations are the controller's."""
    return Counter(
        {what: count for what, count in writes.items() if "endpointslices" not in what and what not in _DRIVER}
    )


_DRIVER = ("POST core/pods", "DELETE core/pods")


def _service_ip(number: int) -> str:
    return f"10.96.1.{number + 1}"


async def _create(client: Rest, cluster: Cluster, number: int) -> None:
    """Create a Service for existing pods."""
    ip = _service_ip(number)
    meta = {"name": f"service-{number}", "namespace": namespace_name(cluster, 0)}
    ports = [{"name": "http", "port": PORT, "targetPort": TARGET, "protocol": "TCP"}]
    spec = {"clusterIP": ip, "clusterIPs": [ip], "ports": ports, "type": "ClusterIP"}
    await rest.create(
        client, "", "v1", "services", {"apiVersion": "v1", "kind": "Service", "metadata": meta, "spec": spec}
    )
    labels = {"kubernetes.io/service-name": meta["name"]}
    indexes = range(number * REPLICAS, (number + 1) * REPLICAS)
    obj = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {**meta, "labels": labels},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": TARGET, "protocol": "TCP"}],
        "endpoints": [_endpoint(cluster, index, address(index)) for index in indexes],
    }
    await rest.create(client, "discovery.k8s.io", "v1", "endpointslices", obj)


def _endpoint(cluster: Cluster, index: int, ip: str, *, ends: bool = False) -> dict[str, Any]:
    target = {"kind": "Pod", "namespace": namespace_name(cluster, index), "name": pod_name(cluster, index)}
    conditions = {"ready": not ends, "serving": True, "terminating": ends}
    return {"addresses": [ip], "conditions": conditions, "targetRef": target}


async def _roll(found: World, vips: Vips, number: int) -> float:
    """Replace all pods of a Service. Returns the seconds from the last change until the VIP reflects it."""
    cluster = found.cluster
    space = namespace_name(cluster, 0)
    running = {index: address(index) for index in range(number * REPLICAS, (number + 1) * REPLICAS)}
    place = rest.path("discovery.k8s.io", "v1", "endpointslices", space, f"service-{number}")
    async with rest.connection(found.address) as client:

        async def publish(ending: dict[int, str]) -> None:
            endpoints = [_endpoint(cluster, index, ip) for index, ip in running.items()]
            endpoints += [_endpoint(cluster, index, ip, ends=True) for index, ip in ending.items()]
            await client.request("PATCH", place, msgspec.json.encode({"endpoints": endpoints}), MERGE)

        for old in list(running):
            new = cluster.pods + old
            await rest.create(client, "", "v1", "pods", new_pod(cluster, new))
            running[new] = await _address(client, rest.path("", "v1", "pods", space, pod_name(cluster, new)))
            await publish({old: running.pop(old)})
            changed = time.monotonic()
            where = rest.path("", "v1", "pods", space, pod_name(cluster, old))
            await client.request("DELETE", where, b'{"gracePeriodSeconds":0}')
            await publish({})
    wanted = {f"{ip}:{TARGET}" for ip in running.values()}
    while vips.backends(f"{_service_ip(number)}:{PORT}") != wanted:
        if time.monotonic() > changed + MAX_SECONDS:
            raise BenchError(f"the VIP of service-{number} is not right after {MAX_SECONDS:g} s")
        await asyncio.sleep(0.002)
    return time.monotonic() - changed


async def _address(client: Rest, where: str) -> str:
    """Wait for a new pod's address, and return it."""
    ends = time.monotonic() + MAX_SECONDS
    while time.monotonic() < ends:
        annotations = msgspec.json.decode(await client.request("GET", where))["metadata"].get("annotations", {})
        if ADDRESS in annotations:
            return str(annotations[ADDRESS])
        await asyncio.sleep(0.01)
    raise BenchError(f"no address for {where} after {MAX_SECONDS:g} s")

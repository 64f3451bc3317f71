"""The scenario `ovn-settings`: what each setting of ovn-controller and ovn-northd costs, in one cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from bench.cluster import southbound_clients
from bench.cluster.scenario import controller_command, generated
from bench.cluster.site import Site, site
from bench.processes import cpu_seconds, resident
from bench.report import Measurement
from bench.settings import Settings

_TRIM_SECONDS = 5
_CACHE, _MONITOR_ALL, _TRIM = "ovn-enable-lflow-cache", "ovn-monitor-all", "ovn-trim-timeout-ms"
_NEVER = "3600000"
_VARIANTS = {
    "cache": {_CACHE: "true", _MONITOR_ALL: "false", _TRIM: _NEVER},
    "cache_trimmed": {_CACHE: "true", _MONITOR_ALL: "false", _TRIM: f"{_TRIM_SECONDS}000"},
    "no_cache_monitor_all": {_CACHE: "false", _MONITOR_ALL: "true", _TRIM: _NEVER},
    "no_cache": {_CACHE: "false", _MONITOR_ALL: "false", _TRIM: _NEVER},
}
_PODS = 5


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure the first size that was asked for, or else 10,000 pods."""
    (pods, *_) = settings.sizes_wanted or (1000 if settings.small else 10_000,)
    measurements = []
    async with site(generated(settings, pods), directory) as running, running.controller(controller_command(settings)):
        await running.workload.start()
        for name, variant in _VARIANTS.items():
            measurements += await _ovn_controller(running, name, variant)
        measurements.append(await _southbound(running, "conditional", monitor_all=False))
        measurements.append(await _southbound(running, "monitor_all", monitor_all=True))
        for threads in (1, 2):
            measurements += await _northd(running, threads)
    return measurements


async def _ovn_controller(running: Site, name: str, variant: Mapping[str, str]) -> list[Measurement]:
    """Start one node's ovn-controller with some settings, and measure it."""
    lab, meter = running.lab, running.meter
    component = lab.component("ovn-controller-node1")
    await component.stop()
    await lab.vsctl("node1", "set", "Open_vSwitch", ".", *(f"external_ids:{k}={v}" for k, v in variant.items()))
    await component.start()
    pid = meter.pids["ovn_controller"] = lab.component("ovn-controller-node1").pid or 0
    await meter.settled()
    start_seconds = cpu_seconds(pid)
    recompute = await meter.cost(lab.appctl("node1", "ovn-controller", "inc-engine/recompute"))
    new_pods = await meter.cost(_add_pods(running))
    await asyncio.sleep(_TRIM_SECONDS + 1)
    return [
        Measurement(name=f"ovn_controller_{name}_mib", value=round(resident(pid)), unit="MiB"),
        Measurement(name=f"ovn_controller_{name}_start_s", value=start_seconds, unit="s"),
        Measurement(name=f"ovn_controller_{name}_recompute_s", value=recompute.cpu["ovn_controller"], unit="s"),
        Measurement(
            name=f"ovn_controller_{name}_pod_ms", value=1000 * new_pods.cpu["ovn_controller"] / _PODS, unit="ms"
        ),
    ]


async def _southbound(running: Site, name: str, *, monitor_all: bool) -> Measurement:
    async with southbound_clients.connected(running.lab, monitor_all=monitor_all):
        await running.meter.idle()
        cost = await running.meter.cost(_add_pods(running))
    return Measurement(name=f"sb_{name}_pod_ms", value=1000 * cost.cpu["sb"] / _PODS, unit="ms")


async def _northd(running: Site, threads: int) -> list[Measurement]:
    lab, meter = running.lab, running.meter
    await lab.appctl("central", "ovn-northd", "parallel-build/set-n-threads", str(threads))
    recompute = await meter.cost(lab.appctl("central", "ovn-northd", "inc-engine/recompute"))
    building = sum(seconds for cause, seconds in recompute.recompute_seconds.items() if cause.startswith("lflow:"))
    return [
        Measurement(name=f"northd_{threads}_threads_recompute_cpu_s", value=recompute.cpu["northd"], unit="s"),
        Measurement(name=f"northd_{threads}_threads_logical_flows_s", value=building, unit="s"),
    ]


async def _add_pods(running: Site) -> None:
    for _ in range(_PODS):
        await running.workload.add_pod(running.workload.next_service())
        await running.meter.idle()

"""Grows one cluster to each number of tenants, and measures its nodes, one more tenant, and the loss of a gateway node.

The first size is the baseline of the others.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import statistics
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from ovnbridge_lab.options import Network

from bench import imports
from bench.cluster.meter import Meter
from bench.cluster.probes import Probe
from bench.cluster.scenario import controller_command
from bench.cluster.site import Site, site
from bench.report import Measurement
from bench.settings import Settings
from bench.tenants import broadcasts, churn, failover, limits, neighbour, objects, reference
from bench.tenants.population import ACTIVE, NODES, STANDBY, WORKER, Population

_AS_THE_CHART: Final = " --tenancy=strict --port-security=true --gateways-per-vpc=2"
"""The chart's defaults, and its `examples/many-vpcs.yaml`."""
_DEADLINE: Final = 1200.0
_ROUNDS: Final = 3
_IDLE_SECONDS: Final = 10.0
_REST_SECONDS: Final = 35.0
"""The daemons return free memory 30 s after their last work, and the last delayed change is written by then."""
_WORKER_PROCESSES: Final = {"ovn_controller": "ovn-controller", "vswitchd": "vswitchd", "agent": "cni"}
_STAGES: Final = (
    *("api", "controller", "nb", "northd", "sb", "ovn_controller", "vswitchd"),
    *(f"worker_{name}" for name in _WORKER_PROCESSES),
)
"""The processes that work on a new tenant until its first packet is answered. Those without a prefix are node1's."""
_SHOWN: Final = ("northd:", "lflow:")
"""The steps of ovn-northd whose recomputes are printed."""
_TARGETS: Final = {"gateway_mib": 500, "worker_mib": 150, "first_packet_estimate_s": 5}
_FLAT: Final = ("worker_mib", "new_tenant_controller_ms")
"""These may be 1.5 times their baseline."""
_PROPORTIONAL: Final = ("gateway_rules", "worker_rules", "mac_bindings")
"""These may grow a tenth faster than the tenants."""


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure all sizes. With a reference, its values are the baselines."""
    measurements = [*imports.start_times(), *await _measure_sizes(settings, directory)]
    if not settings.reference:
        return measurements
    return reference.against(measurements, await reference.baselines(settings, directory / "reference"))


@contextlib.asynccontextmanager
async def populated(
    settings: Settings, directory: Path, *, in_pairs: bool = False
) -> AsyncIterator[tuple[Site, Population, str]]:
    """Provide a cluster with its first tenants, and the address of a server outside."""
    network = Network(external=objects.EXTERNAL_CIDRS[0])
    async with site(NODES, directory, nodes=3, network=network, deadline=_DEADLINE) as running:
        await _prepare_nodes(running, settings)
        server = _start_server(running)
        async with running.controller(controller_command(settings) + _AS_THE_CHART):
            population = Population(running, settings, in_pairs=in_pairs)
            await population.start()
            yield running, population, server


async def _measure_sizes(settings: Settings, directory: Path) -> list[Measurement]:
    sizes = sorted(settings.sizes_wanted or ((30,) if settings.small else (100, 1000)))
    by_size: dict[int, list[Measurement]] = {}
    async with populated(settings, directory) as (running, population, server):
        for size in sizes:
            by_size[size] = await _measure_size(running, population, size, server, at_rest=settings.at_rest)
        if settings.churn:
            return compared(by_size) + await churn.measure(running, population, server, settings.churn)
        if settings.tenant_networks and not settings.reference:
            by_size[sizes[-1]] += await limits.measure(running)
        if settings.tenant_networks and not settings.at_rest:
            by_size[sizes[-1]] += await neighbour.measure(running, population, server)
            await asyncio.sleep(_REST_SECONDS)
            await running.meter.settled()
        if not settings.at_rest:
            gaps = await failover.silences(running.lab, ACTIVE, population.clients, server)
            by_size[sizes[-1]].append(Measurement(name="failover_silence_s", value=max(gaps), unit="s", most=5))
    return compared(by_size)


def compared(by_size: dict[int, list[Measurement]]) -> list[Measurement]:
    """Name the measurements by their size, and add the targets, of which some are ratios to the smallest size."""
    smallest = min(by_size)
    baselines = {measurement.name: measurement.value for measurement in by_size[smallest]}
    named = []
    for size, measurements in by_size.items():
        most_ratios = dict.fromkeys(_FLAT, 1.5) | dict.fromkeys(_PROPORTIONAL, round(1.1 * size / smallest, 2))
        for measurement in measurements:
            name = measurement.name
            baseline = baselines.get(name) if size != smallest else None
            most = _TARGETS.get(name, measurement.most)
            result = dataclasses.replace(measurement, name=f"tenants_{size}_{name}", baseline=baseline, most=most)
            named.append(result)
            if name in most_ratios and result.ratio is not None:
                named.append(Measurement(name=f"{result.name}_ratio", value=result.ratio, most=most_ratios[name]))
    return named


async def _prepare_nodes(running: Site, settings: Settings) -> None:
    """Give ovn-controller the setting of the chart's `examples/many-vpcs.yaml`, and measure node3's processes too."""
    lab = running.lab
    setting = f"external_ids:ovn-monitor-all={str(settings.monitor_all).lower()}"
    for node in lab.node_names:
        await lab.vsctl(node, "set", "Open_vSwitch", ".", setting)
    for name, component in _WORKER_PROCESSES.items():
        running.meter.pids[f"worker_{name}"] = lab.component(f"{component}-{WORKER}").pid or 0


def _start_server(running: Site) -> str:
    """Answer datagrams on the lab's external host, and return its address."""
    lab = running.lab
    namespace = f"/proc/{lab.component(f'cni-{STANDBY}').pid}/root/run/netns/outside"
    server = Probe("outside", "outside", lab.options.outside_addresses[0], namespace, uid="")
    running.workload.probes.serve(server)
    return server.address


async def _measure_size(
    running: Site, population: Population, size: int, server: str, *, at_rest: bool
) -> list[Measurement]:
    began = time.monotonic()
    cost = await running.meter.cost(population.grow(size))
    await running.meter.settled()
    for client in population.clients:
        await running.workload.probes.until(client, server)
    used = ", ".join(f"{name} {seconds:.0f}" for name, seconds in cost.cpu.items())
    print(f"   {size} tenants after {time.monotonic() - began:.0f} s; CPU seconds: {used}", flush=True)
    measurements = await _at_rest(running)
    return measurements if at_rest else measurements + await _new_tenant(running, population, server)


async def _at_rest(running: Site) -> list[Measurement]:
    await asyncio.sleep(_REST_SECONDS)
    memory = running.meter.memory()
    memory["gateway"] = memory["ovn_controller"] + memory["vswitchd"]
    memory["worker"] = memory["worker_ovn_controller"] + memory["worker_vswitchd"]
    bindings = await running.lab.sbctl("--bare", "--columns=_uuid", "list", "MAC_Binding")
    listed = await running.lab.nbctl("--bare", "--columns=name", "find", "Gateway_Chassis", f"chassis_name={ACTIVE}")
    dropped = await broadcasts.dropped(running.lab, ACTIVE, "br-uplink")
    if dropped:
        print(f"   over the limit of resubmits: {', '.join(dropped)}", flush=True)
    shown = (
        "gateway",
        "worker",
        "controller",
        "northd",
        "nb",
        "sb",
        "agent",
        "ovn_controller",
        "worker_ovn_controller",
    )
    return [
        *(Measurement(name=f"{name}_mib", value=round(memory[name]), unit="MiB") for name in shown),
        Measurement(name="gateway_vpcs", value=len(listed.split())),
        Measurement(name="gateway_rules", value=await running.openflow_rules(ACTIVE)),
        Measurement(name="worker_rules", value=await running.openflow_rules(WORKER)),
        Measurement(name="mac_bindings", value=len(bindings.split())),
        Measurement(name="dropped_broadcast_kinds", value=len(dropped), most=0),
    ]


async def _new_tenant(running: Site, population: Population, server: str) -> list[Measurement]:
    """Measure each process's CPU from a tenant's creation to its first answer, and the controller's until it rests.

    With a core for each daemon, the answer takes at most the sum of that CPU, and at most the time that it takes here.
    """
    meter, probes = running.meter, running.workload.probes
    await probes.prepare(_ROUNDS)
    samples: list[dict[str, float]] = []
    tenants: list[tuple[int, Probe]] = []
    idle = await _idle_shares(meter)

    async def add_tenant() -> None:
        before = meter.cpu()
        began = time.monotonic()
        tenants.append(await population.add_measured())
        await probes.until(tenants[-1][1], server)
        answered = meter.cpu()
        samples.append({f"stage_{stage}": answered[stage] - before[stage] for stage in _STAGES})
        samples[-1]["first_packet_wall"] = time.monotonic() - began

    for _ in range(_ROUNDS):
        began = time.monotonic()
        cost = await meter.cost(add_tenant())
        seconds = time.monotonic() - began
        for name in ("controller", "agent", "northd"):
            samples[-1][f"new_tenant_{name}"] = cost.cpu[name] - idle[name] * seconds
        causes = (f"{count} times {cause}" for cause, count in cost.recomputes.items() if cause.startswith(_SHOWN))
        print(f"   one more tenant: ovn-northd recomputes {'; '.join(causes)}", flush=True)
        await asyncio.sleep(_IDLE_SECONDS)
        await meter.settled()
    for tenant in tenants:
        await population.remove(*tenant)
    await asyncio.sleep(_REST_SECONDS)
    await meter.settled()
    medians = {name: statistics.median(sample[name] for sample in samples) for name in samples[0]}
    estimate = min(medians["first_packet_wall"], sum(medians[f"stage_{stage}"] for stage in _STAGES))
    return [
        *(Measurement(name=f"{name}_ms", value=1000 * seconds, unit="ms") for name, seconds in medians.items()),
        Measurement(name="first_packet_estimate_s", value=estimate, unit="s"),
    ]


async def _idle_shares(meter: Meter) -> dict[str, float]:
    """Return the share of a core that each process uses while nothing changes. It uses that while it waits, too."""
    before = meter.cpu()
    await asyncio.sleep(_IDLE_SECONDS)
    return {name: (seconds - before[name]) / _IDLE_SECONDS for name, seconds in meter.cpu().items()}

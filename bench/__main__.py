"""Runs benchmark scenarios, prints their results and saves them."""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from bench import burst, change, cni, committer, gateways, hosts, restart, rollout, services
from bench.cluster import ovn_settings
from bench.cluster import scenario as cluster
from bench.dataplane import scenario as dataplane
from bench.dataplane import vpn
from bench.processes import BenchError, calibrate
from bench.report import Measurement, Report
from bench.rest import RequestRejected
from bench.settings import Settings, profiled
from bench.stack import DEFAULT_COMMAND
from bench.tenants import connections, platform
from bench.tenants import scenario as tenants

TIMEOUT_SECONDS = 7200.0
"""Timeout for one scenario, in seconds."""
HEADLINES = ("ratio", "cpu_ms_per_pod", "p50_share", "loop_lag_p99_ms")


async def _burst(settings: Settings, directory: Path) -> list[Measurement]:
    measurements: list[Measurement] = []
    for kind in settings.apis:
        place = directory / kind
        place.mkdir()
        run = burst.against_reference if settings.reference else burst.run
        measurements += await run(settings, place, kind)
    # Names without the API kind refer to the real API server, if it was measured.
    prefixes = {measurement.name.partition(f"_{settings.apis[-1]}_")[0] for measurement in measurements}
    headlines = [
        _renamed(measurement, f"{prefix}_{what}")
        for measurement in measurements
        for prefix in sorted(prefixes)
        for what in HEADLINES
        if measurement.name == f"{prefix}_{settings.apis[-1]}_{what}"
    ]
    lags = [measurement for measurement in headlines if measurement.name.endswith("_loop_lag_p99_ms")]
    return measurements + headlines + [_renamed(lag, "loop_lag_p99_ms") for lag in lags[-1:]]


def _renamed(measurement: Measurement, name: str) -> Measurement:
    return Measurement(
        name=name,
        value=measurement.value,
        unit=measurement.unit,
        baseline=measurement.baseline,
        most=measurement.most,
        least=measurement.least,
    )


SCENARIOS: dict[str, Callable[[Settings, Path], Awaitable[list[Measurement]]]] = {
    "committer": committer.run,
    "burst": _burst,
    "restart": restart.run,
    "change": change.run,
    "gateways": gateways.run,
    "services": services.run,
    "rollout": rollout.run,
    "hosts": hosts.run,
    "cni": cni.run,
    "cluster": cluster.run,
    "ovn-settings": ovn_settings.run,
    "tenants": tenants.run,
    "platform": platform.run,
    "dataplane": dataplane.run,
    "connections": connections.run,
    "vpn": vpn.run,
}
_ONLY_BY_NAME = ("cluster", "ovn-settings", "tenants", "platform", "dataplane", "connections", "vpn")


def main() -> int:
    """Run the scenarios. Returns status 1 if one failed; a missed target is reported but is not a failure."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument(
        "names", nargs="*", metavar="SCENARIO", help=f"some of {', '.join(SCENARIOS)}; by default all but the last 5"
    )
    parser.add_argument("--scale", choices=("small", "full"), default="full", help="small finishes within a minute")
    parser.add_argument("--api", choices=("auto", "embedded", "real"), default="auto", help="API server to measure on")
    parser.add_argument("--seed", type=int, default=1, help="seed of the synthetic clusters")
    parser.add_argument("--counts", default="", help="sizes of bursts, comma separated")
    parser.add_argument("--sizes", default="", help="numbers of pods, or of tenants for `tenants`, comma separated")
    parser.add_argument(
        "--controller-command",
        default=DEFAULT_COMMAND,
        help="another controller; {kubeconfig}, {nb}, {sb} and {port} (of /metrics) are filled in",
    )
    parser.add_argument("--reference", default="", help="the baseline commit of `burst`, `cluster` and `tenants`")
    parser.add_argument("--reference-flags", default="", help="more flags for the controller of --reference")
    parser.add_argument("--wide-peers", action="store_true", help="`cluster` has policies that admit all namespaces")
    parser.add_argument("--dual-stack", action="store_true", help="the subnets of `tenants` have IPv6 too")
    parser.add_argument("--monitor-all", action="store_true", help="the nodes of `tenants` replicate all of SB")
    parser.add_argument("--tenant-networks", action="store_true", help="`tenants` have TenantNetworks, and one is busy")
    parser.add_argument("--churn", type=float, default=0, metavar="MINUTES", help="`tenants` come and go for this long")
    parser.add_argument("--at-rest", action="store_true", help="`cluster` measures only memory and OpenFlow rules")
    parser.add_argument("--subnets", type=int, default=10, help="subnets of `cluster`, and of a large `restart`")
    parser.add_argument("--ready-marker", default=None, help="text that the controller logs when it starts to write")
    parser.add_argument("--profile", type=Path, help="sample our controller's stacks into this file (see bench.hook)")
    parser.add_argument("--output", type=Path, default=Path("build/bench.json"))
    parser.add_argument("--keep", action="store_true", help="keep the directory with logs")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in SCENARIOS]:
        parser.error(f"unknown scenario {', '.join(unknown)}")
    command = arguments.controller_command
    marker = arguments.ready_marker
    if marker is None:
        marker = "leading" if command == DEFAULT_COMMAND else ""
    if arguments.profile:
        command, marker = profiled(arguments.profile.absolute()), "leading"
    settings = Settings(
        small=arguments.scale == "small",
        seed=arguments.seed,
        command=command,
        marker=marker,
        api=arguments.api,
        sizes_wanted=tuple(int(size) for size in arguments.sizes.split(",") if size),
        counts_wanted=tuple(int(count) for count in arguments.counts.split(",") if count),
        output=arguments.output,
        reference=arguments.reference,
        reference_flags=arguments.reference_flags,
        subnets=arguments.subnets,
        wide_peers=arguments.wide_peers,
        at_rest=arguments.at_rest,
        dual_stack=arguments.dual_stack,
        monitor_all=arguments.monitor_all,
        tenant_networks=arguments.tenant_networks,
        churn=arguments.churn,
    )
    names = arguments.names or [name for name in SCENARIOS if name not in _ONLY_BY_NAME]
    return asyncio.run(_run(settings, names, keep=arguments.keep))


async def _run(settings: Settings, names: list[str], *, keep: bool) -> int:
    report, failed = Report(settings.command_line), False
    directory = Path(tempfile.mkdtemp(prefix="bench-", dir="/tmp"))
    speed = [calibrate()]
    print(f"bench: {', '.join(names)}; files in {directory}; load {os.getloadavg()[0]:.1f}", flush=True)
    try:
        for name in names:
            place = directory / name
            place.mkdir()
            began = time.monotonic()
            try:
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    report.add(name, await SCENARIOS[name](settings, place))
            except* (BenchError, RequestRejected, OSError) as errors:  # a time-out is an OSError
                failed = True
                print(f"\n== {name} FAILED after {time.monotonic() - began:.0f} s", *errors.exceptions, sep="\n   ")
            speed.append(calibrate())
        report.add("machine", [Measurement(name="calibration_ms", value=max(speed), unit="ms", baseline=min(speed))])
        report.write(settings.output)
        print(f"\nresults in {settings.output}; missed: {', '.join(f.name for f in report.missed()) or 'none'}")
    finally:
        if not (keep or failed):
            shutil.rmtree(directory, ignore_errors=True)
    return int(failed or any(name.endswith("_failed") for name in report.measurements))


if __name__ == "__main__":
    sys.exit(main())

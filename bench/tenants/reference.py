"""Runs the scenario with another commit's product and lab, and with Debian's ovn-northd, as the baseline."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import Final

from bench import commits
from bench.processes import BenchError
from bench.report import Measurement
from bench.settings import Settings
from bench.stack import ROOT

_MOST_RATIOS: Final = {
    "new_tenant_northd_ms": 0.2,
    "first_packet_wall_ms": 0.35,
    "failover_silence_s": 0.6,
    "_mib": 1.1,
    "_start_ms": 0.2,
}
"""The targets, by the end of a measurement's name."""


async def baselines(settings: Settings, directory: Path) -> dict[str, float]:
    """Return the values of `settings.reference` by name."""
    programs = directory / "bin"
    programs.mkdir(parents=True)
    commits.unpack(settings.reference, directory, "--exclude=tests", "--exclude=bench")
    commits.build_plug_in(directory)
    shutil.copytree(ROOT / "bench", directory / "bench")
    if packages := os.environ.get("OVNBRIDGE_IMAGE_PROGRAMS"):
        (programs / "ovn-northd").symlink_to(f"{packages}/usr/bin/ovn-northd")
    output = directory / "bench.json"
    command = dataclasses.replace(settings, reference="").command_line.format(scenario="tenants")
    variables = {"PYTHONPATH": f"{directory}:{directory}/lab", "PATH": f"{programs}:{os.environ['PATH']}"}
    process = await asyncio.create_subprocess_exec(
        sys.executable, *shlex.split(command)[1:], f"--output={output}", cwd=directory, env=os.environ | variables
    )
    if await process.wait():
        raise BenchError(f"the run of {settings.reference} has failed")
    return dict(json.loads(output.read_text()))


def against(measurements: list[Measurement], values: dict[str, float]) -> list[Measurement]:
    """Give the measurements these baselines, and the targets that follow from them."""
    compared = []
    for measurement in measurements:
        baseline = values.get(measurement.name)
        ratio = next((most for end, most in _MOST_RATIOS.items() if measurement.name.endswith(end)), None)
        most = round(ratio * baseline, 2) if ratio and baseline else measurement.most
        compared.append(dataclasses.replace(measurement, baseline=baseline, most=most))
    return compared

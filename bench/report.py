"""Measurement results: a value, its baseline, its target, and the command that repeats it.

`build/bench.json` is one flat object. `NAME` is the value, and `NAME.floor` (the baseline), `NAME.ratio`,
`NAME.target`, `NAME.met`, `NAME.unit` and `NAME.command` describe it.
"""

from __future__ import annotations

import dataclasses
import json
import os
import platform
from collections.abc import Iterable
from pathlib import Path
from typing import TypeAlias

Number: TypeAlias = int | float | None


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Measurement:
    """One value. `most` and `least` are targets; `baseline` is the same operation with bare servers and clients."""

    name: str
    value: Number
    unit: str = ""
    baseline: Number = None
    most: Number = None
    least: Number = None

    @property
    def ratio(self) -> Number:
        """The value divided by the baseline."""
        if self.value is None or not self.baseline:
            return None
        return self.value / self.baseline

    @property
    def met(self) -> bool | None:
        """Whether the target is met; None without a target or a value."""
        if self.value is None or (self.most is None and self.least is None):
            return None
        return (self.most is None or self.value <= self.most) and (self.least is None or self.value >= self.least)

    @property
    def target(self) -> str:
        """The target as text."""
        if self.most is not None:
            return f"<= {self.most:g}"
        return f">= {self.least:g}" if self.least is not None else ""


class Report:
    """All measurements of a run, in order."""

    def __init__(self, command: str) -> None:
        self.command = command
        self.measurements: dict[str, Measurement] = {}
        self.commands: dict[str, str] = {}

    def add(self, scenario: str, measurements: Iterable[Measurement]) -> None:
        """Record and print the measurements of a scenario."""
        fresh = list(measurements)
        for measurement in fresh:
            self.measurements[measurement.name] = measurement
            self.commands[measurement.name] = self.command.format(scenario=scenario)
        print(f"\n== {scenario}: {self.command.format(scenario=scenario)}")
        print(table(fresh), flush=True)

    def missed(self) -> list[Measurement]:
        """The measurements that miss their targets."""
        return [measurement for measurement in self.measurements.values() if measurement.met is False]

    def flat(self) -> dict[str, str | Number | bool]:
        """Return the measurements as a flat JSON object."""
        found: dict[str, str | Number | bool] = {
            "machine": f"{platform.machine()}, {os.cpu_count()} CPUs, Linux {platform.release()}",
            "python": platform.python_version(),
        }
        for name, measurement in self.measurements.items():
            more = {
                "floor": measurement.baseline,
                "ratio": rounded(measurement.ratio),
                "target": measurement.target or None,
                "met": measurement.met,
                "unit": measurement.unit or None,
                "command": self.commands[name],
            }
            found[name] = rounded(measurement.value)
            found |= {f"{name}.{what}": value for what, value in more.items() if value is not None}
        return found

    def write(self, file: Path) -> None:
        """Save the report as JSON. Earlier measurements that this run did not repeat are kept."""
        file.parent.mkdir(parents=True, exist_ok=True)
        before: dict[str, object] = {}
        if file.exists():
            try:
                before = json.loads(file.read_text())
            except ValueError:
                before = {}
        fresh = self.flat()
        kept = {key: value for key, value in before.items() if key.partition(".")[0] not in self.measurements}
        file.write_text(json.dumps({**kept, **fresh}, indent=1) + "\n")


def rounded(value: Number) -> Number:
    """Round to four significant digits. Integers stay exact."""
    if value is None or isinstance(value, int):
        return value
    return float(f"{value:.4g}")


def table(measurements: Iterable[Measurement]) -> str:
    """Format measurements as a table."""
    rows = [("measurement", "value", "baseline", "ratio", "target", "")]
    for measurement in measurements:
        value = "none" if measurement.value is None else f"{rounded(measurement.value):,} {measurement.unit}".strip()
        baseline = "" if measurement.baseline is None else f"{rounded(measurement.baseline):,}"
        ratio = "" if measurement.ratio is None else f"{measurement.ratio:.2f}"
        verdict = {True: "met", False: "MISSED", None: ""}[measurement.met]
        rows.append((measurement.name, value, baseline, ratio, measurement.target, verdict))
    widths = [max(len(row[column]) for row in rows) for column in range(6)]
    lines = []
    for row in rows:
        cells = [row[0].ljust(widths[0])] + [cell.rjust(width) for cell, width in zip(row[1:5], widths[1:5])]
        lines.append("  ".join([*cells, row[5]]).rstrip())
    return "\n".join(lines)

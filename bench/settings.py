"""The options of a bench run."""

from __future__ import annotations

import dataclasses
import shlex
from pathlib import Path

from bench import commits
from bench.stack import DEFAULT_COMMAND, PYTHON, real_available


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The options that every scenario receives."""

    small: bool = True
    seed: int = 1
    command: str = DEFAULT_COMMAND
    marker: str = "leading"
    api: str = "auto"
    sizes_wanted: tuple[int, ...] = ()
    counts_wanted: tuple[int, ...] = ()
    output: Path = Path("build/bench.json")
    reference: str = ""
    reference_flags: str = ""
    subnets: int = 10
    wide_peers: bool = False
    at_rest: bool = False
    dual_stack: bool = False
    monitor_all: bool = False
    tenant_networks: bool = False
    churn: float = 0.0

    @property
    def apis(self) -> tuple[str, ...]:
        """Kinds of API server on which bursts are measured."""
        if self.api != "auto":
            return (self.api,)
        return ("embedded", "real") if not self.small and real_available() else ("embedded",)

    @property
    def counts(self) -> tuple[int, ...]:
        """Numbers of pods in a burst."""
        return self.counts_wanted or ((1000,) if self.small else (1000, 5000))

    @property
    def sizes(self) -> tuple[int, ...]:
        """Numbers of pods at a restart."""
        if self.sizes_wanted:
            return self.sizes_wanted
        if self.small:
            return (1000,)
        return (1000, 5000) if self.api == "real" else (1000, 10_000, 50_000)

    @property
    def command_line(self) -> str:
        """The command that repeats a scenario, with a placeholder for its name."""
        parts = ["python -m bench {scenario}", f"--scale {'small' if self.small else 'full'}", f"--seed {self.seed}"]
        if self.api != "auto":
            parts.append(f"--api {self.api}")
        if self.counts_wanted:
            parts.append("--counts " + ",".join(map(str, self.counts_wanted)))
        if self.sizes_wanted:
            parts.append("--sizes " + ",".join(map(str, self.sizes_wanted)))
        if self.subnets != 10:
            parts.append(f"--subnets {self.subnets}")
        if self.churn:
            parts.append(f"--churn {self.churn:g}")
        if self.reference:
            parts.append(f"--reference {self.reference}")
        if self.reference_flags:
            parts.append(f"--reference-flags={shlex.quote(self.reference_flags)}")
        switches = ("wide_peers", "at_rest", "dual_stack", "monitor_all", "tenant_networks")
        parts += [f"--{name.replace('_', '-')}" for name in switches if getattr(self, name)]
        if self.command != DEFAULT_COMMAND:
            parts.append("--controller-command " + shlex.quote(self.command).replace("{", "{{").replace("}", "}}"))
        return " ".join(parts)


def reference_command(commit: str, directory: Path) -> str:
    """Unpack the package of a commit, and return the command that runs its controller."""
    commits.unpack(commit, directory, "ovnbridge")
    return f"env -C {shlex.quote(str(directory))} PYTHONPATH= {DEFAULT_COMMAND}"


def profiled(file: Path) -> str:
    """Return the command that runs the controller under the profiler of `hook`."""
    return DEFAULT_COMMAND.replace(
        f"{PYTHON} -m ovnbridge", f"env BENCH_PROFILE={shlex.quote(str(file))} {PYTHON} -m bench.hook"
    )

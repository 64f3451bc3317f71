"""Measures the memory of an idle controller and node agent, against those of an earlier commit.

Each runs in its own commit's lab, with one node and no pods. Run it under `tools/with-image-programs`.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path

from bench import commits
from bench.processes import resident
from bench.report import Measurement, table
from bench.stack import ROOT

_ROLES = ("controller", "cni")
_SETTLE_SECONDS = 10


def _unpack(commit: str, directory: Path) -> None:
    """Write a commit's files, with metadata that hides the roles and commands of the installed package."""
    commits.unpack(commit, directory, "--exclude=tests")
    commits.build_plug_in(directory)
    lines = []
    for project in directory.glob("**/pyproject.toml"):
        groups = tomllib.loads(project.read_text())["project"].get("entry-points", {})
        for group, entry_points in groups.items():
            lines += [f"[{group}]", *(f"{name} = {target}" for name, target in entry_points.items())]
    metadata = directory / "ovnbridge-0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: ovnbridge\nVersion: 0\n")
    (metadata / "entry_points.txt").write_text("\n".join(lines))


def _process_of(role: str, lab: str) -> int:
    for command_line in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            words = command_line.read_text().split("\0")
            is_role = words[1:4] == ["-m", "ovnbridge", f"--role={role}"]
            if is_role and any(f"/{lab}/" in word for word in words):
                return int(command_line.parent.name)
    raise LookupError(f"lab {lab} has no process of the role {role}")


def _measure(tree: Path, *lab_flags: str) -> dict[str, float]:
    """Return the resident memory of each role in MiB."""
    name = f"idle{os.getpid()}"
    environment = os.environ | {"PYTHONPATH": f"{tree}:{tree}/lab"}

    def run(*arguments: str) -> None:
        subprocess.run([sys.executable, *arguments], cwd=tree, env=environment, check=True, stdout=subprocess.DEVNULL)

    run("-m", "compileall", "-q", "ovnbridge")  # as in the image; compiling at the start would take memory
    run("-m", "ovnbridge", "lab", "up", f"--name={name}", "--nodes=1", *lab_flags)
    try:
        time.sleep(_SETTLE_SECONDS)
        return {role: resident(_process_of(role, name)) for role in _ROLES}
    finally:
        run("-m", "ovnbridge", "lab", "down", f"--name={name}")


def main() -> None:
    """Print both roles' memory, with that of the reference as the baseline."""
    parser = argparse.ArgumentParser(prog="python -m bench.idle", description=__doc__)
    parser.add_argument("--reference", default="13d37ee", help="the commit to compare with; by default release 0.1.0")
    reference = parser.parse_args().reference
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="reference-") as directory:
        _unpack(reference, Path(directory))
        baselines = _measure(Path(directory))
    sizes = _measure(ROOT, "--chart-defaults")
    print(
        table(
            Measurement(name=f"{role}_mib", value=sizes[role], unit="MiB", baseline=baselines[role]) for role in _ROLES
        )
    )


if __name__ == "__main__":
    main()

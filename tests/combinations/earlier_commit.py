"""Runs the command with the product of an earlier commit, and with this tree's lab and test."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run_with_product_of(commit, arguments, module="tests.combinations"):
    """Return the exit status of the command."""
    # The lab's pods have a /tmp of their own, and gateway pods run the product.
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build", prefix="product-") as name:
        directory = Path(name)
        archive = subprocess.run(["git", "-C", ROOT, "archive", commit], stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "-x", "-C", directory, "--exclude=tests", "--exclude=lab"], input=archive, check=True)
        for part in ("lab", "tests/support", "tests/combinations"):
            shutil.copytree(ROOT / part, directory / part)
        shutil.copy(ROOT / "ovnbridge/ovn/malloc.py", directory / "ovnbridge/ovn")  # This tree's lab imports it.
        build_plug_in = ["make", "-s", "-C", directory / "cni-shim", "all", "OUT=../build/cni-shim"]
        subprocess.run(build_plug_in, check=True, stdout=subprocess.DEVNULL)
        import_path = f"{directory}:{directory}/lab"
        _write_entry_points(directory)
        _write_program(directory / "bin/ovnbridge", import_path)
        environment = os.environ | {"PYTHONPATH": import_path, "PATH": f"{directory}/bin:{os.environ['PATH']}"}
        command = [sys.executable, "-m", module, *arguments]
        return subprocess.run(command, cwd=directory, env=environment, check=False).returncode


def _write_entry_points(directory):
    """Hide the installed package's roles and commands, which may name modules that the commit lacks."""
    groups = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["entry-points"]
    lines = []
    for group, entry_points in groups.items():
        lines += [f"[{group}]", *(f"{name} = {target}" for name, target in entry_points.items())]
    metadata = directory / "ovnbridge-0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: ovnbridge\nVersion: 0\n")
    (metadata / "entry_points.txt").write_text("\n".join(lines))


def _write_program(path, import_path):
    """Write the `ovnbridge` that gateway pods find. They get no PYTHONPATH."""
    path.parent.mkdir()
    command = shlex.join(["env", f"PYTHONPATH={import_path}", sys.executable, "-m", "ovnbridge"])
    path.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
    path.chmod(0o755)

"""Writes the files of another commit, for comparisons in one run."""

from __future__ import annotations

import subprocess
from pathlib import Path

_ROOT = Path(__file__).resolve().parents[1]


def unpack(commit: str, directory: Path, *selection: str) -> None:
    """Write a commit's files. `selection` are arguments of tar, such as a folder or `--exclude=tests`."""
    archive = subprocess.run(["git", "-C", _ROOT, "archive", commit], stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", directory, *selection], input=archive, check=True)


def build_plug_in(directory: Path) -> None:
    """Compile the CNI plug-in of an unpacked commit."""
    target = "OUT=../build/cni-shim"
    subprocess.run(["make", "-s", "-C", directory / "cni-shim", "all", target], check=True, stdout=subprocess.DEVNULL)

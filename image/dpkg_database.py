"""Writes dpkg's database for packages that were unpacked without dpkg. Scanners find an image's packages there."""

from __future__ import annotations

import os
import subprocess
import tarfile
from collections.abc import Iterable
from pathlib import Path


def write_database(root: Path, archives: Iterable[Path]) -> None:
    """Record each .deb file as installed below `root`, with those of its files that are there."""
    database = root / "var/lib/dpkg"
    (database / "info").mkdir(parents=True, exist_ok=True)
    (database / "info/format").write_text("1\n")  # the lists of libraries have their architecture in their names
    paragraphs = []
    for archive in sorted(archives):
        paragraphs.append(f"{_dpkg_deb('--field', archive).rstrip()}\nStatus: install ok installed\n")
        name = _dpkg_deb("--show", "--showformat=${binary:Package}", archive)
        present = (path for path in _paths(archive) if os.path.lexists(root / path))
        (database / "info" / f"{name}.list").write_text("".join(f"/{path}\n" for path in present))
    (database / "status").write_text("\n".join(paragraphs))


def _paths(archive: Path) -> list[str]:
    with (
        subprocess.Popen(["dpkg-deb", "--fsys-tarfile", archive], stdout=subprocess.PIPE) as unpacking,
        tarfile.open(fileobj=unpacking.stdout, mode="r|") as content,
    ):
        return [member.name.removeprefix("./") for member in content]


def _dpkg_deb(*arguments: str | Path) -> str:
    return subprocess.run(["dpkg-deb", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout

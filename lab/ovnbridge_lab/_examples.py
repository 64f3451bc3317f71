"""Finds the manifests of `lab run`: the user's files, and the examples that come with the package."""

from __future__ import annotations

from pathlib import Path

import ovnbridge
from ovnbridge_lab.errors import LabError


def directory() -> Path:
    """Return the examples' directory: inside the package in an installation, and beside it in a source tree."""
    package = Path(ovnbridge.__file__).parent
    packaged = package / "examples"
    return packaged if packaged.is_dir() else package.parent / "examples"


def locate(file: str) -> str:
    """Return what kubectl takes for a file. `examples/NAME` may also be a packaged example. Raises LabError."""
    path = Path(file)
    if path.exists() or "://" in file:
        return file
    example = directory() / path.name
    if path.parent != Path("examples"):
        raise LabError(f"there is no file {file}")
    if not example.exists():
        names = ", ".join(sorted(other.name for other in directory().glob("*.yaml")))
        raise LabError(f"there is no file {file}. The package has these examples: {names}")
    return str(example)

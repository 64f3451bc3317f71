"""The examples that come with the package: `lab run` finds them, and `lab examples` copies them."""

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


def copy_to(target: Path) -> list[Path]:
    """Copy the examples that a directory lacks. Returns its files that differ from an example. Raises LabError."""
    edited = []
    try:
        target.mkdir(parents=True, exist_ok=True)
        for example in sorted(directory().glob("*.yaml")):
            copy = target / example.name
            if not copy.exists():
                copy.write_bytes(example.read_bytes())
            elif copy.read_bytes() != example.read_bytes():
                edited.append(copy)
    except OSError as error:
        raise LabError(f"cannot copy the examples: {error}. Name another directory") from error
    return edited

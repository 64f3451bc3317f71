"""Installs Python packages for the image's interpreter and processor, with the host's pip."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path
from typing import Final

import cache
from bytecode import PYTHON
from debian_archive import Processor
from messages import progress
from packaging.requirements import Requirement

REQUIREMENTS: Final = Path(__file__).resolve().parent.parent / "requirements.lock"
SITE: Final = "usr/lib/python3/dist-packages"
PIP: Final = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
WITHOUT_WHEEL: Final = ("ovs==", "quantile-python==")


def locked_wheels(processor: Processor) -> Path:
    """Return a directory of the cache that has a wheel for each package of `requirements.lock`."""
    key = cache.key(Path(__file__).read_text(), REQUIREMENTS.read_text(), PYTHON, version("setuptools"))
    target = cache.directory() / "wheels" / f"{processor.debian}-{key}"
    return cache.make_once(target, lambda new: _download(processor, new))


def install(processor: Processor, wheels: Path, site: Path) -> None:
    """Install a directory of wheels, without the files in which pip writes paths of the host."""
    options = ["--no-index", "--no-compile", "--upgrade", "--root-user-action=ignore", *_for_image(processor)]
    subprocess.run([*PIP, "install", *options, "--target", site, *sorted(wheels.glob("*.whl"))], check=True)
    shutil.rmtree(site / "bin", ignore_errors=True)
    for origin in list(site.glob("*.dist-info/direct_url.json")):
        origin.unlink()
        record = origin.with_name("RECORD")
        removed = ("../", f"{origin.relative_to(site)},")
        lines = record.read_text().splitlines(keepends=True)
        record.write_text("".join(line for line in lines if not line.startswith(removed)))


def requirements_of_image(lock: str, processor: Processor) -> Iterator[str]:
    """Yield the lines of a lock that apply in the image. pip would evaluate their markers for the host."""
    image = {"python_version": PYTHON, "python_full_version": f"{PYTHON}.0", "platform_machine": processor.machine}
    for line in lock.replace("\\\n", "").splitlines():
        text, option, hashes = line.partition("--hash")
        requirement = Requirement(text.strip())
        if requirement.marker is None or requirement.marker.evaluate(image):
            yield f"{requirement.name}{requirement.specifier} {option}{hashes}\n"


def _download(processor: Processor, target: Path) -> None:
    progress("downloading Python packages")
    lines = list(requirements_of_image(REQUIREMENTS.read_text(), processor))
    with tempfile.TemporaryDirectory() as work:
        wheels = Path(work, "wheels.lock")
        wheels.write_text("".join(line for line in lines if not line.startswith(WITHOUT_WHEEL)))
        download = [*PIP, "download", "--require-hashes", *_for_image(processor)]
        subprocess.run([*download, "-d", target, "-r", wheels], check=True)
        # These are pure Python. The locked setuptools builds them, because a wheel names the version of its builder.
        sources = Path(work, "sources.lock")
        sources.write_text("".join(line for line in lines if line.startswith(WITHOUT_WHEEL)))
        build = [*PIP, "wheel", "--require-hashes", "--no-deps", "--no-build-isolation", "--no-cache-dir"]
        environment = {**os.environ, "CC": "false"}  # python-ovs then skips its optional C extension
        subprocess.run([*build, "-w", target, "-r", sources], check=True, env=environment)


def _for_image(processor: Processor) -> list[str]:
    platforms = ("manylinux_2_17", "manylinux_2_28", "manylinux_2_34", "manylinux2014")
    options = ["--no-deps", "--only-binary=:all:", f"--python-version={PYTHON}", "--implementation=cp"]
    return options + [f"--platform={platform}_{processor.machine}" for platform in platforms]

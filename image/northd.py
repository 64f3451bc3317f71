"""Compiles the image's ovn-northd with `northd.patch`, which explains the defect that it corrects.

The host may have another processor and other libraries than the image. So its compiler gets a sysroot: a directory
with the headers and libraries of the image's Debian release. `build-northd` does the rest, as it does for Dockerfile.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

from debian_archive import SUITE, Apt, Processor, source_version, unpack

SCRIPT: Final = Path(__file__).resolve().with_name("build-northd")
PATCH: Final = SCRIPT.with_name("northd.patch")
PROGRAM: Final = "usr/bin/ovn-northd"
LIBRARIES: Final = ("libc6-dev", "libcap-ng-dev", "libssl-dev", "libunbound-dev")
TOOLS: Final = {"automake": "automake", "libtoolize": "libtool", "pkg-config": "pkgconf", "dpkg-source": "dpkg-dev"}
"""The programs that the host needs besides a compiler, and the Debian package of each."""


def patched_root(processor: Processor, work: Path, archives: Path) -> Path | None:
    """Return the files that replace those of the packages in `archives`, or None if Debian's ovn-northd stays."""
    if not _is_enabled():
        return None
    versions = [source_version(archives, package) for package in ("ovn-central", "openvswitch-switch")]
    root, stamp = work / "root", work / "stamp"
    state = "\n".join([SUITE, *versions, SCRIPT.read_text(), PATCH.read_text()])
    if not stamp.exists() or stamp.read_text() != state:
        _require_tools()
        shutil.rmtree(work, ignore_errors=True)
        _compile(processor, versions, work / "temporary", root)
        stamp.write_text(state)
    return root if (root / PROGRAM).exists() else None


def _is_enabled() -> bool:
    setting = os.environ.get("PATCH_NORTHD") or "yes"
    if setting not in ("yes", "no"):
        sys.exit(f"PATCH_NORTHD is {setting}: set it to yes or no, or unset it")
    return setting == "yes"


def _require_tools() -> None:
    if missing := [package for program, package in TOOLS.items() if shutil.which(program) is None]:
        sys.exit(f"image/build.py: to compile ovn-northd, run `apt-get install {' '.join(missing)}`, or use Dockerfile")


def _compile(processor: Processor, versions: list[str], directory: Path, root: Path) -> None:
    print(f"== patching ovn-northd {versions[0]} for {processor.debian}; this takes minutes, once", file=sys.stderr)
    apt = Apt(processor, directory / "apt")
    apt.update(with_sources=True)
    sysroot = directory / "sysroot"
    unpack(apt.download(LIBRARIES), sysroot)
    done = subprocess.run(
        [SCRIPT, *versions, root, *apt.options],
        cwd=directory,
        env={**os.environ, **_toolchain(processor, sysroot)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode:
        last_lines = "\n".join(done.stdout.splitlines()[-30:])
        sys.exit(
            f"{last_lines}\nimage/build.py: cannot compile ovn-northd in {directory}. "
            "If Debian no longer has this version, remove build/image. "
            "PATCH_NORTHD=no keeps Debian's ovn-northd, with the defect that image/northd.patch describes."
        )
    shutil.rmtree(directory)


def _toolchain(processor: Processor, sysroot: Path) -> dict[str, str]:
    """Return the environment in which `configure` finds the sysroot's libraries, and not the host's."""
    triplet = f"{processor.machine}-linux-gnu"
    libraries = sysroot / "usr/lib" / triplet
    # Debian's compilers search some directories of the host before those of --sysroot.
    search_first = f"-isystem {sysroot}/usr/include/{triplet} -isystem {sysroot}/usr/include -B{libraries}"
    return {
        "CC": f"{processor.compiler} --sysroot={sysroot} {search_first}",
        "LDFLAGS": f"-Wl,-rpath-link,{libraries}",
        "HOST": triplet,
        "PKG_CONFIG_LIBDIR": f"{libraries}/pkgconfig",
        "PYTHON3": sys.executable,
    }

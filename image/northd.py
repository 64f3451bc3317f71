"""Compiles the image's ovn-northd with `northd.patch`, which explains the defect that it corrects.

The host may have another processor and other libraries than the image. So its compiler gets a sysroot: a directory
with the headers and libraries of the image's Debian release. `build-northd` does the rest. The user's cache keeps the
program under a digest of the sources, the sysroot, the patch, the script and the compiler.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import cache
from debian_archive import Processor, unpack
from debian_lock import File
from downloads import location
from fetch import fetch, locked_files
from messages import progress

SCRIPT: Final = Path(__file__).resolve().with_name("build-northd")
PATCH: Final = SCRIPT.with_name("northd.patch")
SYSTEM_PACKAGES: Final = SCRIPT.parent.parent / "tools" / "system-packages"
PROGRAM: Final = "usr/bin/ovn-northd"
TOOLS: Final = {"automake": "automake", "libtoolize": "libtool", "pkg-config": "pkgconf", "dpkg-source": "dpkg-dev"}
"""The programs that the host needs besides a compiler, and the Debian package of each."""


def is_patched() -> bool:
    """Return the setting PATCH_NORTHD."""
    setting = os.environ.get("PATCH_NORTHD") or "yes"
    if setting not in ("yes", "no"):
        sys.exit(f"PATCH_NORTHD is {setting}: set it to yes or no, or unset it")
    return setting == "yes"


def patched_root(processor: Processor, files: Sequence[File]) -> Path | None:
    """Return the files that replace those of an image's packages, or None if Debian's ovn-northd stays."""
    if not is_patched():
        return None
    descriptions = {file.package: file for file in files if file.name.endswith(".dsc")}
    ovn = descriptions["ovn"]
    sources = (ovn, descriptions["openvswitch"])
    libraries = fetch("northd-libraries", processor)
    key = cache.key(
        *(file.sha256 for file in (*sources, *libraries)),
        SCRIPT.read_text(),
        PATCH.read_text(),
        subprocess.check_output([processor.compiler, "--version"], text=True).splitlines()[0],
        *_toolchain(processor, Path("sysroot")).values(),
    )
    root = cache.directory() / "northd" / f"{processor.debian}-{key}"
    cache.make_once(root, lambda new: _compile(processor, sources, libraries, new))
    if (root / PROGRAM).exists():
        return root
    if any(file.sha256 == ovn.sha256 for file in locked_files("image", processor)):
        sys.exit(
            f"image/northd.patch does not apply to the locked OVN {ovn.version}. "
            "Adapt the patch, or remove it if OVN has the fix. docs/develop/ovn.md says how to find out."
        )
    progress(f"warning: image/northd.patch does not apply to the mirror's OVN {ovn.version}. Debian's ovn-northd stays")
    return None


def _install_tools() -> None:
    missing = [package for program, package in TOOLS.items() if shutil.which(program) is None]
    if missing and subprocess.run([SYSTEM_PACKAGES, "--only", *missing], stdout=sys.stderr).returncode:
        sys.exit("The patched ovn-northd cannot be compiled without these packages.")


def _compile(processor: Processor, sources: Sequence[File], libraries: Sequence[File], root: Path) -> None:
    _install_tools()
    progress(f"patching ovn-northd {sources[0].version} for {processor.debian}; this takes minutes, once")
    directory = Path(tempfile.mkdtemp(prefix="ovn-northd-")).resolve()
    sysroot = directory / "sysroot"
    unpack(map(location, libraries), sysroot)
    # The user's CFLAGS, locale and the like would change the program, and not its digest in the cache.
    environment = {"PATH": os.environ["PATH"], "PYTHON3": sys.executable, **_toolchain(processor, sysroot)}
    done = subprocess.run(
        [SCRIPT, *map(location, sources), root],
        cwd=directory,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    if done.returncode:
        last_lines = "\n".join(done.stdout.splitlines()[-30:])
        sys.exit(
            f"{last_lines}\nimage/build.py: cannot compile ovn-northd in {directory}. "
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
    }

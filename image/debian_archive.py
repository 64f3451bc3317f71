"""Debian's archive: its processors, the host's mirror of it, and how to unpack its packages without root."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

SUITE: Final = "trixie"
DEFAULT_MIRROR: Final = "http://deb.debian.org"
_MIRROR_LIST: Final = "mirror+file:"


class Processor(NamedTuple):
    """The names of one CPU architecture in Debian, in Python wheels and for the C compiler."""

    debian: str
    machine: str

    @property
    def compiler(self) -> str:
        return "cc" if os.uname().machine == self.machine else f"{self.machine}-linux-gnu-gcc"


PROCESSORS: Final = {"amd64": Processor("amd64", "x86_64"), "arm64": Processor("arm64", "aarch64")}


def host_processor() -> Processor:
    """Return the processor of this machine."""
    machine = os.uname().machine
    for processor in PROCESSORS.values():
        if processor.machine == machine:
            return processor
    sys.exit(f"This machine is {machine}. Build on {' or '.join(PROCESSORS)}.")


def mirror(archive: str) -> str:
    """Return the mirror of `debian` or `debian-security`: DEBIAN_MIRROR/ARCHIVE, the host's, or Debian's default."""
    if shutil.which("apt-get") is None:
        sys.exit("The build downloads with apt, which this host lacks. Use Debian or Ubuntu, or the Dockerfile.")
    if given := os.environ.get("DEBIAN_MIRROR"):
        return f"{given.rstrip('/')}/{archive}"
    for address in _host_mirrors():
        if address.endswith(f"/{archive}"):
            return address
    return f"{DEFAULT_MIRROR}/{archive}"


def _host_mirrors() -> Iterator[str]:
    """Yield the addresses from which the host's apt takes its distribution."""
    columns = "--format=$(REPO_URI) $(RELEASE) $(SOURCESENTRY)"
    command = ["apt-get", "indextargets", "--no-release-info", columns, "Identifier: Packages", "Component: main"]
    for line in subprocess.run(command, stdout=subprocess.PIPE, text=True).stdout.splitlines():
        address, suite, entry = line.split(maxsplit=2)
        # The repositories of many vendors end in /debian too. They have files of their own, and only one suite.
        in_usual_file = Path(entry).name.startswith(("sources.list:", "debian."))
        if not in_usual_file and not suite.endswith(("-updates", "-security")):
            continue
        address = address.rstrip("/")
        if address.startswith(_MIRROR_LIST):
            yield from _listed_mirrors(Path(address.removeprefix(_MIRROR_LIST)))
        else:
            yield address


def _listed_mirrors(listing: Path) -> Iterator[str]:
    """Yield the addresses in a file of apt-transport-mirror(1), as Debian's cloud images have it."""
    if not listing.is_file():
        return
    for line in listing.read_text().splitlines():
        if line.strip() and not line.startswith("#"):
            yield line.split()[0].rstrip("/")


def unpack(archives: Iterable[Path], root: Path) -> None:
    """Fill a new or empty directory with the contents of .deb files. Their scripts do not run."""
    for folder in ("bin", "sbin", "lib", "lib64"):  # these are symbolic links in Debian
        (root / "usr" / folder).mkdir(parents=True)
        (root / folder).symlink_to(f"usr/{folder}")
    # Without the last two options, the result would depend on whether root runs tar.
    extract = ["tar", "-x", "-C", os.fspath(root), "--keep-directory-symlink", "--no-same-owner", "--same-permissions"]
    for archive in archives:
        with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", archive], stdout=subprocess.PIPE) as content:
            subprocess.run(extract, stdin=content.stdout, check=True)

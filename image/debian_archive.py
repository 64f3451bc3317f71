"""Downloads and unpacks Debian's packages for any processor, without root and without changing the host."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

SUITE: Final = "trixie"
KEYRING: Final = "/usr/share/keyrings/debian-archive-keyring.gpg"
PREFERENCES: Final = Path(__file__).resolve().with_name("apt-preferences")


class Processor(NamedTuple):
    """The names of one CPU architecture in Debian, in Python wheels and for the C compiler."""

    debian: str
    machine: str

    @property
    def compiler(self) -> str:
        return "cc" if os.uname().machine == self.machine else f"{self.machine}-linux-gnu-gcc"


class Apt:
    """The host's apt and mirror, with a state directory in which nothing is installed. apt verifies the signatures."""

    def __init__(self, processor: Processor, directory: Path) -> None:
        self._directory = directory
        settings = {
            "APT::Architecture": processor.debian,
            "APT::Architectures": processor.debian,
            "APT::Install-Recommends": "false",
            "APT::Sandbox::User": "root",
            "Debug::NoLocking": "1",
            "Dir::Cache": directory / "cache",
            "Dir::Etc::preferences": PREFERENCES,
            "Dir::Etc::preferencesparts": directory / "parts",
            "Dir::Etc::sourcelist": directory / "sources",
            "Dir::Etc::sourceparts": directory / "parts",
            "Dir::State": directory / "state",
            "Dir::State::status": directory / "status",
        }
        self.options = [f"-o{name}={value}" for name, value in settings.items()]

    def update(self, *, with_sources: bool = False) -> None:
        """Fetch the package lists. Remove earlier downloads, which `download` would return beside newer versions."""
        shutil.rmtree(self._directory / "cache", ignore_errors=True)
        for folder in ("state/lists/partial", "cache/archives/partial", "parts"):
            (self._directory / folder).mkdir(parents=True, exist_ok=True)
        (self._directory / "status").touch()
        kinds = ("deb", "deb-src") if with_sources else ("deb",)
        suites = (("debian", SUITE), ("debian-security", f"{SUITE}-security"), ("debian", "sid"))
        lines = [
            f"{kind} [signed-by={KEYRING}] {mirror(archive)} {suite} main\n"
            for kind in kinds
            for archive, suite in suites
        ]
        (self._directory / "sources").write_text("".join(lines))
        subprocess.run(["apt-get", "-qq", *self.options, "update"], check=True)

    def download(self, packages: Iterable[str]) -> list[Path]:
        """Download packages and their dependencies, and return the .deb files."""
        fetch = ["apt-get", "-qq", "-y", *self.options, "--download-only", "install", *packages]
        subprocess.run(fetch, check=True, stdout=subprocess.DEVNULL)
        return sorted((self._directory / "cache/archives").glob("*.deb"))


def mirror(archive: str) -> str:
    """Return the mirror of `debian` or `debian-security`: DEBIAN_MIRROR/ARCHIVE, or else that of the host's apt."""
    if given := os.environ.get("DEBIAN_MIRROR"):
        return f"{given}/{archive}"
    places = (*Path("/etc/apt/sources.list.d").glob("*.sources"), Path("/etc/apt/sources.list"))
    wanted = re.compile(rf"^(?:URIs:|deb(?: \[.*?\])?) *(\S+/{archive})/?\s", re.MULTILINE)
    for place in filter(Path.is_file, places):
        if found := wanted.search(place.read_text()):
            return found[1]
    sys.exit(f"image/build.py: no mirror of {archive} in /etc/apt; give DEBIAN_MIRROR, or use Dockerfile")


def unpack(archives: Iterable[Path], root: Path) -> None:
    """Replace the directory `root` with the contents of .deb files. Their scripts do not run."""
    shutil.rmtree(root, ignore_errors=True)
    for folder in ("bin", "sbin", "lib", "lib64"):  # these are symbolic links in Debian
        (root / "usr" / folder).mkdir(parents=True)
        (root / folder).symlink_to(f"usr/{folder}")
    extract = ["tar", "-x", "--keep-directory-symlink", "--no-same-owner", "-C", os.fspath(root)]
    for archive in archives:
        with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", archive], stdout=subprocess.PIPE) as content:
            subprocess.run(extract, stdin=content.stdout, check=True)


def source_version(archives: Path, package: str) -> str:
    """Return the version of the source of a downloaded package. It lacks the suffix of a rebuild, such as +b1."""
    (archive,) = archives.glob(f"{package}_*.deb")
    show = ["dpkg-deb", "--show", "--showformat=${source:Version}", os.fspath(archive)]
    return subprocess.run(show, check=True, stdout=subprocess.PIPE, text=True).stdout

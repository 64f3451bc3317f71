"""Asks apt which files the mirror has today, for any processor, without root and without changing the host."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from email.utils import parsedate_to_datetime
from functools import cached_property
from pathlib import Path
from typing import Final
from urllib.parse import unquote

import debian_lock
import downloads
from debian_archive import SUITE, Processor, mirror, unpack
from debian_lock import File
from messages import progress

KEYRING: Final = "usr/share/keyrings/debian-archive-keyring.gpg"
PREFERENCES: Final = Path(__file__).resolve().with_name("apt-preferences")
_SECURITY: Final = f"{SUITE}-security"
_ARCHIVES: Final = {SUITE: "debian", _SECURITY: "debian-security", "sid": "debian"}
_SNAPSHOT_DELAY: Final = timedelta(days=1)
"""The snapshot archive gets a suite some hours after the date that the suite bears."""
_DOWNLOAD: Final = re.compile(r"^'\S+/(pool/\S+)' (\S+) \d+ SHA256:(\w+)", re.MULTILINE)


class AptError(Exception):
    """apt has failed. The message has its last words."""


class Apt:
    """The host's apt, with a state directory in which nothing is installed. It verifies the lists' signatures."""

    def __init__(self, processor: Processor, directory: Path) -> None:
        self._processor = processor
        self._directory = directory
        self._snapshots: dict[str, str] = {}
        settings = {
            "Acquire::ForceHash": "SHA256",
            "APT::Architecture": processor.debian,
            "APT::Architectures": processor.debian,
            "APT::Default-Release": "",
            "APT::Install-Recommends": "false",
            "APT::Sandbox::User": "root",
            "Debug::NoLocking": "1",
            "Dir::Cache": directory / "cache",
            "Dir::Cache::pkgcache": "pkgcache.bin",  # containers turn it off, and each query then takes seconds
            "Dir::Etc::preferences": PREFERENCES,
            "Dir::Etc::preferencesparts": directory / "parts",
            "Dir::Etc::sourcelist": directory / "sources",
            "Dir::Etc::sourceparts": directory / "parts",
            "Dir::State": directory / "state",
            "Dir::State::status": directory / "status",
        }
        self.options = [f"-o{name}={value}" for name, value in settings.items()]

    def update(self, *, with_sources: bool) -> None:
        """Fetch the package lists."""
        for folder in ("state/lists/partial", "cache/archives/partial", "parts"):
            (self._directory / folder).mkdir(parents=True)
        (self._directory / "status").touch()
        keyring = self._keyring()
        lines = []
        for suite, archive in _ARCHIVES.items():
            place = f"{mirror(archive)} {suite} main"
            lines.append(f"deb [signed-by={keyring} target=Packages] {place}\n")
            if with_sources:
                lines.append(f"deb-src [signed-by={keyring} target=Sources] {place}\n")
        (self._directory / "sources").write_text("".join(lines))
        self._run("apt-get", "--error-on=any", "update")
        self._snapshots = {suite: self._snapshot_of(suite) for suite in _ARCHIVES}

    def installation(self, packages: Iterable[str]) -> list[File]:
        """Return the files of packages and of all that they depend on."""
        return self._binaries("install", *packages)

    def packages(self, *packages: str) -> list[File]:
        """Return the files of packages, without their dependencies."""
        return self._binaries("download", *packages)

    def source(self, binary: File) -> list[File]:
        """Return the files from which a package was compiled."""
        version = re.sub(r"\+b\d+$", "", binary.version)  # the suffix of a rebuild
        found = self._downloads("source", "--only-source", f"{binary.source}={version}")
        return [File(binary.source, version, binary.snapshot, path, sha256) for path, _, sha256 in found]

    def dependencies(self, package: str) -> list[str]:
        """Return the names of the packages on which a package depends directly."""
        return re.findall(r"Depends: (\w\S*)", self._run("apt-cache", "depends", package))

    def _binaries(self, *request: str) -> list[File]:
        files = []
        for path, name, sha256 in self._downloads(*request):
            package, version, _ = name.split("_")
            if path.startswith("debian-security/"):
                suite = _SECURITY
            elif path in self._stable_paths:
                suite = SUITE
            else:
                suite = "sid"
            files.append(File(package, version, self._snapshots[suite], path, sha256))
        return files

    def _downloads(self, *request: str) -> list[tuple[str, str, str]]:
        """Return the path, apt's name and the hash of each file that a command of apt-get would download."""
        found = []
        for path, name, sha256 in _DOWNLOAD.findall(self._run("apt-get", "--yes", "--print-uris", *request)):
            archive = "debian-security" if path.startswith("pool/updates/") else "debian"
            found.append((f"{archive}/{unquote(path)}", unquote(name), sha256))
        return found

    @cached_property
    def _stable_paths(self) -> set[str]:
        paths: set[str] = set()
        for index in (self._directory / "state/lists").glob(f"*_dists_{SUITE}_main_*_Packages*"):
            text = self._run(downloads.APT_HELPER, "cat-file", str(index))
            paths.update(f"debian/{path}" for path in re.findall(r"\nFilename: (.+)", text))
        return paths

    def _snapshot_of(self, suite: str) -> str:
        (release,) = (self._directory / "state/lists").glob(f"*_dists_{suite}_*Release")
        (date,) = re.findall(r"^Date: (.+)$", release.read_text(), re.MULTILINE)
        return f"{parsedate_to_datetime(date) + _SNAPSHOT_DELAY:%Y%m%dT%H%M%SZ}"

    def _keyring(self) -> Path:
        """Return Debian's keys: the locked ones, because Ubuntu has none, or else those of the host."""
        locked = debian_lock.read().get(f"keyring {self._processor.debian}")
        if locked and not downloads.download(locked):
            unpack(map(downloads.location, locked), self._directory / "keyring")
            return self._directory / "keyring" / KEYRING
        if not Path("/", KEYRING).exists():
            sys.exit("Debian's package lists cannot be verified. Run `apt-get install debian-archive-keyring`.")
        return Path("/", KEYRING)

    def _run(self, program: str, *arguments: str) -> str:
        command = [program, *self.options, *arguments]
        environment = {**os.environ, "LC_ALL": "C"}
        done = subprocess.run(command, cwd=self._directory, env=environment, capture_output=True, text=True)
        if done.returncode:
            raise AptError("\n".join((done.stdout + done.stderr).splitlines()[-8:]))
        return done.stdout


@contextmanager
def current_lists(processor: Processor, *, with_sources: bool) -> Iterator[Apt]:
    """Yield an apt that has the mirror's lists. An AptError ends the program."""
    progress(f"reading the mirror's package lists for {processor.debian}")
    with tempfile.TemporaryDirectory() as directory:
        apt = Apt(processor, Path(directory))
        try:
            apt.update(with_sources=with_sources)
            yield apt
        except AptError as error:
            sys.exit(f"{error}\nThe mirror does not provide the packages. Check the network, or set DEBIAN_MIRROR.")

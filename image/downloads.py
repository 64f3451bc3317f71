"""Brings files of Debian into the cache, from the host's mirror or else from Debian's snapshot archive.

A file counts only if it has its SHA-256, wherever it comes from. So no package list and no key is needed, and files
can be copied into the cache by hand. apt does the transfers, with the host's settings for proxies and logins.
"""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import quote

import cache
from debian_archive import mirror
from debian_lock import File
from messages import progress

DEFAULT_SNAPSHOT: Final = "http://snapshot.debian.org/archive"
APT_HELPER: Final = "/usr/lib/apt/apt-helper"
_IMPATIENT: Final = ("-oAcquire::Retries=0", "-oAcquire::http::Timeout=5", "-oAcquire::https::Timeout=5")


def location(file: File) -> Path:
    """Return the place of a file in the cache."""
    return _directory() / file.path


def not_cached(files: Sequence[File]) -> list[File]:
    """Return the files that the cache lacks, or has with other content."""
    return [file for file in files if not _has_content(location(file), file)]


def download(files: Sequence[File], *, patient: bool = False) -> list[File]:
    """Complete the cache, and return the files that cannot be had. `patient` waits for a slow snapshot archive."""
    snapshots = _snapshot_archive()
    with cache.exclusive(_directory()):
        missing = not_cached(files)
        if not missing:
            return []
        progress(f"downloading {len(missing)} of Debian's files into {_directory()}")
        mirrors = {archive: mirror(archive) for archive in {file.archive for file in missing}}
        _transfer({file: f"{mirrors[file.archive]}/{quote(file.pool_path)}" for file in missing})
        missing = not_cached(missing)
        # One at a time, so that a host that cannot reach the snapshot archive waits for it only once.
        while missing and snapshots:
            file = missing[0]
            address = f"{snapshots}/{file.archive}/{file.snapshot}/{quote(file.pool_path)}"
            progress(f"asking the snapshot archive for {file.name}")
            _transfer({file: address}, () if patient else _IMPATIENT)
            if not_cached([file]):
                break
            missing.remove(file)
        return missing


def _directory() -> Path:
    return cache.directory() / "archives"


def _snapshot_archive() -> str | None:
    setting = os.environ.get("DEBIAN_SNAPSHOT") or DEFAULT_SNAPSHOT
    if setting == "no":
        return None
    if not setting.startswith(("http://", "https://")):
        sys.exit(f"DEBIAN_SNAPSHOT is {setting}: set it to an HTTP address or to no, or unset it")
    return setting.rstrip("/")


def _transfer(addresses: Mapping[File, str], options: Sequence[str] = ()) -> None:
    """Put each file that arrives intact into the cache, and report apt's first error."""
    with tempfile.TemporaryDirectory(prefix=".download-", dir=cache.directory()) as work:
        command = [APT_HELPER, "-qq", "-oAPT::Sandbox::User=root", *options, "download-file"]
        for file, address in addresses.items():
            copied = re.sub("^file:", "copy:", address)  # for file:, apt would only make a link
            command += [copied, f"{work}/{file.name}", f"SHA256:{file.sha256}"]
        done = subprocess.run(command, capture_output=True, text=True)
        if error := re.search(r"^E: (.*)", done.stderr, re.MULTILINE):
            progress(f"apt: {error[1]}")
        for file in addresses:
            arrived = Path(work, file.name)
            if _has_content(arrived, file):
                location(file).parent.mkdir(parents=True, exist_ok=True)
                arrived.replace(location(file))


def _has_content(path: Path, file: File) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest() == file.sha256

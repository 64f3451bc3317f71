"""Brings one group of `debian.lock` into the cache, and prints the path of each verified package.

Debian's mirrors drop a file when a newer version replaces it. If the cache and the snapshot archive lack it too, the
build goes on with substitutes, and says so each time. Packages depend on each other's exact versions, so apt chooses:

1. While OVN and Open vSwitch can be had, only the packages that share a source with a missing file are replaced.
   A new libssl then brings a new openssl, and does not cost the tested OVN.
2. Otherwise, or if those packages do not fit the others, the whole group is chosen as `make lock` would choose it.

The cache records the choice, so that later runs need no network. Locked files win again once the cache has them all.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from pathlib import Path

import cache
import debian_lock
from debian_archive import PROCESSORS, Processor, host_processor
from debian_lock import OVN_SOURCES, File
from downloads import download, location, not_cached
from groups import GROUPS, IMAGES, ovn_sources
from messages import progress
from package_lists import Apt, AptError, current_lists


def locked_files(group: str, processor: Processor) -> list[File]:
    """Return what the lock has for a group, with the sources."""
    files = debian_lock.read().get(f"{group} {processor.debian}")
    if not files:
        sys.exit(f"image/debian.lock has no group {group} for {processor.debian}. Run `make lock`.")
    return files


def fetch(group: str, processor: Processor, *, with_sources: bool = False) -> list[File]:
    """Bring a group into the cache, and return its files: the locked ones if possible."""
    locked = [file for file in locked_files(group, processor) if file.is_binary or with_sources]
    suite = ovn_suite() if group in (*IMAGES, "testpmd") else ""
    uses_lock = suite != "stable"
    if uses_lock and not not_cached(locked):
        return locked
    record = cache.directory() / "substitutes" / f"{group}-{cache.key(suite, *(file.sha256 for file in locked))}"
    with cache.exclusive(record):
        files = _recorded(record, group)
        if not files:
            missing = download(locked) if uses_lock else locked
            if not missing:
                return locked
            files = _substitutes(group, processor, locked, missing)
            debian_lock.write({group: files}, record)
    reason = f"cannot get the locked {describe(not_cached(locked))}" if uses_lock else "OVN_SUITE is stable"
    hashes = {file.sha256 for file in locked}
    others = [file for file in files if file.sha256 not in hashes]
    progress(f"warning: {reason}. Going on with the mirror's {describe(others)}. To choose again, remove {record}")
    return files


def ovn_suite() -> str:
    """Return the setting OVN_SUITE, which may be empty."""
    suite = os.environ.get("OVN_SUITE", "")
    if suite not in ("", "stable", "unstable"):
        sys.exit(f"OVN_SUITE is {suite}: set it to stable or unstable, or unset it")
    return suite


def describe(files: Sequence[File]) -> str:
    """Return the source packages and versions of files, for a message."""
    return ", ".join(sorted({f"{file.source} {file.version}" for file in files})) or "packages"


def _recorded(record: Path, group: str) -> list[File]:
    """Return the substitutes of an earlier run, if the cache still has them all."""
    files = debian_lock.read(record)[group] if record.exists() else []
    return [] if not_cached(files) else files


def _substitutes(group: str, processor: Processor, locked: list[File], missing: list[File]) -> list[File]:
    with_sources = not all(file.is_binary for file in locked)
    with current_lists(processor, with_sources=with_sources) as apt:
        files = _with_locked_ovn(apt, locked, missing) if group in IMAGES else []
        if not files:
            files = GROUPS[group](apt)
            if with_sources:
                files = files + ovn_sources(apt, files)
    if absent := download(files):
        sys.exit(f"The mirror lists {describe(absent)}, but does not deliver it. Try again, or set DEBIAN_MIRROR.")
    return sorted(files)


def _with_locked_ovn(apt: Apt, locked: list[File], missing: list[File]) -> list[File]:
    """Return the locked files with substitutes for the missing sources, or nothing if that is impossible."""
    lost_sources = {file.source for file in missing}
    if lost_sources.intersection(OVN_SOURCES):
        return []
    kept = [file for file in locked if file.source not in lost_sources]
    kept_paths = {file.package: str(location(file)) for file in kept if file.is_binary}
    replaced = [file.package for file in locked if file.source in lost_sources]
    try:
        installed = apt.installation([*kept_paths.values(), *replaced])
    except AptError:
        return []
    return kept + [file for file in installed if file.package not in kept_paths]


def main() -> None:
    """Fetch the group that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("group", choices=GROUPS)
    parser.add_argument("--arch", choices=PROCESSORS, default=host_processor().debian)
    parser.add_argument("--sources", action="store_true", help="also the sources of an image's OVN and Open vSwitch")
    values = parser.parse_args()
    for file in fetch(values.group, PROCESSORS[values.arch], with_sources=values.sources):
        print(location(file))


if __name__ == "__main__":
    main()

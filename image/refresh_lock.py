"""Writes the mirror's newest versions into `debian.lock` (`make lock`), and prints what has changed."""

from __future__ import annotations

import os

import debian_lock
from debian_archive import PROCESSORS
from debian_lock import File
from groups import GROUPS, ovn_sources
from package_lists import current_lists


def newest() -> dict[str, list[File]]:
    """Return each group for each processor, as the mirror has it."""
    groups = {}
    for processor in PROCESSORS.values():
        with current_lists(processor, with_sources=True) as apt:
            for group, choose in GROUPS.items():
                binaries = choose(apt)
                groups[f"{group} {processor.debian}"] = binaries + ovn_sources(apt, binaries)
    return groups


def main() -> None:
    """Refresh the lock."""
    os.environ["OVN_SUITE"] = "unstable"  # a bad day of unstable must not lock the older OVN of stable
    before = {(file.path, file.sha256): file for files in debian_lock.read().values() for file in files}
    groups = {}
    for heading, files in newest().items():
        # A file that stays keeps its time, so that its line does not change.
        groups[heading] = [before.get((file.path, file.sha256), file) for file in files]
    debian_lock.write(groups)
    added = {file for files in groups.values() for file in files} - set(before.values())
    for package, version in sorted({(file.package, file.version) for file in added}):
        print(f"locked {package} {version}")


if __name__ == "__main__":
    main()

"""Reads and writes `debian.lock`, which names each file that the build takes from Debian.

A heading such as `[image amd64]` opens a group of files that belong together. Each line below it is one `File`.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

LOCK: Final = Path(__file__).resolve().with_name("debian.lock")
OVN_SOURCES: Final = ("ovn", "openvswitch")
_HEADER: Final = "# Written by `make lock`. The columns: package, version, time of a snapshot, path, SHA-256.\n"
_LINE: Final = re.compile(r"(\S+) (\S+) (\d{8}T\d{6}Z) (debian(?:-security)?/pool(?:/\w[^/\s]*)+) ([0-9a-f]{64})")


class File(NamedTuple):
    """A binary package, or one file of a source package."""

    package: str
    version: str
    snapshot: str
    """A time at which Debian's archive had the file, as the snapshot archive writes it."""
    path: str
    """The archive and the place in it, such as debian/pool/main/o/ovn/ovn_26.03.1-1.dsc."""
    sha256: str

    @property
    def archive(self) -> str:
        return self.path.partition("/")[0]

    @property
    def pool_path(self) -> str:
        return self.path.partition("/")[2]

    @property
    def name(self) -> str:
        return PurePosixPath(self.path).name

    @property
    def source(self) -> str:
        """The name of the source package."""
        return PurePosixPath(self.path).parent.name

    @property
    def is_binary(self) -> bool:
        return self.path.endswith(".deb")


def read(lock: Path = LOCK) -> dict[str, list[File]]:
    """Return the files below each heading."""
    groups: dict[str, list[File]] = {}
    heading = ""
    for number, line in enumerate(lock.read_text().splitlines(), start=1):
        if line.startswith("["):
            heading = line.strip("[]")
            groups[heading] = []
        elif heading and (columns := _LINE.fullmatch(line)):
            groups[heading].append(File(*columns.groups()))
        elif line and not line.startswith("#"):
            sys.exit(f"{lock}:{number}: this line names no file of Debian. Restore the lock with git.")
    return groups


def write(groups: Mapping[str, Sequence[File]], lock: Path = LOCK) -> None:
    """Replace a lock file in one step."""
    lines = [_HEADER]
    for heading, files in groups.items():
        lines.append(f"\n[{heading}]\n")
        lines.extend(" ".join(file) + "\n" for file in sorted(files))
    unfinished = lock.with_name(f"{lock.name}.new")
    unfinished.write_text("".join(lines))
    unfinished.replace(lock)

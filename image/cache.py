"""The user's cache, and directories that several builds may want at the same time.

A directory is named after the digest of its inputs, appears complete or not at all, and never changes afterwards. So
nothing expires, and a lab can keep running on one directory while a build with other inputs makes the next.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


def directory() -> Path:
    """Return the cache, which all checkouts of a user share."""
    return Path(os.environ.get("OVNBRIDGE_CACHE") or Path.home() / ".cache" / "ovnbridge").absolute()


def key(*inputs: str) -> str:
    """Return a file name that changes with each of the inputs."""
    return hashlib.sha256("\0".join(inputs).encode()).hexdigest()[:16]


@contextmanager
def exclusive(path: Path) -> Iterator[None]:
    """Wait until no other process works on `path`, and keep the others waiting."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.with_name(f".{path.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def make_once(target: Path, fill: Callable[[Path], object]) -> Path:
    """Return the directory `target`. If it is missing, `fill` gets an empty directory that then takes its name."""
    with exclusive(target):
        if not target.exists():
            unfinished = target.with_name(f"{target.name}.new")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            fill(unfinished)
            unfinished.rename(target)
    return target

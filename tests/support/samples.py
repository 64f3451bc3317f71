"""The samples of what each release has stored. See docs/reference/compatibility.md."""

from __future__ import annotations

import atexit
import functools
import json
import shutil
import tarfile
import tempfile
from pathlib import Path

from tests.support.archives import extract

_DATA = Path(__file__).parents[1] / "compatibility" / "data"
SAMPLES = {path.name.removeprefix("stored-").split(".")[0]: path for path in _DATA.glob("stored-*")}
_FIRST_FORMATS = ("996aae9", "13d37ee", "e32779c2", "289ed1ae", "7447d247")


def since_format(number):
    """Return the commits whose samples have this format or a later one."""
    return sorted(SAMPLES.keys() - set(_FIRST_FORMATS[: number - 1]))


@functools.cache
def unpacked(commit):
    """Return the directory of a sample, which the tests of this process share. They must not change it."""
    directory = Path(tempfile.mkdtemp(prefix=f"sample-{commit}-"))
    atexit.register(shutil.rmtree, directory)
    with tarfile.open(SAMPLES[commit]) as archive:
        extract(archive, directory)
    return directory


def unpack(commit, directory):
    """Copy a sample into a directory."""
    return shutil.copytree(unpacked(commit), directory, dirs_exist_ok=True)


def objects_in(sysdump, kind=None):
    """Return the Kubernetes objects of a sysdump, or those of one kind."""
    with tarfile.open(sysdump) as archive:
        members = (member for member in archive if member.isfile() and "/objects/" in member.name)
        objects = [one for member in members for one in json.load(archive.extractfile(member))["items"]]
    return [one for one in objects if kind in (None, one["kind"])]


def contains(later, stored):
    """Whether a JSON value equals a stored one, apart from keys that a later release added."""
    if isinstance(stored, dict):
        return all(key in later and contains(later[key], value) for key, value in stored.items())
    if isinstance(stored, list):
        return len(later) == len(stored) and all(map(contains, later, stored))
    return bool(later == stored)

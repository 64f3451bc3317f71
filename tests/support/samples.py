"""The samples of what each release has stored. See docs/reference/compatibility.md."""

from __future__ import annotations

import tarfile
from pathlib import Path

from tests.support.archives import extract

_DATA = Path(__file__).parents[1] / "compatibility" / "data"
SAMPLES = {path.name.removeprefix("stored-").split(".")[0]: path for path in _DATA.glob("stored-*")}
_FIRST_FORMATS = ("996aae9", "13d37ee", "e32779c2", "289ed1ae")


def since_format(number):
    """Return the commits whose samples have this format or a later one."""
    return sorted(SAMPLES.keys() - set(_FIRST_FORMATS[: number - 1]))


def unpack(commit, directory):
    with tarfile.open(SAMPLES[commit]) as archive:
        extract(archive, directory)
    return directory


def contains(later, stored):
    """Whether a JSON value equals a stored one, apart from keys that a later release added."""
    if isinstance(stored, dict):
        return all(key in later and contains(later[key], value) for key, value in stored.items())
    if isinstance(stored, list):
        return len(later) == len(stored) and all(map(contains, later, stored))
    return bool(later == stored)

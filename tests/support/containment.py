"""A pytest plug-in that fails a test in which the product contains an exception that the test has not planted.

That includes the processes which inherit its environment. `ovnbridge_lab.complaints` reads the logs of a lab.
"""

from __future__ import annotations

import re
import tempfile
from pathlib import Path

import pytest

from ovnbridge.observe import log


class Planted(Exception):
    """What a test makes the product raise."""


def fail(*_):
    """Take the place of a function that a test wants to raise."""
    raise Planted


def take_unplanted(path):
    """Return and forget the exceptions that were contained since the last call."""
    file = Path(path)
    entries = re.split(r"(?m)^== ", file.read_text(errors="replace"))[1:]
    file.write_text("")
    return [entry for entry in entries if not entry.startswith("Planted ")]


@pytest.fixture(autouse=True, scope="session")
def errors_file():
    with tempfile.NamedTemporaryFile(prefix="ovnbridge-errors-") as file, pytest.MonkeyPatch.context() as patch:
        patch.setenv(log.ERRORS_FILE, file.name)
        log.copy_internal_errors(file.name)
        yield file.name


@pytest.fixture(autouse=True)
def _nothing_is_contained(errors_file):
    yield
    if found := take_unplanted(errors_file):
        pytest.fail("\n".join(found[:5]), pytrace=False)

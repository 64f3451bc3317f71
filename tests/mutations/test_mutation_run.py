"""Whole runs on a small project, whose survivors can be seen by reading it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mutations import lines

pytestmark = [
    pytest.mark.root,
    pytest.mark.features,
    pytest.mark.skipif(not lines.IS_SUPPORTED, reason="needs Python 3.12"),
]

PRODUCT = """\
import functools
SIZES = ("small", "large")
class Order:
    items = 1
@functools.cache
def is_offered(size):
    return size in SIZES
def stock():
    return 3
def opening_hour():
    return 9
def untested():
    return 5
def wait(is_open=True):
    while not is_open:
        pass
"""
TESTS = """\
import os, subprocess, sys
import pytest
from shop import rules

@pytest.fixture(scope="module")
def stock():
    return rules.stock()

def test_sizes(stock):
    assert rules.is_offered("small")

def test_stock(stock):
    assert stock == 3

def test_order():
    assert rules.Order().items == 1

def test_subprocess():
    program = "from shop import rules; print(rules.opening_hour())"
    assert subprocess.check_output([sys.executable, "-c", program]) == b"9\\n"

def test_isolation():
    for kind in ("net", "mnt", "pid"):
        assert os.readlink(f"/proc/self/ns/{kind}") not in os.environ["OUTER_NAMESPACES"]
    with pytest.raises(OSError, match="Read-only"):
        open("stray", "w")
"""


def run(project: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "tests.mutations", "rules.py", "--package=shop", "--workers=1"]
    namespaces = " ".join(map(os.readlink, Path("/proc/self/ns").iterdir()))
    environment = os.environ | {"OUTER_NAMESPACES": namespaces}
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=True)


def survivors(output: str) -> list[str]:
    return [line.removeprefix("shop/rules.py:") for line in output.splitlines() if not line.startswith("==")]


def test_survivors_are_printed_and_only_they_meet_a_new_test(tmp_path: Path) -> None:
    shutil.copytree(Path(__file__).parent, tmp_path / "tests/mutations", ignore=shutil.ignore_patterns("test_*"))
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/rules.py").write_text(PRODUCT)
    (tmp_path / "tests/test_shop.py").write_text(TESTS)
    (tmp_path / "tests/test_broken.py").write_text(
        "from shop import rules\ndef test_it():\n    1 / (rules.untested() - 5)\n"
    )
    (tmp_path / "pytest.ini").touch()

    first = run(tmp_path)
    assert survivors(first.stdout) == [
        "2: ('small',[- 'large'-])",
        "7: [-size in SIZES-]{+True+}",
        "13: [-5-]{+6+}  [no test]",
        "14: [-True-]{+False+}  [no test]",
        "15: [-not is_open-]{+True+}  [no test]",
        "15: [-not is_open-]{+False+}  [no test]",
    ]
    left_out = (tmp_path / "build/mutations/left-out").read_text()
    assert left_out == "tests/test_broken.py::test_it: failed\n"
    assert (tmp_path / "shop/rules.py").read_text() == PRODUCT

    (tmp_path / "tests/test_wait.py").write_text("from shop import rules\ndef test_wait():\n    rules.wait(True)\n")
    second = run(tmp_path)
    assert "2 of 2 test files recorded" in second.stderr, "the new one and the broken one"
    assert "3 of 3 mutants tried" in second.stderr
    assert survivors(second.stdout)[3:] == ["14: [-True-]{+False+}", "15: [-not is_open-]{+False+}"]

"""In a make target, a skip that `tests/support/skips.py` does not list is a failure."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.skips import ALLOWED, SWITCH

ROOT = Path(__file__).parents[2]
TESTS = """
import pytest

@pytest.fixture(scope="module")
def program(): pytest.skip("no program")

def test_by_fixture(program): ...
def test_by_the_same_fixture(program): ...
@pytest.mark.skipif(True, reason="no file")
def test_by_marker(): ...
def test_by_call(): pytest.skip("this kernel can")  # listed for another file
def test_listed(): pytest.skip("no clang")
@pytest.mark.xfail
def test_known_fault(): assert False
"""


def run_pytest(folder, *arguments, switch=""):
    """Run pytest in a folder, with the project's plug-ins."""
    (folder / "pytest.ini").touch()
    (folder / "conftest.py").write_text((ROOT / "tests" / "conftest.py").read_text())
    command = [Path(sys.executable).with_name("pytest"), "-q", *arguments]
    environment = os.environ | {SWITCH: switch, "PYTHONPATH": str(ROOT), "PYTEST_ADDOPTS": ""}
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("switch", "status", "summary"),
    [("1", 1, "1 failed, 1 skipped, 1 xfailed, 4 errors"), ("", 0, "6 skipped, 1 xfailed")],
)
def test_only_a_listed_skip_passes_in_ci(tmp_path, switch, status, summary):
    folder = tmp_path / "tests" / "shim"
    folder.mkdir(parents=True)
    (folder / "test_shim_binary.py").write_text(TESTS)
    (folder / "test_module.py").write_text("import pytest\npytest.importorskip('absent')\n")
    done = run_pytest(tmp_path, "tests", "--continue-on-collection-errors", switch=switch)
    assert (done.returncode, done.stdout.splitlines()[-1].partition(" in ")[0]) == (status, summary), done.stdout


def test_only_the_run_without_arguments_leaves_out_an_exhaustive_test(tmp_path):
    (tmp_path / "test_cases.py").write_text(
        "import pytest\ndef test_one(): ...\n@pytest.mark.exhaustive\ndef test_all(): ...\n"
    )
    without_arguments = run_pytest(tmp_path, "-n0").stdout
    assert "1  is exhaustive" in without_arguments
    assert "1 passed, 1 deselected" in without_arguments
    assert "1  is exhaustive" in run_pytest(tmp_path, "-n1").stdout
    assert "2 passed" in run_pytest(tmp_path, "test_cases.py").stdout


def test_every_make_target_switches_the_check_on():
    environment = {"PATH": os.environ["PATH"]}
    command = ["make", "--silent", f"--eval=any: ; @printenv {SWITCH}", "any"]
    assert subprocess.check_output(command, cwd=ROOT, env=environment, text=True) == "1\n"


@pytest.mark.parametrize(("path", "reason"), ALLOWED)
def test_each_listed_skip_still_exists(path, reason):
    files = (ROOT / path).rglob("*.py") if path.endswith("/") else [ROOT / path]
    assert any(f'"{reason}' in file.read_text() for file in files)

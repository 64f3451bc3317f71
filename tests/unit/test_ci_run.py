"""`.ci/run` runs each part of CI, and its last line says what has failed and what it has left out."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.support.parts import ROOT

MAKEFILE = """
ci-parts:
\t@echo test-image test-features test-main
test-packages: ;
%:
\t@echo $@ $(DATAPATH) >> ran
\t@echo "E   the exception of $@" && seq 20 && echo "the summary of $@" >&2 && test $@ != "$$FAILS"
Makefile: ;
"""
NO_KERNEL = "the kernel datapath (this kernel lacks it, and `make kernel` has not built one)"


@pytest.fixture
def ci(tmp_path):
    """Run the script in a checkout whose make targets only note their names."""
    shutil.copytree(ROOT / ".ci", tmp_path / ".ci")
    (tmp_path / "Makefile").write_text(MAKEFILE)
    (tmp_path / "ran").touch()
    (tmp_path / "tools").mkdir()

    def run(*parts, fails="", has_kernel=True):
        (tmp_path / "tools/with-kernel-datapath").symlink_to(shutil.which("true" if has_kernel else "false"))
        environment = {"PATH": "/usr/bin:/bin", "FAILS": fails}
        done = subprocess.run([tmp_path / ".ci/run", *parts], env=environment, capture_output=True, text=True)
        (tmp_path / "output").write_text(done.stdout)
        last_line = (done.stdout or done.stderr).splitlines()[-1]
        return done.returncode, sorted((tmp_path / "ran").read_text().splitlines()), last_line

    return run


def test_a_whole_run(ci):
    ran = ["lint", "test", "test-features", "test-main kernel"]
    assert ci() == (0, ran, "== passed. Left out: nothing.")


def test_a_host_without_the_kernel_datapath_says_so(ci):
    ran = ["lint", "test", "test-features", "test-main"]
    assert ci(has_kernel=False) == (0, ran, f"== passed. Left out: {NO_KERNEL}.")


@pytest.mark.parametrize("part", ["lint", "test", "test-features", "test-main"])
def test_a_part_that_fails_does_not_stop_the_others(ci, part):
    status, ran, last_line = ci(fails=part)
    assert (status, len(ran), last_line) == (1, 4, f"== failed: {part}. Left out: nothing.")


@pytest.mark.parametrize("part", ["lint", "test", "test-main"])
def test_the_output_ends_with_the_errors_of_the_part_that_has_failed(ci, tmp_path, part):
    ci(fails=part)
    _, errors = (tmp_path / "output").read_text().split("== the errors of ")
    assert [line for line in errors.splitlines() if " of " in line] == [
        f"E   the exception of {part}",
        f"the summary of {part}",
    ]


def test_a_run_of_one_part_names_the_others(ci):
    assert ci("test-image") == (0, ["test"], "== passed. Left out: lint, test-features, test-main.")


def test_an_unknown_part_is_rejected(ci):
    assert ci("test-imag") == (
        2,
        [],
        "test-imag is no part of CI. Choose among: lint test-image test-features test-main",
    )

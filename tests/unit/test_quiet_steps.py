"""The set-up steps of the Makefile print one line each, and their whole output only when they fail."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from tests.support.checkout import copy_build_files

ROOT = Path(__file__).parents[2]


def run(*command):
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)


def test_a_step_that_succeeds_prints_nothing():
    done = run("tools/quietly", "sh", "-c", "echo progress; echo warning >&2")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_a_step_that_fails_shows_both_streams_and_keeps_its_status():
    done = run("tools/quietly", "sh", "-c", "echo progress; echo error >&2; exit 7")
    assert (done.returncode, done.stdout) == (7, "")
    assert done.stderr.startswith("progress\nerror\n== failed with status 7: sh -c ")


def compile_plug_in(directory, *variables):
    """Run the Makefile's rule for the plug-in in a copy of the checkout."""
    copy_build_files(directory)
    return run("make", "--no-print-directory", "-C", directory, "build/cni-shim/kube-ovn", *variables)


def test_the_plug_in_compiles_without_compiler_lines(tmp_path):
    done = compile_plug_in(tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (0, "== compiling the CNI plug-in\n", "")
    assert (tmp_path / "build/cni-shim/kube-ovn").exists()


def test_a_compiler_that_fails_shows_its_error(tmp_path):
    done = compile_plug_in(tmp_path, "CC=cc -include absent.h")
    assert done.returncode != 0
    assert "absent.h: No such file or directory" in done.stderr

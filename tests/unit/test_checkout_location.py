"""`make demo` and `make test` work wherever the checkout is, and tell a user without root what to type."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support.checkout import ROOT, copy_build_files

AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups") if os.geteuid() == 0 else ()
IN_POD = """
import asyncio, subprocess, sys
from ovnbridge_lab.machine import start_pod_root

async def main():
    root = await start_pod_root()
    subprocess.run(root.enter(*sys.argv[1:]), check=True)

asyncio.run(main())
"""


@pytest.fixture
def parent():
    """A directory below /tmp in which any user can write."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        os.chmod(name, 0o777)
        yield Path(name)


@pytest.fixture
def checkout(parent):
    return copy_build_files(parent / "my projects" / "ovnbridge")


def run(*command, directory, **variables):
    """Run a command as a shell does after `cd`, without the settings of a make that runs the tests."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
    environment |= {"PWD": str(directory), **variables}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)


def files_below(directory):
    return set(directory.rglob("*"))


def test_the_plug_in_is_written_only_into_the_checkout(parent, checkout):
    link = parent / "link"
    link.symlink_to(checkout)
    before = files_below(parent)
    done = run("make", "build/cni-shim/kube-ovn", directory=link)
    assert done.returncode == 0, done.stderr
    written = files_below(parent) - before
    assert checkout / "build/cni-shim/kube-ovn" in written
    assert [path for path in written if not path.is_relative_to(checkout / "build")] == []


def test_an_output_directory_that_make_would_split_is_refused(parent, checkout):
    before = files_below(parent)
    done = run("make", f"OUT={checkout}/build", directory=checkout / "cni-shim")
    assert "give one that is relative" in done.stderr
    assert files_below(parent) == before


def test_a_symbolic_link_leads_to_the_same_python_environment(parent, checkout):
    """An environment records the checkout's path, and is installed again when that changes."""
    link = parent / "link"
    link.symlink_to(checkout)
    uv = checkout / ".venv/bin/uv"
    uv.parent.mkdir(parents=True)
    version = (ROOT / "requirements-dev.lock").read_text().partition("\nuv==")[2].split()[0]
    uv.write_text(f'#!/bin/sh\necho "uv {version} (a stand-in)"\n')
    uv.chmod(0o755)
    first, second = (
        run("tools/python-environment", sys.executable, ".venv", directory=path) for path in (checkout, link)
    )
    assert (first.returncode, first.stderr) == (0, "== installing the locked Python packages into .venv\n")
    assert (second.returncode, second.stderr) == (0, "")


def test_a_colon_in_the_path_is_named(parent):
    done = run("make", "prerequisites", directory=copy_build_files(parent / "a:b"))
    assert done.returncode != 0
    assert f"Move or rename {parent}/a:b." in done.stderr


def advice_without_root(checkout, goal, programs):
    """Return the words that `make` tells a user to type, on a host that has only these further programs."""
    directory = checkout.parent / "bin"
    directory.mkdir()
    for name in ("bash", "dirname", "make", "setpriv"):
        (directory / name).symlink_to(shutil.which(name))
    for name in programs:
        (directory / name).symlink_to(shutil.which("true"))
    checkout.chmod(0o777)
    before = files_below(checkout)
    variables = {"PATH": str(directory), "PYTHON": "python3", "CC": "cc"}
    done = run(*AS_NOBODY, "make", "--jobs", goal, directory=checkout, **variables)
    assert (done.returncode, done.stdout) == (2, "")
    assert files_below(checkout) == before
    (line,) = (line for line in done.stderr.splitlines() if line.startswith("== "))
    return shlex.split(line.removeprefix("== The lab needs root. Run `").removesuffix("`."))


@pytest.mark.parametrize("goal", ["demo", "test"])
def test_a_user_without_root_is_told_what_to_type_before_anything_is_built(checkout, goal):
    assert advice_without_root(checkout, goal, ["apt-get", "cc", "python3", "sudo"]) == ["sudo", "make", goal]


def test_a_host_without_sudo_has_su(checkout):
    *su, command = advice_without_root(checkout, "demo", ["apt-get", "cc", "python3"])
    assert su == ["su", "-", "-c"]
    assert shlex.split(command) == ["make", "-C", str(checkout), "demo"]


@pytest.mark.root
def test_a_pod_reads_a_checkout_below_tmp_and_has_the_rest_of_tmp_for_itself(parent, checkout):
    shutil.copytree(ROOT / "ovnbridge", checkout / "ovnbridge", ignore=shutil.ignore_patterns("static"))
    (checkout / "script").write_text("of the checkout\n")
    (parent / "other").touch()
    script = 'cat "$1/script"; touch "$1/new" 2> /dev/null; touch "$2/own"; ls "$2"'
    alone = ("unshare", "--mount", "--pid", "--fork", "--mount-proc")
    with_own_run = ("sh", "-c", 'mount -n -t tmpfs tmpfs /run && exec "$@"', "sh")
    in_pod = (sys.executable, "-c", IN_POD, "sh", "-c", script, "sh", checkout, parent)
    done = run(*alone, *with_own_run, *in_pod, directory=checkout)
    assert done.stdout.splitlines() == ["of the checkout", "my projects", "own"], done.stderr
    assert not (checkout / "new").exists()
    assert not (parent / "own").exists()

"""What `pip install ovnbridge` gives: a package that works without the source tree around it."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from install_harness import install_package

from tests.support.chart import HELM

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_package(tmp_path_factory.mktemp("package"))


@pytest.mark.exhaustive
def test_plugin_and_definitions_are_in_the_package(installed: Path) -> None:
    program = (
        "import ovnbridge, subprocess\n"
        "from ovnbridge.node.cni.install import default_shim\n"
        "from ovnbridge_lab.objects import crd_directory\n"
        "version = subprocess.run([default_shim()], env={'CNI_COMMAND': 'VERSION'}, capture_output=True).stdout\n"
        "print(ovnbridge.__file__, b'cniVersion' in version, len(list(crd_directory().glob('*.yaml'))), sep='\\n')\n"
    )
    environment = {"PYTHONPATH": f"{installed}:{ROOT / 'lab'}"}
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, cwd=installed, env=environment, capture_output=True, text=True, check=True)
    definitions = len(list((ROOT / "manifests" / "crds").glob("*.yaml")))
    assert done.stdout.split() == [str(installed / "ovnbridge" / "__init__.py"), "True", str(definitions)]


def test_locks_hold_hashes_and_no_addresses() -> None:
    runtime, development = ((ROOT / name).read_text() for name in ("requirements.lock", "requirements-dev.lock"))
    for lock in (runtime, development):
        packages = [line for line in lock.splitlines() if "==" in line]
        assert packages
        assert all(line.endswith("\\") for line in packages), "each has hashes"
        assert "://" not in lock
    versions = [{line.split()[0] for line in lock.splitlines() if "==" in line} for lock in (runtime, development)]
    assert versions[0] <= versions[1]
    assert "pytest" not in runtime


def run_without_checkout(site: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python with `site` and the locked packages. -S skips the .pth files of the editable installation."""
    environment = {"PYTHONPATH": f"{site}:{Path(pytest.__file__).parents[1]}"}
    command = [sys.executable, "-S", *arguments]
    return subprocess.run(command, cwd=site, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.exhaustive
def test_build_without_the_lab_has_clean_help_and_explains_the_missing_command(installed: Path) -> None:
    assert not (installed / "ovnbridge_lab").exists()
    usage = run_without_checkout(installed, "-m", "ovnbridge", "--help")
    assert (usage.returncode, usage.stderr) == (0, "")
    assert "doctor" in usage.stdout
    assert "lab" not in usage.stdout.split()
    lab = run_without_checkout(installed, "-m", "ovnbridge", "lab", "up")
    assert lab.returncode == 2
    assert "does not include the lab" in lab.stderr


def test_old_import_path_of_the_lab_gives_the_same_modules() -> None:
    program = (
        "import ovnbridge.lab.nodes.fleet, ovnbridge_lab.nodes.fleet\n"
        "from ovnbridge.lab import Lab\n"
        "from ovnbridge.lab.errors import LabError\n"
        "assert ovnbridge.lab.nodes.fleet is ovnbridge_lab.nodes.fleet\n"
        "assert (Lab, LabError) == (ovnbridge_lab.Lab, ovnbridge_lab.LabError)\n"
        "assert ovnbridge.lab.errors.__spec__.name == 'ovnbridge_lab.errors'\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
    usage = subprocess.run([sys.executable, "-m", "ovnbridge.lab", "--help"], capture_output=True, check=True)
    assert b"start a lab" in usage.stdout


@pytest.mark.parametrize(("file", "hint"), [("absent.yaml", ""), ("examples/absent.yaml", "first-light.yaml")])
def test_a_missing_manifest_starts_no_lab(tmp_path: Path, file: str, hint: str) -> None:
    command = [sys.executable, "-m", "ovnbridge", "lab", "run", file]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert f"there is no file {file}" in done.stderr
    assert hint in done.stderr


def copy_examples(directory: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "ovnbridge", "lab", "examples"]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def test_lab_examples_copies_each_example_and_keeps_an_edited_one(tmp_path: Path) -> None:
    originals = {path.name: path.read_text() for path in (ROOT / "examples").glob("*.yaml")}
    (tmp_path / "examples").mkdir()
    (tmp_path / "examples/subnet.yaml").write_text("edited")
    done = copy_examples(tmp_path)
    assert done.returncode == 0
    assert done.stderr == "kept examples/subnet.yaml, which differs from the package's example\n"
    copies = {path.name: path.read_text() for path in (tmp_path / "examples").iterdir()}
    assert copies == originals | {"subnet.yaml": "edited"}


def test_lab_examples_reports_a_directory_that_it_cannot_create(tmp_path: Path) -> None:
    (tmp_path / "examples").touch()
    done = copy_examples(tmp_path)
    assert done.returncode == 1
    assert done.stderr.startswith("ovnbridge lab: cannot copy the examples")


@pytest.fixture(scope="module")
def bash_completion() -> str:
    command = [sys.executable, "-m", "ovnbridge", "completion", "bash"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(
    ("typed", "completed"),
    [("doc", "doctor"), ("policy sug", "suggest"), ("lab up --chart", "--chart-defaults"), ("lab up --ovn r", "raft3")],
)
def test_bash_completes_commands_options_and_choices(bash_completion: str, typed: str, completed: str) -> None:
    press_tab = f"""
        COMP_WORDS=(ovnbridge {typed})
        COMP_CWORD={len(typed.split())}
        function=$(complete -p ovnbridge | sed -E 's/.*-F ([^ ]+).*/\\1/')
        $function
        echo "${{COMPREPLY[@]}}"
    """
    done = subprocess.run(["bash"], input=bash_completion + press_tab, capture_output=True, text=True, check=True)
    assert done.stdout.split() == [completed]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_lab_runs_an_example_after_pip_install_from_git() -> None:
    """Installs the last commit, with dependencies from the package index."""
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with tempfile.TemporaryDirectory(dir="/var/tmp") as work:
        os.chmod(work, 0o755)
        example = "examples/first-light.yaml"  # The directory has no such file.
        for command in (
            [ROOT / ".venv/bin/python", "-m", "venv", "venv"],  # The image's Python has no ensurepip.
            ["venv/bin/pip", "install", "--quiet", f"git+{ROOT.as_uri()}"],
            ["venv/bin/ovnbridge", "lab", "run", "--name", f"pip{os.getpid()}", "--nodes", "2", example],
        ):
            done = subprocess.run(command, cwd=work, env=environment, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout + done.stderr
        data = {path.name for path in Path(work).glob("venv/lib/*/site-packages/ovnbridge_lab/**/*")}
        assert {"openapi.json.gz", "dns.yaml"} <= data
        (chart,) = Path(work).glob("venv/lib/*/site-packages/ovnbridge/chart")  # `ovnbridge migrate` renders it
        rendered = subprocess.run([HELM, "template", chart], capture_output=True, text=True, check=True).stdout
        assert "name: subnets.kubeovn.io" in rendered

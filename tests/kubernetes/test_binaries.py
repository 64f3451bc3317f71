"""Where the control plane's binaries come from: `find_binaries` and `kubernetes/build.sh` agree."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from ovnbridge_lab.kubernetes import (
    ALL,
    ESSENTIAL,
    OLDER_VERSIONS,
    VERSION,
    ControlPlaneError,
    find_binaries,
    selected_version,
)

SOURCE = Path(__file__).parents[2] / "kubernetes"


@pytest.fixture
def newest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("OVNBRIDGE_KUBERNETES", raising=False)


def make_binaries(folder: Path, *names: str) -> Path:
    folder.mkdir(parents=True)
    for name in names:
        (folder / name).touch(mode=0o755)
    return folder


def test_the_version_is_the_one_that_is_built() -> None:
    required = re.findall(r"^\s*k8s\.io/kubernetes (\S+)", (SOURCE / "cluster/go.mod").read_text(), re.MULTILINE)
    assert required == [VERSION]
    staging = set(re.findall(r"=> k8s\.io/\S+ (\S+)", (SOURCE / "cluster/go.mod").read_text()))
    assert staging == {VERSION.replace("v1.", "v0.")}


@pytest.mark.usefixtures("newest")
def test_the_environment_comes_before_the_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OVNBRIDGE_CACHE", str(tmp_path))
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    assert find_binaries() is None
    cache = make_binaries(tmp_path / "kubernetes" / VERSION, *ALL)
    assert find_binaries() == cache
    assert find_binaries("v1.0.0") is None
    # What setup-envtest installs has no controller-manager and no scheduler.
    assets = make_binaries(tmp_path / "assets", *ESSENTIAL)
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(assets))
    assert find_binaries() == assets
    assert find_binaries(names=ALL) == cache
    (assets / "etcd").chmod(0o644)
    assert find_binaries() == cache


def build(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [str(SOURCE / "build.sh"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, env={**os.environ, **environment}, check=False)


def test_build_and_find_binaries_mean_the_same_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OVNBRIDGE_CACHE", str(tmp_path))
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    printed = build("--print").stdout.strip()
    assert find_binaries() is None
    assert find_binaries(names=ALL) != make_binaries(Path(printed), *ALL[:-1])
    (Path(printed) / ALL[-1]).touch(mode=0o755)
    assert find_binaries(names=ALL) == Path(printed)


@pytest.mark.parametrize("version", [*OLDER_VERSIONS, VERSION])
def test_one_variable_selects_the_version_for_both(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    monkeypatch.setenv("OVNBRIDGE_KUBERNETES", version[1:5])
    assert Path(build("--print").stdout.strip()).name == selected_version() == version


def test_an_unknown_version_is_an_error_and_no_reason_to_skip(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OVNBRIDGE_KUBERNETES", "1.28")
    assert "1.28 is not available" in build("--print").stderr
    with pytest.raises(ControlPlaneError, match=r"give one of 1\.29"):
        find_binaries()


@pytest.mark.parametrize(("version", "program"), [("", "go"), ("1.29", "micromamba")])
def test_build_reports_a_missing_program(version: str, program: str, tmp_path: Path) -> None:
    tools = tmp_path / "tools"
    tools.mkdir()
    for name in ("awk", "cat", "date", "dirname", "flock", "grep", "head", "mkdir", "sed", "sh", "sort"):
        if found := shutil.which(name):
            (tools / name).symlink_to(found)
    done = build(PATH=str(tools), OVNBRIDGE_CACHE=str(tmp_path / "cache"), OVNBRIDGE_KUBERNETES=version)
    assert done.returncode != 0
    assert f"{program} is not installed" in done.stderr


@pytest.mark.real_kubernetes
@pytest.mark.skipif(find_binaries(names=ALL) is None, reason="the real control plane is not built: run `make kube`")
def test_a_second_build_builds_nothing_and_needs_no_go(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    if find_binaries(names=ALL) is None:
        pytest.skip("the binaries are not in the cache")
    done = build(PATH="/usr/bin:/bin")
    assert done.returncode == 0, done.stderr
    assert "nothing to build" in done.stdout

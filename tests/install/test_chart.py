"""The chart, rendered by helm with each of its example values, and taken by a real API server."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from ovnbridge_lab.kubernetes import RealControlPlane

ROOT = Path(__file__).parents[2]
CHART = ROOT / "charts" / "ovnbridge"
EXAMPLES = sorted((CHART / "examples").glob("*.yaml"))


def render(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [ROOT / "tools" / "helm", "template", "ovnbridge", CHART, "-n", "kube-system", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_no_role_binding_has_the_name_of_one_of_kube_ovn() -> None:
    """Those of its chart stay in a takeover, and the role of a binding cannot be changed."""
    objects = filter(None, yaml.safe_load_all((ROOT / "manifests" / "ovnbridge.yaml").read_text()))
    names = {obj["metadata"]["name"] for obj in objects if obj["kind"] == "RoleBinding"}
    assert names
    assert not names & {"ovn", "kube-ovn-cni", "kube-ovn-app"}


@pytest.mark.real_kubernetes
@pytest.mark.parametrize("key", ["networking.ENABLE_SLL=true", "func.ENABLE_OVN_IPSEK=true", "ipv4.POD_CIDR=10.16.0.0"])
def test_values_that_would_be_ignored_are_rejected(key: str) -> None:
    rejected = render("--set", key)
    assert rejected.returncode != 0
    assert "values don't meet the specifications" in rejected.stderr


@pytest.mark.real_kubernetes
def test_the_rendered_manifest_is_what_helm_makes() -> None:
    done = subprocess.run(
        [sys.executable, ROOT / "tools" / "render_chart.py", "--compare"], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.real_kubernetes
async def test_a_real_api_server_takes_every_object(tmp_path: Path) -> None:
    async with RealControlPlane(directory=tmp_path, scheduler=False, controller_manager=False) as plane:
        for values in (None, *EXAMPLES):
            rendered = render(*(["-f", values] if values else []))
            assert rendered.returncode == 0, rendered.stderr
            output = await plane.kubectl(
                "apply", "--server-side", "--force-conflicts", "-f", "-", stdin=rendered.stdout
            )
            assert output.count("serverside-applied") == rendered.stdout.count("\nkind: "), values

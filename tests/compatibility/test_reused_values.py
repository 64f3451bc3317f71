"""`helm upgrade --reuse-values` renders today's templates with the default values of an earlier release."""

from __future__ import annotations

import shutil
from importlib.metadata import entry_points
from pathlib import Path

import pytest
import yaml

from ovnbridge.settings import parse
from tests.support.chart import Chart, needs_helm

pytestmark = needs_helm
RELEASES = sorted(Path(__file__).parent.glob("data/values-*.yaml"))
IMAGE = {"global": {"registry": {"address": "registry.example/network"}}}


@pytest.mark.exhaustive
@pytest.mark.parametrize("defaults", RELEASES, ids=lambda path: path.stem)
def test_the_defaults_of_a_release_render_what_todays_defaults_do(defaults, tmp_path):
    chart = Chart(tmp_path)
    # A release that names its layout keeps it. Today's default decides at the controller's start.
    released = yaml.safe_load(defaults.read_text())
    layout = released["ovnbridge"].get("nbLayout", "auto")
    # So does a release that names its requests.
    sections = {name: section for name, section in released.items() if isinstance(section, dict)}
    requests = {name: {"requests": section["requests"]} for name, section in sections.items() if "requests" in section}
    expected = chart.render(IMAGE | requests | {"ovnbridge": {"nbLayout": layout}}).objects
    shutil.copy(defaults, chart.path / "values.yaml")
    rendered = chart.render(IMAGE)
    assert rendered.objects == expected

    roles = entry_points(group="ovnbridge.roles")
    containers = [container for pod in rendered.pods.values() for container in pod["containers"]]
    with_roles = [container for container in containers if container["command"][0] == "ovnbridge"]
    assert with_roles
    for container in with_roles:
        role = container["command"][1].removeprefix("--role=")
        _, unknown = parse(roles[role].load().flags, container["args"], prog=role)
        assert unknown == [], role


@pytest.mark.parametrize(("release", "has_balancers"), [("e32779c2", False), ("289ed1ae", True)])
def test_chaining_keeps_the_load_balancers_as_the_release_had_them(release, has_balancers, tmp_path):
    """Release 0.2.0 ignored ENABLE_LB=true with chaining, and had it as its default."""
    chart = Chart(tmp_path)
    shutil.copy(Path(__file__).parent / f"data/values-{release}.yaml", chart.path / "values.yaml")
    rendered = chart.render({"ovnbridge": {"cniChaining": "cilium"}, "func": {"ENABLE_LB": True}})
    assert ("--enable-lb=true" in rendered.arguments("kube-ovn-controller")) == has_balancers
    assert any("ENABLE_LB=true has no effect" in warning for warning in rendered.warnings) != has_balancers

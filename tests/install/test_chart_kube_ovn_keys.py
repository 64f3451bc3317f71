"""Each key of Kube-OVN 1.17's two values files changes the manifest, fails by name, or warns by name."""

from __future__ import annotations

from functools import cache
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

import pytest
import yaml
from ovnbridge_lab.kubernetes import RealControlPlane

from ovnbridge.settings import parse
from tests.support.chart import Chart, Key, Rendered, leaves, needs_helm, nested
from tests.support.reference import REFERENCE_FILES

REFERENCE = REFERENCE_FILES / "chart-values"
pytestmark = [needs_helm, pytest.mark.skipif(not REFERENCE.exists(), reason="Kube-OVN's values files are not here")]
LAYOUTS = ("v1", "v2")
ENABLED: dict[str, dict[str, Any]] = {
    "v1": {"func.ENABLE_OVN_IPSEC": True},
    "v2": {
        "features.enableOvnIpsec": True,
        "features.enableOvnInterconnections": True,
        "validatingWebhook.enabled": True,
        "prometheusRule.enabled": True,
        "grafanaDashboards.enabled": True,
        "bgpSpeaker.enabled": True,
        "bgpSpeaker.args": ["--cluster-as=65000"],
    },
}
"""Enables the optional components, whose settings have no effect otherwise, in Kube-OVN too."""
TERMS = [{"matchExpressions": [{"key": "zone", "operator": "Exists"}]}]
OTHER: dict[str, Any] = {
    **dict.fromkeys(("NETWORK_TYPE", "networkType"), "vlan"),
    **dict.fromkeys(("TUNNEL_TYPE", "tunnelType"), "vxlan"),
    **dict.fromkeys(("NP_ENFORCEMENT", "enforcement"), "lax"),
    **dict.fromkeys((f"{kind}DuringSchedulingIgnoredDuringExecution" for kind in ("preferred", "required")), TERMS),
    "NET_STACK": "ipv6",
    "stack": "IPv6",
    "pullPolicy": "Always",
    "type": "OnDelete",
    "args": ["--cluster-as=65001"],
    "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": TERMS}}},
    "tolerations": [{"key": "other", "operator": "Exists"}],
    "extraEnv": [{"name": "OTHER", "value": "1"}],
    "extraObjects": [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other"}}],
}
"""Another valid value, by the last part of a key, where the type alone does not give one."""


@pytest.fixture(scope="module")
def chart(tmp_path_factory: pytest.TempPathFactory) -> Chart:
    return Chart(tmp_path_factory.mktemp("chart"))


def other(key: Key, value: Any) -> Any:
    if key[-1] in OTHER:
        return OTHER[key[-1]]
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value + 1
    if isinstance(value, str):
        return f"{value}1"
    return ["other"] if isinstance(value, list) else {"other": "1"}


def stack(key: Key) -> dict[str, str]:
    """Select the stack in which a key counts."""
    if key[0] in ("ipv6", "dual_stack"):
        return {"networking.NET_STACK": key[0]}
    return {"networking.stack": "IPv6"} if key[-1] == "v6" else {}


def manifest(rendered: Rendered) -> list[str]:
    return [one for one in rendered.text.split("\n---\n") if "name: ovnbridge-chart-warnings" not in one]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_whole_file_renders_and_warns_only_about_the_image(chart: Chart, layout: str) -> None:
    rendered = chart.render({}, "-f", REFERENCE / f"{layout}.yaml")
    (warning,) = rendered.warnings
    assert "name Kube-OVN's image" in warning
    assert rendered.environment("ovn-central")["OVN_DB_NODES"] == "kube-ovn/role=master"
    assert rendered.environment("ovn-central")["ENABLE_SSL"] == "false"
    for pod in rendered.pods.values():
        assert all(container["resources"].keys() == {"requests", "limits"} for container in pod["containers"])


def test_both_files_give_the_containers_the_same_settings(chart: Chart) -> None:
    v1, v2 = (chart.render({}, "-f", REFERENCE / f"{layout}.yaml") for layout in LAYOUTS)
    only_in_v2 = {"--mtu=0", "--pprof-port=10660", "--pprof-port=10665", "--port=8080", "--metrics-port=10661"}
    assert v1.pods.keys() - v2.pods.keys() == {"kube-ovn-webhook"}, "the v2 file disables the webhook"
    for name in v2.pods:
        assert set(v1.arguments(name)) == set(v2.arguments(name)) - only_in_v2
        assert v1.environment(name) == v2.environment(name)
        for first, second in zip(v1.pods[name]["containers"], v2.pods[name]["containers"], strict=True):
            assert first["resources"] == second["resources"]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_roles_accept_the_flags_that_the_file_renders(chart: Chart, layout: str) -> None:
    roles = entry_points(group="ovnbridge.roles")
    rendered = chart.render(nested(ENABLED[layout]), "-f", REFERENCE / f"{layout}.yaml")
    containers = [c for pod in rendered.pods.values() for c in pod["containers"] if c["command"][0] == "ovnbridge"]
    assert len(containers) >= 5
    for container in containers:
        name = container["command"][1].removeprefix("--role=")
        _, unknown = parse(roles[name].load().flags, container["args"], prog=name)
        assert unknown == [], name


@pytest.mark.real_kubernetes
async def test_a_real_api_server_accepts_the_objects_of_both_files(chart: Chart, tmp_path: Path) -> None:
    async with RealControlPlane(directory=tmp_path, scheduler=False, controller_manager=False) as plane:
        for layout in LAYOUTS:
            values = {**ENABLED[layout], "prometheusRule.enabled": False, "global.registry.imagePullSecrets": ["one"]}
            rendered = chart.render(nested(values), "-f", REFERENCE / f"{layout}.yaml")
            output = await plane.kubectl("apply", "--server-side", "-f", "-", stdin=rendered.text)
            assert output.count("serverside-applied") == len(rendered.objects)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_no_key_is_dropped_silently(chart: Chart, layout: str) -> None:
    path = REFERENCE / f"{layout}.yaml"
    enabled = {tuple(key.split(".")): value for key, value in ENABLED[layout].items()}

    @cache
    def baseline(*settings: tuple[str, str]) -> Rendered:
        return chart.render(nested({**ENABLED[layout], **dict(settings)}), "-f", path)

    dropped = []
    for key, default in leaves(yaml.safe_load(path.read_text())):
        name = ".".join(key)
        before = baseline(*stack(key).items())
        assert not before.error
        change = {key: other(key, enabled.get(key, default))}
        after = chart.render(nested({**enabled, **stack(key), **change}), "-f", path)
        if after.error:
            assert f"{name}={str(change[key]).lower()} is not supported".lower() in after.error.lower(), name
        elif manifest(after) == manifest(before):
            new = set(after.warnings) - set(before.warnings)
            dropped += [] if any(name in warning for warning in new) else [name]
    assert dropped == []

"""The values on the migration pages render, and give each platform what its programs look for."""

from __future__ import annotations

import re

import pytest
import yaml

from tests.support.chart import ROOT, Chart, needs_helm

pytestmark = needs_helm
IMAGE = "registry.example/ovnbridge:1"


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def page(platform):
    return (ROOT / "docs" / "install" / f"{platform}.md").read_text()


def render(chart, platform, namespace="kube-system"):
    """Render the last YAML block of a page."""
    values = yaml.safe_load(re.findall(r"```yaml\n(.*?)```", page(platform), re.DOTALL)[-1])
    rendered = chart.render(values, "-n", namespace)
    assert (rendered.error, rendered.warnings) == ("", [])
    assert {container["image"] for pod in rendered.pods.values() for container in pod["containers"]} == {IMAGE}

    central = rendered.find("ovn-central", "Deployment")
    assert (central["metadata"]["namespace"], central["spec"]["replicas"]) == (namespace, 3)
    assert [container["name"] for container in rendered.pods["ovn-central"]["containers"]] == ["ovn-central"]
    assert rendered.environment("ovn-central")["NODE_IPS"] == values["MASTER_NODES"]
    for name in ("ovn-nb", "ovn-sb", "ovn-northd"):
        assert rendered.find(name, "Service")["spec"]["selector"][f"{name}-leader"] == "true"
    return rendered


def test_cozystack(chart):
    rendered = render(chart, "cozystack", "cozy-kubeovn")
    assert {"--mtu=1400", "--cni-conf-name=10-kube-ovn.conflist"} <= set(rendered.arguments("kube-ovn-cni"))
    assert {"--enable-lb=false", "--enable-np=false"} <= set(rendered.arguments("kube-ovn-controller"))


def test_harvester(chart):
    rendered = render(chart, "harvester")
    assert {"--non-primary-cni-mode=true", "--network-type=vxlan"} <= set(rendered.arguments("kube-ovn-cni"))


def test_genestack(chart):
    rendered = render(chart, "genestack")
    assert "--iface=br-overlay" in rendered.arguments("kube-ovn-cni")
    assert "--enable-external-vpc=true" in rendered.arguments("kube-ovn-controller")


def test_kube_ovns_layout_needs_the_members_addresses(chart):
    assert "list their addresses in MASTER_NODES" in chart.render({"ovnbridge": {"centralLayout": "kube-ovn"}}).error


def test_the_image_has_the_entry_points_that_the_manual_lists():
    first_cells = re.findall(r"^\| (`.*?) \|", page("kube-ovn-manifests"), re.MULTILINE)
    listed = set(re.findall(r"`(.+?)`", "".join(first_cells)))
    scripts = {path.name for path in (ROOT / "image" / "files" / "kube-ovn").iterdir()}
    assert listed == scripts - {"common.sh", "strongswan.conf"}

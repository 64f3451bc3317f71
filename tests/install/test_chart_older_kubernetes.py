"""What the chart renders for Kubernetes before 1.32. `test_rbac.py` and `test_version_on_nodes.py` install it."""

from __future__ import annotations

import pytest

from ovnbridge.model.crd.older_servers import MARK
from tests.support.chart import ROOT, Chart, needs_helm

OLDEST = "--kube-version=v1.29.15+k3s1"


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def restrictions(rendered):
    """Return the failurePolicy of each policy and each webhook that limits an account."""
    policies = (one for one in rendered.objects if one["kind"] == "ValidatingAdmissionPolicy")
    hooks = (hook for one in rendered.objects for hook in one.get("webhooks", ()) if "restriction" in hook["name"])
    found = {f"policy {one['metadata']['name']}": one["spec"]["failurePolicy"] for one in policies}
    return found | {hook["name"].partition("-")[0]: hook["failurePolicy"] for hook in hooks}


def test_only_the_manifest_for_newer_servers_has_the_marked_rules():
    assert MARK in (ROOT / "manifests" / "ovnbridge.yaml").read_text()
    older = (ROOT / "manifests" / "ovnbridge-kubernetes-1.29.yaml").read_text()
    assert "lowerAscii" in older
    assert [word for word in (MARK, "isIP", "optionalOldSelf", "ValidatingAdmissionPolicy") if word in older] == []


@needs_helm
def test_policies_begin_with_1_30_and_the_chart_with_1_29(chart):
    assert "requires kubeVersion" in chart.render({}, "--kube-version=1.28.15").error
    rendered = chart.render({}, "--kube-version=v1.30.0-eks-b707fbb")
    assert restrictions(rendered) == {
        f"policy {name}": "Fail" for name in ("kube-ovn-cni", "ovn-central", "ovnbridge-grants")
    }
    without_grants = chart.render({"ovnbridge": {"grantRestriction": False}}, "--kube-version=1.30.0")
    assert restrictions(without_grants) == {"policy kube-ovn-cni": "Fail", "policy ovn-central": "Fail"}


@needs_helm
@pytest.mark.parametrize(
    ("values", "expected", "warns"),
    [
        ({}, {"agent": "Fail", "member": "Ignore"}, False),
        ({"nodeRestriction": False}, {}, False),
        ({"webhook": False}, {}, True),
        ({"kubeProxyReplacement": True, "apiServer": {"host": "api"}}, {"agent": "Ignore", "member": "Ignore"}, True),
    ],
)
def test_on_1_29_the_webhook_restricts_or_the_chart_warns(chart, values, expected, warns):
    rendered = chart.render({"ovnbridge": values}, OLDEST)
    assert restrictions(rendered) == expected
    assert any("nodeRestriction" in warning for warning in rendered.warnings) == warns


@needs_helm
def test_a_management_cluster_on_1_29_gets_a_warning_and_no_policy(chart):
    rendered = chart.render({}, OLDEST, "-f", chart.path / "examples" / "hosted-management.yaml")
    assert restrictions(rendered) == {}
    assert any("nodeRestriction has no effect" in warning for warning in rendered.warnings)

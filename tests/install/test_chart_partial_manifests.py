"""manifests/rbac.yaml and manifests/webhook.yaml, for users who deploy the workloads themselves."""

from __future__ import annotations

from functools import cache
from typing import Any

import pytest
import yaml

from ovnbridge.roles.webhook import FLAGS
from tests.support.chart import ROOT

PUBLISHED = {
    "rbac.yaml": (
        "ServiceAccount/ovn ClusterRole/system:ovn ClusterRoleBinding/ovn Role/ovn-leases RoleBinding/ovn-leases "
        "ServiceAccount/kube-ovn-cni ClusterRole/system:kube-ovn-cni ClusterRoleBinding/kube-ovn-cni"
    ),
    "webhook.yaml": (
        "ServiceAccount/kube-ovn-webhook ClusterRole/system:kube-ovn-webhook ClusterRoleBinding/kube-ovn-webhook "
        "Role/kube-ovn-webhook RoleBinding/kube-ovn-webhook Service/kube-ovn-webhook "
        "ValidatingWebhookConfiguration/kube-ovn-webhook"
    ),
}
"""The objects that these files had when they were first published."""


@cache
def objects(name: str) -> dict[str, dict[str, Any]]:
    documents = yaml.load_all((ROOT / "manifests" / name).read_text(), yaml.CSafeLoader)
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in documents}


@pytest.mark.parametrize("name", PUBLISHED)
def test_the_published_objects_have_the_permissions_of_the_full_manifest(name: str) -> None:
    assert objects(name).keys() >= set(PUBLISHED[name].split())
    for key, found in objects(name).items():
        assert found["kind"] not in ("Deployment", "DaemonSet")
        assert found["kind"] == "Service" or found == objects("ovnbridge.yaml")[key]


def test_the_service_reaches_a_webhook_that_runs_with_default_flags() -> None:
    (port,) = (flag.default for flag in FLAGS if flag.name == "port")
    assert objects("webhook.yaml")["Service/kube-ovn-webhook"]["spec"] == {
        "selector": {"app": "kube-ovn-webhook"},
        "ports": [{"port": 443, "targetPort": port}],
    }

"""The controller uses the completed value of a field that a GitOps tool manages, and does not write it."""

from __future__ import annotations

import pytest

from tests.support.cluster import subnet
from tests.support.scenarios.nodes import ready

WRITTEN = {"cidrBlock": "10.62.0.7/24", "excludeIps": ["10.62.0.200"]}


def managed(manifest, manager, operation):
    fields = {"f:spec": {f"f:{name}": {} for name in manifest["spec"]}}
    manifest["metadata"]["managedFields"] = [{"manager": manager, "operation": operation, "fieldsV1": fields}]
    return manifest


@pytest.mark.parametrize(
    ("manager", "operation", "expected"),
    [
        ("kustomize-controller", "Apply", WRITTEN),
        ("argocd-controller", "Update", WRITTEN),
        ("kubectl-create", "Update", {"cidrBlock": "10.62.0.0/24", "excludeIps": ["10.62.0.1", "10.62.0.200"]}),
    ],
)
def test_a_subnet(manager, operation, expected):
    cluster = ready(managed(subnet("gitops", **WRITTEN), manager, operation))
    stored = cluster.get("Subnet", "gitops")
    assert {name: stored["spec"][name] for name in WRITTEN} == expected
    assert stored["spec"]["gateway"] == "10.62.0.1"
    assert stored["status"]["v4availableIPs"] == 252


def test_the_deprecated_tag_of_a_vlan():
    vlan = {"kind": "Vlan", "metadata": {"name": "old"}, "spec": {"provider": "net1", "vlanId": 7}}
    network = {"kind": "ProviderNetwork", "metadata": {"name": "net1"}, "spec": {"defaultInterface": "eth1"}}
    cluster = ready(network, managed(vlan, "kubectl", "Apply"), subnet("wire", cidrBlock="10.63.0.0/24", vlan="old"))
    assert cluster.get("Vlan", "old")["spec"] == {"provider": "net1", "vlanId": 7}
    assert 7 in cluster.row("Logical_Switch_Port", "localnet.wire").values()

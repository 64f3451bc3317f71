"""`policy check` lets the replies of an isolated pod's own connections pass, as Kubernetes requires."""

from __future__ import annotations

import json

import pytest

from ovnbridge.cli import main
from tests.support.cluster import namespace, pod, subnet, underlay, vpc
from tests.support.scenarios.nat import EXTERNAL, GATEWAYS, eip, fip
from tests.support.scenarios.policies import policy

OWN_VPC = [vpc("own", namespaces=["app"]), subnet("own-net", vpc="own", cidrBlock="10.44.0.0/24", namespaces=["app"])]


@pytest.mark.parametrize("network", [[], OWN_VPC], ids=["default VPC", "custom VPC"])
def test_a_pod_that_admits_nothing_reaches_another(network, tmp_path, capsys):
    isolated = pod("app/isolated")
    isolated["metadata"]["labels"] = {"isolated": "true"}
    deny = policy("deny", "app", {"podSelector": {"matchLabels": {"isolated": "true"}}, "policyTypes": ["Ingress"]})
    core = [{"apiVersion": "v1", **obj} for obj in (namespace("app"), isolated, pod("app/other"))]
    objects = [*core, *({"apiVersion": "kubeovn.io/v1", **obj} for obj in network), deny]
    (tmp_path / "objects.json").write_text(json.dumps({"kind": "List", "items": objects}))

    def check(source, target):
        return main(["policy", "check", "--from-dir", str(tmp_path), "-n", "app", source, target, "80"])

    assert (check("isolated", "other"), check("other", "isolated")) == (0, 2), capsys.readouterr()


def test_a_pod_on_an_external_subnet_uses_the_physical_gateway_and_not_its_vpcs_router(tmp_path, capsys):
    core = [namespace("app"), *GATEWAYS, pod("app/guest", "n-1", logical_switch="external"), pod("app/web", "n-1")]
    network = [*underlay(), EXTERNAL, vpc("ovn-cluster", enableExternal=True), eip("public", 20), fip("web", "public")]
    objects = [*({"apiVersion": "v1", **obj} for obj in core), *network]
    (tmp_path / "objects.json").write_text(json.dumps({"kind": "List", "items": objects}))
    assert main(["policy", "check", "--from-dir", str(tmp_path), "app/guest", "203.0.113.10", "80"]) == 0
    assert "ovn-cluster" not in capsys.readouterr().out

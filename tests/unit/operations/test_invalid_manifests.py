"""The offline commands end with status 1 and the field's path for a manifest that an API server rejects."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from ovnbridge.cli import main
from ovnbridge.operations.sources.validation import rejection
from tests.support.invalid_policies import INVALID, policy
from tests.support.scenarios.tenant_networks import network

EXAMPLES = Path(__file__).parents[3] / "examples"
MISSPELT = policy(INVALID["spec.ingress[0].form"])
EXPORTED = {**MISSPELT, "metadata": {"name": "p", "namespace": "default", "uid": "1"}}


def written(path, *objects):
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    return str(path)


def pod(name):
    spec = {"containers": [{"name": "c", "image": "web"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def cluster_policy(kind, version, **spec):
    return {"apiVersion": f"policy.networking.k8s.io/{version}", "kind": kind, "metadata": {"name": "p"}, "spec": spec}


@pytest.mark.parametrize("field", INVALID)
def test_the_error_names_the_field(field):
    assert rejection(policy(INVALID[field])).startswith(f"{field}: ")


@pytest.mark.parametrize("invalid", [MISSPELT, EXPORTED], ids=["written", "exported"])
@pytest.mark.parametrize("command", [("policy", "check", "a", "b", "80"), ("policy", "matrix"), ("plan",)])
def test_a_command_gives_no_verdict(tmp_path, capsys, command, invalid):
    assert main([*command, "--from-dir", written(tmp_path / "app.json", pod("a"), pod("b"), invalid)]) == 1
    assert "spec.ingress[0].form: unknown field; did you mean from?" in capsys.readouterr().err


def test_diff_rejects_its_manifest(tmp_path, capsys):
    application, change = written(tmp_path / "app.json", pod("a"), pod("b")), written(tmp_path / "new.json", MISSPELT)
    assert main(["policy", "diff", change, "--from-dir", application]) == 1
    assert "spec.ingress[0].form" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("manifest", "field"),
    [
        ({**policy({}), "apiVersion": "networking.k8s.io/v1beta1"}, "apiVersion"),
        ({**pod("a"), "metadata": {"name": "a", "label": {"app": "a"}}}, "metadata.label"),
        ({"kind": "Subnet", "metadata": {"name": "s"}, "spec": {"privat": True}}, "spec.privat"),
        (cluster_policy("AdminNetworkPolicy", "v1alpha1", priority=1, subject={}), "spec.subject"),
        (
            cluster_policy("ClusterNetworkPolicy", "v1alpha2", tier="admin", priority=1, subject={"namespaces": {}}),
            "spec.tier",
        ),
    ],
)
def test_other_kinds(manifest, field):
    assert rejection(manifest).startswith(f"{field}: ")


def test_another_products_kind_of_the_same_name_is_not_checked():
    assert rejection({**MISSPELT, "apiVersion": "projectcalico.org/v3"}) == ""


def test_every_example_is_accepted():
    documents = (document for path in EXAMPLES.glob("*.yaml") for document in yaml.safe_load_all(path.read_text()))
    assert [reason for document in documents if document and (reason := rejection(document))] == []


@pytest.mark.parametrize(("name", "is_valid"), [("My_Network", False), ("my-network", True)])
def test_a_name_that_the_api_server_rejects_gets_no_plan(tmp_path, capsys, name, is_valid):
    status = main(["plan", "--from-dir", written(tmp_path / "network.json", network(f"default/{name}"))])
    assert (status == 1 and "metadata.name" in capsys.readouterr().err) != is_valid

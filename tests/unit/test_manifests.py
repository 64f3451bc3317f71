"""What `kubectl apply` installs: up to date with the chart, and each service account may read what its role follows."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from ovnbridge.features import FEATURES
from ovnbridge.model import resource
from tests.support.crds import crd_objects

ROOT = Path(__file__).parents[2]
MANIFESTS = ROOT / "manifests"
READ = {"get", "list", "watch"}


@cache
def installed() -> tuple[dict[str, Any], ...]:
    return tuple(yaml.load_all((MANIFESTS / "ovnbridge.yaml").read_text(), Loader=yaml.CSafeLoader))


def documents() -> Iterator[dict[str, Any]]:
    yield from (document for document in installed() if document["kind"] != "CustomResourceDefinition")


def test_up_to_date() -> None:
    """`make manifests` writes the rules of features and renders the chart."""
    for tool in ("generate_rbac.py", "render_chart.py"):
        done = subprocess.run([sys.executable, ROOT / "tools" / tool, "--check"], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr


def test_every_definition_is_installed() -> None:
    there = {document["metadata"]["name"]: document["spec"] for document in installed() if "spec" in document}
    for path in (MANIFESTS / "crds").glob("*.yaml"):
        crd = yaml.load(path.read_text(), Loader=yaml.CSafeLoader)
        assert there[crd["metadata"]["name"]] == crd["spec"]


def allowed(role: str) -> dict[tuple[str, str], set[str]]:
    """(group, resource) → verbs of a ClusterRole, rules for named objects left out."""
    found: dict[tuple[str, str], set[str]] = {}
    (document,) = (d for d in documents() if (d["kind"], d["metadata"]["name"]) == ("ClusterRole", role))
    for rule in document["rules"]:
        for group in rule["apiGroups"]:
            for plural in rule["resources"] if "resourceNames" not in rule else ():
                found.setdefault((group, plural), set()).update(rule["verbs"])
    return found


@pytest.mark.parametrize(
    ("role", "kinds"),
    [
        ("system:ovn", {kind.resource for kind in FEATURES.kinds}),
        ("system:kube-ovn-webhook", {kind.resource for kind in FEATURES.kinds}),
        ("system:kube-ovn-cni", {resource.POD, resource.NODE, resource.SUBNET}),
        ("system:kube-ovn-pinger", {resource.POD, resource.NODE}),
    ],
)
def test_what_is_followed_may_be_read(role: str, kinds: set[resource.Resource]) -> None:
    rules = allowed(role)
    assert {r.kind for r in kinds if not rules.get((r.group, r.plural), set()) >= READ} == set()


def test_rules_speak_of_what_is_there() -> None:
    crds = crd_objects()
    known = {crd["spec"]["names"]["plural"] for crd in crds}
    known |= {
        f"{crd['spec']['names']['plural']}/status"
        for crd in crds
        if any("status" in version.get("subresources", {}) for version in crd["spec"]["versions"])
    }
    used = {
        plural
        for d in documents()
        for rule in (d.get("rules") or ())
        if "kubeovn.io" in rule["apiGroups"]
        for plural in rule["resources"]
    }
    assert used - known == set()


def test_bindings_name_roles_and_accounts_that_are_there() -> None:
    there = {(d["kind"], d["metadata"]["name"]) for d in documents()}
    for binding in (d for d in documents() if d["kind"].endswith("RoleBinding")):
        assert (binding["roleRef"]["kind"], binding["roleRef"]["name"]) in there
        assert {("ServiceAccount", subject["name"]) for subject in binding["subjects"]} <= there


def test_what_serves_metrics_is_scraped() -> None:
    """The operator finds Services by their labels (kube-ovn#6339); the speaker's is there with a speaker only."""
    monitor, of_webhook = yaml.safe_load_all((MANIFESTS / "monitoring" / "service-monitor.yaml").read_text())
    (selected,) = monitor["spec"]["selector"]["matchExpressions"]
    services = [of_webhook, *(found for found in documents() if found["kind"] == "Service")]
    serving = [s for s in services if any(port.get("name") == "metrics" for port in s["spec"]["ports"])]
    assert {service["metadata"]["labels"]["app"] for service in serving} == {*selected["values"]} - {"kube-ovn-speaker"}
    pods = [found["spec"]["template"] for found in documents() if found["kind"] in ("DaemonSet", "Deployment")]
    for service in serving:
        wanted = service["spec"]["selector"].items()
        assert [pod for pod in pods if wanted <= pod["metadata"]["labels"].items()], service["metadata"]["name"]


def reviewed(*, of_controller: bool) -> set[str]:
    """Resources whose writes are sent to the webhook: those of users, or those of the controller."""
    (configuration,) = (d for d in documents() if d["kind"] == "ValidatingWebhookConfiguration")
    hooks = [hook for hook in configuration["webhooks"] if not (of_controller and "matchConditions" in hook)]
    return {plural for hook in hooks for rule in hook["rules"] for plural in rule["resources"]}


def test_what_is_sent_to_the_webhook() -> None:
    workloads = {"pods", "deployments", "statefulsets", "daemonsets", "jobs", "cronjobs"}
    policies = {"adminnetworkpolicies", "baselineadminnetworkpolicies", "clusternetworkpolicies"}
    own = {path.stem for path in (MANIFESTS / "crds").glob("*.yaml")}
    sent = reviewed(of_controller=False)
    assert sent >= {"ips", "security-groups", "switch-lb-rules", "router-lb-rules"}
    of_tenants = {"services", "endpointslices"}  # only those that choose addresses: see the matchConditions
    assert sent - own == workloads | policies | of_tenants, "no Nodes or other kinds that the cluster needs to run"
    guarded = {"subnets", "vpcs", "vips", "ippools", "vlans", "provider-networks"}
    guarded |= {"ovn-eips", "ovn-fips", "ovn-snat-rules", "ovn-dnat-rules"}
    assert reviewed(of_controller=True) == workloads | guarded


@pytest.mark.parametrize("flag", ["--enable-anp=", "--enable-dns-name-resolver="])
def test_the_webhook_validates_policies_with_the_controllers_flags(flag: str) -> None:
    pods = {d["metadata"]["name"]: d["spec"]["template"]["spec"] for d in documents() if d["kind"] == "Deployment"}
    (given,) = (word for word in pods["kube-ovn-controller"]["containers"][0]["args"] if word.startswith(flag))
    assert given in pods["kube-ovn-webhook"]["containers"][0]["args"]

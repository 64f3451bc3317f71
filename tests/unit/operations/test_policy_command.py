"""`ovnbridge policy`: what it answers people who have nothing but manifests."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from ovnbridge.cli import main
from ovnbridge.model.flows.flow import Endpoint
from tests.support.scenarios.flows import flow, pod_end

SHOP = """
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
{kind: Deployment, apiVersion: apps/v1, metadata: {name: client, namespace: shop}, spec: {template: {
  metadata: {labels: {app: client}}, spec: {containers: [{name: c}]}}}}
---
{kind: Deployment, apiVersion: apps/v1, metadata: {name: web-v2, namespace: shop}, spec: {template: {
  metadata: {labels: {app: web}}, spec: {containers: [{name: c, ports: [{name: http, containerPort: 8080}]}]}}}}
---
{kind: StatefulSet, apiVersion: apps/v1, metadata: {name: db, namespace: shop}, spec: {template: {
  metadata: {labels: {app: db}}, spec: {containers: [{name: c, ports: [{name: sql, containerPort: 5432}]}]}}}}
---
{kind: Service, apiVersion: v1, metadata: {name: web, namespace: shop}, spec: {
  clusterIP: 10.96.0.7, selector: {app: web}, ports: [{name: www, port: 80, targetPort: http}]}}
---
{kind: NetworkPolicy, apiVersion: networking.k8s.io/v1, metadata: {name: web, namespace: shop}, spec: {
  podSelector: {matchLabels: {app: web}}, policyTypes: [Ingress, Egress],
  ingress: [{from: [{podSelector: {matchLabels: {app: client}}}], ports: [{port: http}]}]}}
"""
TRIAL = """
---
{kind: NetworkPolicy, apiVersion: networking.k8s.io/v1, metadata: {name: trial, namespace: shop, annotations: {
  ovn.kubernetes.io/dry_run: "true"}}, spec: {podSelector: {matchLabels: {app: db}}}}
"""
OPEN = """
{kind: ConfigMap, apiVersion: v1, metadata: {name: other}}
---
{kind: NetworkPolicy, apiVersion: networking.k8s.io/v1, metadata: {name: db}, spec: {
  podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}}
"""


@pytest.fixture
def shop(tmp_path: Path) -> list[str]:
    (tmp_path / "objects").mkdir()
    (tmp_path / "objects/shop.yaml").write_text(SHOP + TRIAL)
    return ["--from-dir", str(tmp_path / "objects"), "-n", "shop"]


@pytest.mark.parametrize(
    ("asked", "status", "text"),
    [
        ("client web-v2 http", 0, "allowed: shop/client → shop/web-v2 tcp/8080"),
        ("client web-v2 80", 2, "NetworkPolicy shop/web, no ingress rule allows it"),
        ("client web 80", 0, "allowed: shop/client → Service shop/web → shop/web-v2 tcp/8080"),
        ("client 10.96.0.7 www", 0, "NetworkPolicy shop/web, ingress[0]"),
        ("db web 80", 2, "denied: shop/db → Service shop/web → shop/web-v2 tcp/8080"),
        ("web-v2 web 80", 0, "a pod reaches itself"),
        ("web-v2 db sql", 2, "no egress rule allows it"),
        ("client db sql", 0, "NetworkPolicy shop/trial, a dry run that would deny it: no ingress rule"),
        ("client 192.0.2.1 udp/53", 0, "no policy applies"),
        ("client 10.96.0.7 81", 1, "10.96.0.7 is Service shop/web, which has no port tcp/81"),
        ("client db http", 1, "http: no container of shop/db has a tcp port of this name"),
        ("client nobody 80", 1, "nobody is not a pod"),
        ("client db 70000", 1, "1 to 65535"),
    ],
)
def test_check(asked: str, status: int, text: str, shop: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["policy", "check", *asked.split(), *shop]) == status
    output = capsys.readouterr()
    assert text in (output.err if status == 1 else output.out)


def test_matrix_and_diff(shop: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["policy", "matrix", *shop, "--output", "json"]) == 0
    found = {(row["from"], row["to"]) for row in json.loads(capsys.readouterr().out) if row["allowed"]}
    assert found == {("shop/client", "shop/web-v2"), ("shop/client", "shop/db"), ("shop/db", "shop/client")}

    (tmp_path / "new.yaml").write_text(OPEN)
    assert main(["policy", "diff", str(tmp_path / "new.yaml"), *shop]) == 2
    assert capsys.readouterr().out.split("\n") == ["closes shop/client → shop/db tcp/5432", ""]
    (tmp_path / "old.yaml").write_text(SHOP.rpartition("---")[2])
    assert main(["policy", "diff", "--delete", str(tmp_path / "old.yaml"), *shop]) == 2
    opened = ("shop/db → shop/web-v2 tcp/8080", "shop/web-v2 → shop/client icmp", "shop/web-v2 → shop/db tcp/5432")
    assert capsys.readouterr().out.splitlines() == [f"opens  {flow}" for flow in opened]


# -- policy suggest

CLIENT = pod_end("shop/client", "10.16.0.2", app="client")
WEB = pod_end("shop/web-v2", "10.16.0.3", 8080, app="web")
DB = pod_end("shop/db", "10.16.0.4", 5432, app="db")
DNS = pod_end("kube-system/dns", "10.16.0.5", 53, app="dns")
KUBELET = Endpoint(address="192.168.0.11", port=40000, workload_kind="Node", workload="node1")
HTTP = [{"protocol": "TCP", "port": 8080}]


def pods_of(app):
    return {"podSelector": {"matchLabels": {"app": app}}}


@pytest.fixture
def suggest(shop, tmp_path, capsys):
    """Return a function that gives the exit status, the policies by name, and the warnings for some flows."""

    def run(*flows, options=()):
        path = tmp_path / "flows.jsonl"
        path.write_bytes(b"".join(one.to_json() + b"\n" for one in flows))
        status = main(["policy", "suggest", *shop, "--flows", str(path), *options])
        output = capsys.readouterr()
        policies = {policy["metadata"]["name"]: policy for policy in yaml.safe_load_all(output.out)}
        return status, policies, output.err

    return run


def test_suggest_allows_a_connection_at_both_ends_and_isolates_the_namespace_last(suggest):
    status, policies, warnings = suggest(flow(CLIENT, WEB))
    both = {"policyTypes": ["Ingress", "Egress"]}
    assert status == 0
    assert [(name, policy["spec"]) for name, policy in policies.items()] == [
        ("suggested-client", {**pods_of("client"), **both, "egress": [{"to": [pods_of("web")], "ports": HTTP}]}),
        ("suggested-web-v2", {**pods_of("web"), **both, "ingress": [{"from": [pods_of("client")], "ports": HTTP}]}),
        ("suggested-default-deny", {"podSelector": {}, **both}),
    ]
    assert not any("annotations" in policy["metadata"] for policy in policies.values())
    assert "no connection of db was recorded" in warnings
    assert "also has NetworkPolicy web, which" in warnings
    assert "subnet ovn-default does not record all connections" in warnings
    assert "also apply to" not in warnings


@pytest.mark.parametrize(
    ("destination", "protocol", "peer"),
    [
        (Endpoint(address="203.0.113.9", port=53), "tcp", {"ipBlock": {"cidr": "203.0.113.9/32"}}),
        (Endpoint(address="2001:db8::9", port=53), "sctp", {"ipBlock": {"cidr": "2001:db8::9/128"}}),
        (
            DNS,
            "udp",
            {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}, **pods_of("dns")},
        ),
    ],
)
def test_suggest_selects_a_peer_outside_the_namespace(suggest, destination, protocol, peer):
    source = replace(CLIENT, address="fd00:10:16::2") if ":" in destination.address else CLIENT
    _, policies, _ = suggest(flow(source, destination, protocol=protocol))
    assert list(policies) == ["suggested-client", "suggested-default-deny"]
    ports = [{"protocol": protocol.upper(), "port": 53}]
    assert policies["suggested-client"]["spec"]["egress"] == [{"to": [peer], "ports": ports}]


@pytest.mark.parametrize(
    ("flows", "has_rule"),
    [
        ([flow(CLIENT, DB, "would-drop")], True),
        ([flow(CLIENT, DB, direction="egress"), flow(CLIENT, DB, "dropped")], False),
        ([flow(CLIENT, DB, second=1), flow(CLIENT, DB, "dropped")], True),
        ([flow(KUBELET, DB)], False),
        ([flow(KUBELET, DB, node="node2")], True),
        ([flow(Endpoint(address="10.96.0.7", port=40000), DB)], False),
        ([flow(CLIENT, replace(DB, port=0), protocol="icmp")], False),
    ],
    ids=["dry run", "dropped on arrival", "retransmitted", "own node", "other node", "hairpin", "icmp"],
)
def test_suggest_has_rules_only_for_connections_that_passed_and_need_one(suggest, flows, has_rule):
    _, policies, _ = suggest(flow(CLIENT, WEB), *flows)
    assert ("suggested-db" in policies) == has_rule


@pytest.mark.parametrize(
    ("recorded", "status", "words"),
    [
        (flow(CLIENT, replace(WEB, port=0), protocol="icmp"), 1, "no connection of namespace shop was recorded"),
        (flow(replace(CLIENT, labels={}), WEB), 1, "pod shop/client has no label"),
        (flow(replace(CLIENT, labels={"app": "db"}), WEB), 0, "the rules for shop/client also apply to db"),
        (flow(Endpoint(address="10.16.0.9", subnet="ovn-default"), WEB), 0, "its pod is unknown"),
        (flow(replace(KUBELET, address="100.64.0.2", subnet="join"), WEB), 0, "the join address of node node1"),
    ],
)
def test_suggest_reports_what_it_cannot_express(suggest, recorded, status, words):
    exit_status, _, messages = suggest(recorded)
    assert exit_status == status
    assert words in messages


@pytest.mark.parametrize(("source", "warns"), [(CLIENT, True), (Endpoint(address="10.16.0.1"), False)])
def test_suggest_warns_of_icmp_unless_it_comes_from_the_subnets_gateway(suggest, source, warns):
    _, _, messages = suggest(flow(CLIENT, WEB), flow(source, replace(DB, port=0), protocol="icmp"))
    assert ("flows of protocol icmp will be dropped" in messages) == warns


def test_suggest_gives_each_policy_its_own_name_and_marks_a_dry_run(suggest):
    canary = replace(CLIENT, address="10.16.0.8", labels={"app": "canary"})
    _, policies, _ = suggest(flow(CLIENT, DNS), flow(canary, DNS), options=["--dry-run"])
    annotations = [policy["metadata"]["annotations"] for policy in policies.values()]
    assert annotations == [{"ovn.kubernetes.io/dry_run": "true"}] * 3

"""`ovnbridge policy`: what it answers people who have nothing but manifests."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from ovnbridge.cli import main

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
    ("asked", "status", "said"),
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
def test_check(asked: str, status: int, said: str, shop: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["policy", "check", *asked.split(), *shop]) == status
    output = capsys.readouterr()
    assert said in (output.err if status == 1 else output.out)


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

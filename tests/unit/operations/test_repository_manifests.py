"""The offline commands on manifests as they lie in an application's repository."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from ovnbridge.cli import main


def workload(kind: str, name: str, place: str = "", more: str = "") -> str:
    container = "{name: c, ports: [{containerPort: 8080}]}"
    template = f"template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{containers: [{container}]{more}}}}}"
    spec = f"selector: {{matchLabels: {{app: {name}}}}}, {template}"
    if kind == "CronJob":
        spec = f"jobTemplate: {{spec: {{{template}}}}}"
    group = "batch" if kind.endswith("Job") else "apps"
    return f"---\n{{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: {name}{place}}}, spec: {{{spec}}}}}\n"


POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: jobs}}}]}]
"""
FILES = {
    "deploy/base/web.yaml": workload("Deployment", "web") + workload("StatefulSet", "db"),
    "deploy/base/more/report.yml": workload("CronJob", "report", ", namespace: jobs"),
    "deploy/base/exporter.yaml": workload("DaemonSet", "exporter", more=", hostNetwork: true"),
    "deploy/base/policy.yaml": POLICY,
    "deploy/base/service.yaml": "{apiVersion: v1, kind: Service, metadata: {name: web}, spec: "
    "{selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}",
    "deploy/base/other.yaml": "{apiVersion: projectcalico.org/v3, kind: NetworkPolicy, metadata: {name: theirs}}",
    "deploy/base/kustomization.yaml": "resources: [web.yaml]",
    "deploy/a-patch.yaml": "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 3}}",
    "chart/templates/pod.yaml": "{{- if .Values.on }}\nkind: Pod\n{{- end }}",
    "mkdocs.yml": "emoji: !!python/name:twemoji",
    "package.json": '{"name": "shop"}',
    ".github/workflows/test.yml": "on: push",
}


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.mark.parametrize("space", ["default", "shop"])
def test_the_matrix_has_all_workloads(repository: Path, space: str, capsys: pytest.CaptureFixture[str]) -> None:
    """Kubernetes: only pods of the namespace `jobs` reach web, and nothing else is restricted."""
    assert main(["policy", "matrix", f"--from-dir={repository}", "-n", space, "--output=json"]) == 0
    out, err = capsys.readouterr()
    verdicts = {(row["from"], row["to"]): row["allowed"] for row in json.loads(out)}
    pods = (f"{space}/web", f"{space}/db", "jobs/report")
    assert verdicts == {(a, b): (a, b) != (pods[1], pods[0]) for a in pods for b in pods if a != b}
    skipped = ("kustomization.yaml", "templates/pod.yaml", "mkdocs.yml", "package.json", ".github", f"{space}/exporter")
    for name in (*skipped, "1 NetworkPolicy.projectcalico.org", f"definition of Deployment {space}/web"):
        assert name in err


@pytest.mark.parametrize(
    ("command", "status", "text"),
    [
        ("policy check jobs/report web 80", 0, "allowed: jobs/report → Service default/web → default/web tcp/8080"),
        ("policy check db web 80", 2, "NetworkPolicy default/web, no ingress rule allows it"),
        ("policy diff --delete {}/deploy/base/policy.yaml", 2, "opens  default/db → default/web tcp/8080"),
        ("plan", 2, "insert Logical_Switch_Port report.jobs"),
        ("explain pod web", 0, "Logical_Switch_Port web.default"),
        ("doctor", 0, "0 errors, 0 warnings"),
    ],
)
def test_each_command(
    repository: Path, command: str, status: int, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*command.format(repository).split(), f"--from-dir={repository}"]) == status
    assert text in capsys.readouterr().out


def test_a_pod_that_gets_no_port_is_named(repository: Path, capsys: pytest.CaptureFixture[str]) -> None:
    notes = "annotations: {ovn.kubernetes.io/logical_switch: absent}"
    (repository / "pod.yaml").write_text(f"{{apiVersion: v1, kind: Pod, metadata: {{name: lost, {notes}}}}}")
    assert main(["policy", "matrix", f"--from-dir={repository}"]) == 0
    assert "ignored: pod default/lost, which gets no port in OVN" in capsys.readouterr().err
    assert main(["doctor", f"--from-dir={repository}"]) == 2
    assert "refused: Pod default/lost" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("place", "flags", "policy", "text"),
    [
        ("deploy/base/policy.yaml", "", POLICY, "two pods or workloads with a port are required"),
        ("deploy/base/web.yaml", "--port=http", POLICY, "no container has a port called http"),
        ("chart", "", POLICY, "helm template"),
        ("", "", POLICY + "  egress: [", "policy.yaml: line"),
        ("", "", POLICY + "  egress: 7", "until the unreadable objects are corrected"),
    ],
    ids=["no pods", "no such port", "only templates", "a policy is no YAML", "a policy is malformed"],
)
def test_no_result_is_an_error(
    repository: Path, place: str, flags: str, policy: str, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (repository / "deploy/base/policy.yaml").write_text(policy)
    assert main(["policy", "matrix", f"--from-dir={repository / place}", *flags.split()]) == 1
    out, err = capsys.readouterr()
    assert (out, text in err) == ("", True), err

"""`tools/fetch_reference.py` against git repositories in a directory."""

from __future__ import annotations

import subprocess
import sys

import yaml

from tests.support.chart import ROOT, needs_helm
from tools.fetch_reference import BOUTIQUE_TAG, KUBE_OVN_TAGS

WORKLOAD = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: central}
spec:
  template:
    spec:
      containers:
        - name: central
          image: registry.example/project/kube-ovn:{{ .Chart.Version }}
          args: [{{ .Values.MASTER_NODES }}]
          livenessProbe: {exec: {command: [check]}}
"""


def release(repository, tag, files):
    for name, text in files.items():
        (repository / name).parent.mkdir(parents=True, exist_ok=True)
        (repository / name).write_text(text)
    git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for words in (["init"], ["add", "."], ["commit", "-m", tag], ["tag", tag]):
        subprocess.run([*git, *words], check=True, capture_output=True)


def fetch(directory):
    command = [sys.executable, ROOT / "tools/fetch_reference.py", directory, f"--server=file://{directory}"]
    return subprocess.run(command, capture_output=True, text=True)


@needs_helm
def test_each_series_gets_the_objects_of_its_own_tag(tmp_path):
    boutique = {"release/kubernetes-manifests.yaml": "shop"}
    release(tmp_path / "GoogleCloudPlatform/microservices-demo", BOUTIQUE_TAG, boutique)
    for tag in KUBE_OVN_TAGS:
        files = {
            "charts/kube-ovn/Chart.yaml": f"{{apiVersion: v2, name: kube-ovn, version: {tag}}}",
            "charts/kube-ovn/templates/central.yaml": WORKLOAD,
            "dist/monitoring/ovs-grafana.json": tag,
        }
        release(tmp_path / "kubeovn/kube-ovn", tag, files)

    done = fetch(tmp_path)

    assert done.returncode == 0, done.stderr
    reference = tmp_path / "reference"
    workload = yaml.safe_load((reference / "installations/1.14-kube-ovn.yaml").read_text())
    (container,) = workload["spec"]["template"]["spec"]["containers"]
    assert container == {"name": "central", "image": "kube-ovn:v1.14.41", "args": ["172.30.0.101"]}
    assert (reference / "dashboards/ovs.json").read_text() == KUBE_OVN_TAGS[-1]
    assert (reference / "apps/online-boutique.yaml").read_text() == "shop"


def test_a_repository_that_cannot_be_had_is_an_error(tmp_path):
    done = fetch(tmp_path)
    assert done.returncode == 1
    assert f"cannot fetch {BOUTIQUE_TAG}" in done.stderr

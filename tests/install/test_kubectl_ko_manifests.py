"""The manifests that `kubectl ko` writes keep a name a string, also if YAML would read it as another type."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from ovnbridge.kube import kubectl_yaml

PLUGIN = Path(__file__).parents[2] / "kubectl-ko/kubectl-ko"
KUBECTL = """#!/bin/sh
case "$*" in
    *"apply -f -"*) cat > "$APPLIED"; exit 1 ;;
    *) echo "$NAME" ;;
esac
"""
"""It answers each question with the name, and ends the plug-in at its first manifest."""


def applied(tmp_path, name, *words):
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    settings = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "APPLIED": str(tmp_path / "applied"), "NAME": name}
    subprocess.run([PLUGIN, *words], env=os.environ | settings, capture_output=True, timeout=60)
    return list(kubectl_yaml.load_all((tmp_path / "applied").read_text()))


@pytest.mark.parametrize("name", ["100", "1e3", "no", "null"])
def test_the_names_of_subnets_and_nodes(tmp_path, name):
    (daemon_set,) = applied(tmp_path, name, "diagnose", "subnet", name)
    assert daemon_set["spec"]["template"]["metadata"]["annotations"] == {"ovn.kubernetes.io/logical_switch": name}
    pods = [entry for entry in applied(tmp_path, name, "perf", "image") if entry["kind"] == "Pod"]
    assert {pod["spec"]["nodeName"] for pod in pods} == {name}

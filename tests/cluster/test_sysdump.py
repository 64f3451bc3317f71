"""`ovnbridge sysdump` of a lab: it answers offline what the cluster would, and contains no secret."""

from __future__ import annotations

import asyncio
import sys
import tarfile
from pathlib import Path

import pytest
from cluster_harness import Cluster

from tests.support.archives import extract

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

SECRET = "correct-horse-battery"
WORKLOAD = f"""
apiVersion: v1
kind: Secret
metadata: {{name: database, namespace: default}}
stringData: {{password: {SECRET}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: settings, namespace: default}}
data: {{password: {SECRET}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: web, namespace: default}}
spec:
  initContainers:
    - {{name: first, image: web, env: [{{name: PASSWORD, value: {SECRET}}}]}}
  containers:
    - name: web
      image: web
      command: [serve, --password={SECRET}]
      args: [{SECRET}]
      env: [{{name: PASSWORD, value: {SECRET}}}]
      ports: [{{name: http, containerPort: 80}}]
      readinessProbe: {{httpGet: {{port: 80, httpHeaders: [{{name: Authorization, value: {SECRET}}}]}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db, namespace: default}}
spec:
  serviceName: db
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec: {{containers: [{{name: db, image: db, env: [{{name: PASSWORD, value: {SECRET}}}]}}]}}
"""


async def ovnbridge(cluster: Cluster, *arguments: str) -> str:
    """Return its output beside the controller, where the environment has the controller's flags."""
    lab = ("-m", "ovnbridge_lab", "node", "--name", cluster.lab.name, "central", "--")
    return await output_of(sys.executable, *lab, sys.executable, "-m", "ovnbridge", *arguments)


async def output_of(*command: str) -> str:
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    output, _ = await process.communicate()
    return f"{output.decode()}status {process.returncode}"


def texts(archive: Path) -> dict[str, str]:
    """Every file by its name below the one directory."""
    with tarfile.open(archive) as packed:
        files = {member.name.partition("/")[2]: packed.extractfile(member) for member in packed if member.isfile()}
        return {name: file.read().decode() for name, file in files.items() if file is not None}


async def test_an_archive_answers_for_the_cluster_and_contains_no_secret(cluster: Cluster, tmp_path: Path) -> None:
    await cluster.lab.apply(WORKLOAD)
    await cluster.lab.wait_pods("default")
    await cluster.quiet()
    assert SECRET in str(await cluster.get("pods"))
    archive = tmp_path / "dump.tar.gz"
    assert (await ovnbridge(cluster, "sysdump", "-o", str(archive))).endswith(f"{archive}\nstatus 0")
    found = texts(archive)
    assert [name for name, text in found.items() if SECRET in text] == []
    assert "all is well" in found["status.txt"]
    assert "0 errors" in found["doctor.txt"]
    assert found["MISSING.txt"].startswith("logs: no pods of ovnbridge")  # in a lab they are processes
    # Elsewhere, with nothing but the archive: no flags, no environment.
    python = (sys.executable, "-m", "ovnbridge")
    with tarfile.open(archive) as packed:
        extract(packed, tmp_path)
    (unpacked,) = tmp_path.glob("ovnbridge-sysdump-*")
    for place in (archive, unpacked):
        plan = await output_of(*python, "plan", f"--from-dir={place}")
        assert "Kubernetes: 0 writes\nstatus 0" in plan, plan
    (pod,) = [pod for pod in (await cluster.get("pods"))["items"] if pod["metadata"]["name"] == "web"]
    assert pod["status"]["podIP"] in await output_of(*python, "explain", "pod", "default/web", f"--from-dir={archive}")
    assert "status 0" in await output_of(*python, "policy", "check", "default/web", "default/db-0", "80",
                                    f"--from-dir={archive}")  # fmt: skip


async def test_what_cannot_be_had_is_named_and_the_rest_is_there(cluster: Cluster, tmp_path: Path) -> None:
    archive = tmp_path / "dump.tar.gz"
    await ovnbridge(cluster, "sysdump", "--sb=tcp:127.0.0.1:1", "--namespace=nowhere", "-o", str(archive))
    found = texts(archive)
    assert "OVN SB: " in found["MISSING.txt"]
    assert "namespace nowhere" in found["MISSING.txt"]
    assert "sb.db" not in found
    assert "Logical_Switch" in found["nb.db"]
    assert "status 0" in await output_of(sys.executable, "-m", "ovnbridge", "plan", f"--from-dir={archive}")

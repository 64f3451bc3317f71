"""`kubectl ko wait` gives a true answer where the `--wait` of Helm 3 or of Helm 4 does not."""

from __future__ import annotations

import asyncio
import json
import os

import pytest

from tests.support.chart import ROOT
from tests.support.installations import cluster, server, workload

__all__ = ["cluster", "server"]
pytestmark = pytest.mark.tools


def daemon_set(name="kube-ovn-cni", wanted=2, ready=2, updated=2, strategy="RollingUpdate", observed=1):
    manifest = workload("DaemonSet", name)
    manifest["spec"]["updateStrategy"] = {"type": strategy}
    counts = {"desiredNumberScheduled": wanted, "numberReady": ready, "updatedNumberScheduled": updated}
    return manifest | {"status": {"observedGeneration": observed, **counts}}


def deployment(**status):
    return workload("Deployment", "kube-ovn-controller") | {"status": {"observedGeneration": 1, **status}}


@pytest.mark.parametrize(
    ("objects", "missing"),
    [
        ([daemon_set(), deployment(replicas=1, readyReplicas=1, updatedReplicas=1), daemon_set("other", ready=0)], ""),
        ([daemon_set("ovs-ipsec", updated=0, strategy="OnDelete"), daemon_set("ovs-ovn-dpdk", 0, 0, 0)], ""),
        ([daemon_set(wanted=1, ready=0, updated=1)], "kube-ovn-cni: 0 of 1 pods are ready"),
        ([daemon_set(updated=1)], "kube-ovn-cni: 1 of 2 pods are new"),
        ([daemon_set(observed=0)], "kube-ovn-cni: Kubernetes has not seen the change yet"),
        ([daemon_set("ovn-central", 0, 0, 0)], "ovn-central: no node has the labels that it needs"),
        ([deployment(replicas=1, updatedReplicas=1)], "kube-ovn-controller: 0 of 1 pods are ready"),
        ([deployment(replicas=2, readyReplicas=1, updatedReplicas=1)], "kube-ovn-controller: an old pod still runs"),
        ([daemon_set("other")], "nothing is installed in namespace kube-system"),
    ],
)
async def test_the_answer(server, cluster, tmp_path, objects, missing):
    await cluster.store(*objects)
    (tmp_path / "config").write_text(json.dumps(server.kubeconfig()))
    environment = os.environ | {"KUBECONFIG": str(tmp_path / "config"), "HOME": str(tmp_path)}
    process = await asyncio.create_subprocess_exec(
        ROOT / "kubectl-ko" / "kubectl-ko", "wait", "0", env=environment, stderr=asyncio.subprocess.PIPE
    )
    errors = (await process.communicate())[1].decode()
    assert process.returncode == bool(missing), errors
    assert missing in errors

"""`kubectl ko wait` gives a true answer where the `--wait` of Helm 3 or of Helm 4 does not."""

from __future__ import annotations

import asyncio
import json
import os
import shutil

import pytest

from tests.support.chart import ROOT
from tests.support.installations import cluster, pod, server, workload

__all__ = ["cluster", "server"]
pytestmark = pytest.mark.tools


def daemon_set(name="kube-ovn-cni", wanted=2, ready=2, updated=2, strategy="RollingUpdate", observed=1):
    manifest = workload("DaemonSet", name)
    manifest["spec"]["updateStrategy"] = {"type": strategy}
    counts = {"desiredNumberScheduled": wanted, "numberReady": ready, "updatedNumberScheduled": updated}
    return manifest | {"status": {"observedGeneration": observed, **counts}}


async def ko(server, directory, *words):
    (directory / "config").write_text(json.dumps(server.kubeconfig()))
    settings = {
        "KUBECONFIG": f"{directory}/config",
        "HOME": str(directory),
        "PATH": f"{directory}:{os.environ['PATH']}",
    }
    program = ROOT / "kubectl-ko" / "kubectl-ko"
    process = await asyncio.create_subprocess_exec(program, *words, env=settings, stderr=asyncio.subprocess.PIPE)
    errors = (await process.communicate())[1].decode()
    return process.returncode, errors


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
    status, errors = await ko(server, tmp_path, "wait", "0")
    assert status == bool(missing), errors
    assert missing in errors


async def test_a_pod_that_is_not_ready_is_not_taken_for_another_namespace(server, cluster, tmp_path):
    await cluster.store(
        pod("controller", status={"phase": "Running"}, metadata={"labels": {"app": "kube-ovn-controller"}})
    )
    (tmp_path / "sleep").symlink_to(shutil.which("true"))
    status, errors = await ko(server, tmp_path, "status")
    assert (status, "KUBE_OVN_NS" in errors) == (1, False)
    assert "no pod with label app=kube-ovn-controller is ready" in errors

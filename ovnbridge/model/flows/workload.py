"""Derives a pod's workload, and the labels that all pods of the workload have, from the pod alone.

The World does not keep the names of stateless owners (`model/kube.py`). Their controllers label and name their pods in
a fixed way, which gives the same result.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.model.kube import Pod

_JOB_NAMES: Final = ("batch.kubernetes.io/job-name", "job-name")
CHANGING_LABELS: Final = frozenset(
    {
        "pod-template-hash",
        "pod-template-generation",
        "rollouts-pod-template-hash",
        "controller-revision-hash",
        "statefulset.kubernetes.io/pod-name",
        "apps.kubernetes.io/pod-index",
        "controller-uid",
        "batch.kubernetes.io/controller-uid",
        "batch.kubernetes.io/job-completion-index",
        "app.kubernetes.io/version",
        "helm.sh/chart",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
        "kubevirt.io/created-by",
        "kubevirt.io/nodeName",
        "kubevirt.io/migrationJobUID",
        *_JOB_NAMES,
    }
)
"""The labels that differ between the pods or the revisions of one workload."""
_SUFFIX: Final = 5
"""The number of random characters that the API server appends to `generateName`."""


def workload_of(pod: Pod) -> tuple[str, str]:
    """Return the kind and the name of a pod's workload. A pod without an owner is its own workload."""
    meta = pod.metadata
    owner = next(iter(meta.owner_references or ()), None)
    if owner is None:
        return "Pod", meta.name
    if owner.name:
        return "VirtualMachine" if owner.kind == "VirtualMachineInstance" else owner.kind, owner.name
    if job := next(filter(None, map(meta.label, _JOB_NAMES)), ""):
        return "Job", job
    prefix = meta.name[:-_SUFFIX].removesuffix("-")
    if revision := meta.label("pod-template-hash"):
        name, _, last = prefix.rpartition("-")
        return "Deployment", name if name and revision.startswith(last) else prefix  # a long prefix is truncated
    return "DaemonSet" if meta.label("pod-template-generation") else "ReplicaSet", prefix


def lasting_labels(pod: Pod) -> dict[str, str]:
    """Return the labels that the pod shares with its workload's other pods. A Job without any keeps its name."""
    labels = pod.metadata.all_labels()
    lasting = {name: value for name, value in labels.items() if name not in CHANGING_LABELS}
    return lasting or {name: labels[name] for name in _JOB_NAMES[:1] if name in labels}

"""Finds the installers that a migration cannot stop by itself. Each would delete the network, or restore Kube-OVN."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Final

from ovnbridge.model.resource import CONFIG_MAP
from ovnbridge.operations.installation import owners
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, identity, key_of
from ovnbridge.operations.installation.owners import ARGO_IGNORES, Owners, Release

_UNMANAGED: Final = "helmcharts.helm.cattle.io/unmanaged"
_KUBESPRAY_SETTING: Final = "certificatesDir: /etc/kubernetes/ssl"


async def blockers(cluster: Cluster, found: Owners, *, gitops_suspended: bool) -> AsyncIterator[str]:
    """Yield what the operator must stop first."""
    for operator in found.operators:
        yield f"An operator would restore Kube-OVN from {operator}. Follow docs/install/kube-ovn-manifests.md."
    for problem in await owners.missing_revisions(cluster, found):
        yield f"{problem}."
    for owner in found.gitops:
        if owner.manifest is None and not gitops_suspended:
            yield f"{owner} is in another cluster, and would restore Kube-OVN. Suspend it, and give --gitops-suspended."
        elif owner.manifest is not None and (parent := await _resuming_set(cluster, owner.manifest)):
            yield f"ApplicationSet {parent} would resume {owner}. Add {ARGO_IGNORES} to its preservedFields."
    for chart in await owners.all_of(cluster, "helm.cattle.io", "helmcharts"):
        _, namespace, name = identity(chart)
        release = Release(chart["spec"].get("targetNamespace") or namespace, name)
        if release in found.releases and _UNMANAGED not in annotations_of(chart):
            yield (
                f"The HelmChart {key_of(chart)} would restore Kube-OVN. "
                f"Give it the annotation {_UNMANAGED}, also in the server's directory of manifests."
            )


async def _resuming_set(cluster: Cluster, application: Json) -> str:
    """Return the ApplicationSet that would remove the annotation which suspends its Application, or ""."""
    parents = {reference["uid"] for reference in application["metadata"].get("ownerReferences") or ()}
    for parent in await owners.all_of(cluster, "argoproj.io", "applicationsets"):
        preserved = parent["spec"].get("preservedFields", {}).get("annotations", ())
        if parent["metadata"]["uid"] in parents and ARGO_IGNORES not in preserved:
            return key_of(parent)
    return ""


async def notes(cluster: Cluster, found: Owners) -> list[str]:
    """Name Kubespray, whose inventory is not in the cluster. It leaves its own directory in kubeadm's configuration."""
    kubeadm = await cluster.find(CONFIG_MAP, "kubeadm-config", "kube-system") or {}
    if (
        found.releases
        or found.gitops
        or _KUBESPRAY_SETTING not in kubeadm.get("data", {}).get("ClusterConfiguration", "")
    ):
        return []
    return ["Kubespray would apply Kube-OVN again. Set kube_network_plugin: cni before you next run a playbook."]

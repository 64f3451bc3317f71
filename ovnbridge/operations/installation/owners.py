"""Finds the tools that manage an installation, and makes them let go of it.

The successor reuses the names of most objects. A Helm release that still lists them would delete them at
`helm uninstall`, with the CRDs and every address, and Flux or Argo CD would put the old workloads back. So the GitOps
object is suspended, its marks are removed from the objects, and the objects are removed from each revision of the
release. The release itself stays: it may have other objects, and scripts read its values.
"""

from __future__ import annotations

import base64
import gzip
import json
import re
import zlib
from collections.abc import Collection, Iterator
from typing import Final

import msgspec
import yaml

from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, NAMESPACE, Resource
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, key_of, labels_of, name_of
from ovnbridge.operations.installation.parts import Installation

_FLUX: Final = {"HelmRelease": "helm.toolkit.fluxcd.io", "Kustomization": "kustomize.toolkit.fluxcd.io"}
_FLUX_IGNORES: Final = "kustomize.toolkit.fluxcd.io/reconcile"
"""With the value `disabled`, the Kustomization that applies a suspended object does not resume it."""
_ARGO_TRACKING: Final = "argocd.argoproj.io/tracking-id"
_ARGO_LABELS: Final = ("argocd.argoproj.io/instance", "app.kubernetes.io/instance")
ARGO_IGNORES: Final = "argocd.argoproj.io/skip-reconcile"
_MARKS: Final = (
    _ARGO_TRACKING,
    *_ARGO_LABELS,
    *(f"{group}/{key}" for group in _FLUX.values() for key in ("name", "namespace")),
)
_DOCUMENT_START: Final = re.compile(r"^(?=---)", re.MULTILINE)
_UNREADABLE: Final = (KeyError, TypeError, OSError, EOFError, ValueError, zlib.error, yaml.YAMLError)
_NETWORK_HOOK: Final = re.compile(r"kube-ovn|ovs-ovn")


class Release(msgspec.Struct, frozen=True):
    """A Helm release."""

    namespace: str
    name: str


class GitOps(msgspec.Struct, frozen=True):
    """A HelmRelease or Kustomization of Flux, or an Application of Argo CD. `manifest` is None in another cluster."""

    kind: str
    name: str
    manifest: Json | None

    def __str__(self) -> str:
        tool = "Flux" if self.kind in _FLUX else "Argo CD"
        return f"{tool}'s {self.kind} {self.name}"

    @property
    def is_suspended(self) -> bool:
        """Whether the object was suspended when it was read."""
        if self.manifest is None:
            return False
        if self.kind in _FLUX:
            return bool(self.manifest["spec"].get("suspend"))
        return annotations_of(self.manifest).get(ARGO_IGNORES) == "true"


class Owners(msgspec.Struct, frozen=True):
    """All that manage an installation. `operators` names the objects in the workloads' `ownerReferences`."""

    releases: list[Release]
    gitops: list[GitOps]
    operators: list[str]

    def __str__(self) -> str:
        names = [f"the Helm release {release.name}" for release in self.releases]
        return " and ".join([*names, *map(str, self.gitops), *self.operators]) or "plain manifests"


async def find(cluster: Cluster, installation: Installation) -> Owners:
    """Read the owners. The CRDs may have an owner of their own."""
    workloads = installation.select(*parts.WORKLOADS)
    managed = [*workloads, *installation.of_kind(CUSTOM_RESOURCE_DEFINITION)]
    releases = dict.fromkeys(
        Release(marks.get(parts.RELEASE_NAMESPACE, cluster.namespace), marks[parts.RELEASE_NAME])
        for marks in map(annotations_of, managed)
        if parts.RELEASE_NAME in marks
    )
    references = [reference for one in workloads for reference in one["metadata"].get("ownerReferences") or ()]
    operators = sorted({f"the {reference['kind']} {reference['name']}" for reference in references})
    gitops = [*await _flux_objects(cluster, managed), *await _applications(cluster, managed)]
    return Owners(list(releases), gitops, operators)


async def all_of(cluster: Cluster, group: str, plural: str) -> list[Json]:
    """Return the objects of a custom kind in all namespaces, whichever version of it the cluster has."""
    definition = await cluster.find(CUSTOM_RESOURCE_DEFINITION, f"{plural}.{group}")
    return await cluster.items(resource_defined_by(definition), "") if definition else []


def resource_defined_by(definition: Json) -> Resource:
    """Return the resource of a CRD's stored version."""
    spec = definition["spec"]
    version = next(entry["name"] for entry in spec["versions"] if entry["storage"])
    names = spec["names"]
    return Resource(spec["group"], version, names["plural"], names["kind"], spec["scope"] == "Namespaced")


async def _flux_objects(cluster: Cluster, managed: list[Json]) -> list[GitOps]:
    found: list[GitOps] = []
    for kind, group in _FLUX.items():
        marked = [labels for labels in map(labels_of, managed) if f"{group}/name" in labels]
        paths = sorted({f"{labels.get(f'{group}/namespace')}/{labels[f'{group}/name']}" for labels in marked})
        if paths:
            existing = await all_of(cluster, group, f"{kind.lower()}s")
            by_path = {key_of(manifest): manifest for manifest in existing}
            found += [GitOps(kind, path, by_path.get(path)) for path in paths]
    return found


async def _applications(cluster: Cluster, managed: list[Json]) -> list[GitOps]:
    """Helm charts set `app.kubernetes.io/instance` too, so that label counts only if such an Application exists."""
    certain = {annotations_of(one).get(_ARGO_TRACKING, "").partition(":")[0] for one in managed}
    certain |= {labels_of(one).get(_ARGO_LABELS[0], "") for one in managed}
    possible = {labels_of(one).get(_ARGO_LABELS[1], "") for one in managed}
    by_name: dict[str, Json] = {}
    for application in await all_of(cluster, "argoproj.io", "applications"):
        by_name[name_of(application)] = application
        by_name[key_of(application).replace("/", "_")] = application  # one outside Argo CD's own namespace
    names = (certain | (possible & by_name.keys())) - {""}
    return [GitOps("Application", name, by_name.get(name)) for name in sorted(names)]


async def suspend(cluster: Cluster, owner: GitOps) -> None:
    """Stop a GitOps tool from reconciling its object."""
    if owner.manifest is None:
        return
    if owner.kind in _FLUX:
        changes = {"metadata": {"annotations": {_FLUX_IGNORES: "disabled"}}, "spec": {"suspend": True}}
    else:
        changes = {"metadata": {"annotations": {ARGO_IGNORES: "true"}}}
    await cluster.patch(owner.manifest, changes)


async def resume(cluster: Cluster, owner: GitOps) -> None:
    """Give the fields that `suspend` has set the values that they had when `owner` was read."""
    if owner.manifest is None:
        return
    key = _FLUX_IGNORES if owner.kind in _FLUX else ARGO_IGNORES
    changes: Json = {"metadata": {"annotations": {key: annotations_of(owner.manifest).get(key)}}}
    if owner.kind in _FLUX:
        changes["spec"] = {"suspend": owner.manifest["spec"].get("suspend")}
    await cluster.patch(owner.manifest, changes)


async def revisions(cluster: Cluster, release: Release) -> list[Json]:
    """Return the Secrets in which Helm stores a release. Flux can keep them in any namespace."""
    secrets = await cluster.items(parts.SECRET, "", labelSelector=f"owner=helm,name={release.name}")
    return [secret for secret in secrets if _is_for(secret, release.namespace)]


def _is_for(secret: Json, namespace: str) -> bool:
    try:
        return bool(_decoded(secret)["namespace"] == namespace)
    except _UNREADABLE:
        return bool(secret["metadata"]["namespace"] == namespace)


async def missing_revisions(cluster: Cluster, owners: Owners) -> list[str]:
    """Describe each release that `disown` cannot change, and whose uninstallation would delete the network."""
    return [
        f"No Secret has the Helm release {release.name}, so its uninstallation could delete the network. "
        f"If the release is gone, remove the annotation {parts.RELEASE_NAME} from the workloads and CRDs"
        for release in owners.releases
        if not await revisions(cluster, release)
    ]


async def managed_objects(cluster: Cluster, installation: Installation) -> list[Json]:
    """Return the installation's objects and its namespace, whose deletion would remove the network too."""
    namespace = await cluster.find(NAMESPACE, cluster.namespace)
    return [*installation.objects, *filter(None, [namespace])]


async def disown(cluster: Cluster, owners: Owners, objects: list[Json]) -> None:
    """Suspend the GitOps objects, and remove `objects` from everything that could delete them."""
    for owner in owners.gitops:
        await suspend(cluster, owner)
    names = {(manifest["kind"], name_of(manifest)) for manifest in objects}
    for release in owners.releases:
        for secret in await revisions(cluster, release):
            await cluster.patch(secret, {"data": {"release": _without(secret, names)}})
    for manifest in objects if owners.gitops else ():
        marks = {
            "labels": dict.fromkeys(labels_of(manifest).keys() & _MARKS),
            "annotations": dict.fromkeys(annotations_of(manifest).keys() & _MARKS),
        }
        if any(marks.values()):
            await cluster.patch(manifest, {"metadata": marks})


def _decoded(secret: Json) -> Json:
    """Helm stores JSON, compressed with gzip and encoded in base64. The Secret encodes that in base64 again."""
    return dict(json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"])))))


def _without(secret: Json, names: Collection[tuple[str, str]]) -> str:
    """Return a stored revision without these objects and the network's hooks, which strip finalizers."""
    try:
        revision = _decoded(secret)
        revision["manifest"] = "".join(_other_documents(revision.get("manifest", ""), names))
    except _UNREADABLE as error:
        raise ApiError(422, "Invalid", f"Secret {name_of(secret)} is no revision of Helm 3 or 4: {error}") from error
    hooks = revision.get("hooks") or ()
    revision["hooks"] = [hook for hook in hooks if not _NETWORK_HOOK.search(hook.get("manifest", ""))]
    return base64.b64encode(base64.b64encode(gzip.compress(json.dumps(revision).encode()))).decode()


def _other_documents(manifest: str, names: Collection[tuple[str, str]]) -> Iterator[str]:
    for text in _DOCUMENT_START.split(manifest):
        document = yaml.load(text, getattr(yaml, "CBaseLoader", yaml.BaseLoader))
        if isinstance(document, dict) and (document.get("kind"), document.get("metadata", {}).get("name")) not in names:
            yield text

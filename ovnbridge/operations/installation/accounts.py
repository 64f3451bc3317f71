"""Keeps the permissions that other programs have through the installation's accounts and roles.

Genestack's backup job runs as the ServiceAccount `ovn`, and needs the `pods/exec` of Kube-OVN's ClusterRole
`system:ovn`. The successor replaces that role with one that has only what its own controller needs. So each role that
another program depends on is copied to `ROLE-kept`, and the program's account is bound to the copy.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.model.resource import CRON_JOB, DAEMON_SET, DEPLOYMENT, JOB, POD, SERVICE_ACCOUNT, STATEFUL_SET
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, identity, name_of, title
from ovnbridge.operations.installation.parts import BINDING, CLUSTER_BINDING, CLUSTER_ROLE, ROLE, Installation

KEPT: Final = "ovnbridge.io/kept-permissions"
"""The label of the copies."""
_SUFFIX: Final = "-kept"


class Borrowed(msgspec.Struct, frozen=True):
    """What other programs use of an installation's permissions."""

    users: dict[str, list[str]]
    """The other programs' workloads, by the name of the installation's ServiceAccount that they run as."""
    copies: list[Json]
    """The roles and bindings that keep the permissions of those accounts, and of other programs' own subjects."""


async def other_workloads(cluster: Cluster, installation: Installation) -> list[Json]:
    """Return the namespace's other workloads, and its pods that belong to none. Helm's hooks do not count."""
    own = set(map(identity, installation.objects))
    kinds = (DEPLOYMENT, DAEMON_SET, STATEFUL_SET, CRON_JOB, JOB, POD)
    candidates = [manifest for kind in kinds for manifest in await cluster.items(kind)]
    own |= set(map(identity, await parts.pods_of(cluster, *parts.WORKLOADS)))
    kind_names = {"ReplicaSet", *(kind.kind for kind in kinds)}

    def is_separate(manifest: Json) -> bool:
        owner_kinds = {reference["kind"] for reference in manifest["metadata"].get("ownerReferences") or ()}
        return not owner_kinds & kind_names and "helm.sh/hook" not in annotations_of(manifest)

    return [manifest for manifest in candidates if identity(manifest) not in own and is_separate(manifest)]


async def borrowed(cluster: Cluster, installation: Installation) -> Borrowed:
    """Find who else depends on the installation's permissions."""
    accounts = set(map(name_of, installation.of_kind(SERVICE_ACCOUNT)))
    users: dict[str, list[str]] = {}
    for workload in await other_workloads(cluster, installation):
        account = parts.pod_spec(workload).get("serviceAccountName", "")
        if account in accounts:
            users.setdefault(account, []).append(title(workload))
    unused = {("ServiceAccount", cluster.namespace, account) for account in accounts - users.keys()}
    bindings = [*await cluster.items(CLUSTER_BINDING), *await cluster.items(BINDING, "")]
    copies = {identity(copy): copy for copy in _copies(installation, bindings, unused)}
    return Borrowed(users, list(copies.values()))


def _copies(installation: Installation, bindings: list[Json], unused: set[tuple[str, str, str]]) -> Iterator[Json]:
    """Yield a copy of each binding that will change its meaning for a subject other than `unused`, and of its role."""
    roles = {identity(role): role for role in installation.of_kind(CLUSTER_ROLE, ROLE)}
    own_bindings = set(map(identity, installation.of_kind(CLUSTER_BINDING, BINDING)))
    for binding in bindings:
        namespace = binding["metadata"].get("namespace", "")
        reference = binding["roleRef"]
        role = roles.get((reference["kind"], namespace if reference["kind"] == ROLE.kind else "", reference["name"]))
        subjects = [
            subject
            for subject in binding.get("subjects") or ()
            if (subject["kind"], subject.get("namespace") or namespace, subject["name"]) not in unused
        ]
        if not subjects or (role is None and identity(binding) not in own_bindings):
            continue
        if role is not None:
            yield _copy(role, rules=role.get("rules") or [])
            reference = {**reference, "name": name_of(role) + _SUFFIX}
        yield _copy(binding, roleRef=reference, subjects=subjects)


def _copy(original: Json, **fields: object) -> Json:
    metadata = {"name": name_of(original) + _SUFFIX, "labels": {KEPT: "true"}}
    if namespace := original["metadata"].get("namespace"):
        metadata["namespace"] = namespace
    return {"apiVersion": original["apiVersion"], "kind": original["kind"], "metadata": metadata, **fields}


async def kept(cluster: Cluster) -> list[Json]:
    """Return the copies that exist."""
    kinds = (CLUSTER_BINDING, BINDING, CLUSTER_ROLE, ROLE)
    return [copy for kind in kinds for copy in await cluster.items(kind, "", labelSelector=KEPT)]

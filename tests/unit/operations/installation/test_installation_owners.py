"""Helm, Flux and Argo CD let go of the network's objects, and of no others. The marks are those of their manuals."""

from __future__ import annotations

import base64
import gzip
import json

import pytest
import yaml

from ovnbridge.kube.connection import ApiError
from ovnbridge.operations.installation import owners, parts
from ovnbridge.operations.installation.cluster import annotations_of, labels_of, name_of
from tests.support.installations import SYSTEM, in_release, thing, workload
from tests.support.kube_ovn import custom_kind

FLUX_IGNORES = "kustomize.toolkit.fluxcd.io/reconcile"
ARGO_IGNORES = "argocd.argoproj.io/skip-reconcile"
HELM_RELEASE = ("helm.toolkit.fluxcd.io", "HelmRelease")
KUSTOMIZATION = ("kustomize.toolkit.fluxcd.io", "Kustomization")
APPLICATION = ("argoproj.io", "Application")

OWN_HOOK = {"manifest": "name: the-platforms-backup"}


def flux_labels(group):
    return {"labels": {f"{group}/name": "network", f"{group}/namespace": "default"}}


def gitops(group, kind, name="network", **fields):
    return thing(f"{group}/v1", kind, name, "default", **{"spec": {}} | fields)


async def found(cluster):
    return await owners.find(cluster, await parts.find(cluster))


async def disown(cluster):
    managed = await owners.managed_objects(cluster, await parts.find(cluster))
    await owners.disown(cluster, await found(cluster), managed)


@pytest.mark.parametrize(
    ("tool", "marks", "spec", "annotations"),
    [
        (HELM_RELEASE, flux_labels(HELM_RELEASE[0]), {"suspend": True}, {FLUX_IGNORES: "disabled"}),
        (KUSTOMIZATION, flux_labels(KUSTOMIZATION[0]), {"suspend": True}, {FLUX_IGNORES: "disabled"}),
        (APPLICATION, {"annotations": {"argocd.argoproj.io/tracking-id": "network:/:"}}, {}, {ARGO_IGNORES: "true"}),
        (APPLICATION, {"labels": {"argocd.argoproj.io/instance": "default_network"}}, {}, {ARGO_IGNORES: "true"}),
        (APPLICATION, {"labels": {"app.kubernetes.io/instance": "network"}}, {}, {ARGO_IGNORES: "true"}),
    ],
)
async def test_only_the_tracking_object_is_suspended_and_resumed(cluster, tool, marks, spec, annotations):
    own = {"example.com/own": "stays"}
    metadata = {field: own | marks.get(field, {}) for field in ("labels", "annotations")}
    managed = [
        workload("DaemonSet", "ovs-ovn", metadata=metadata),
        thing("v1", "Namespace", SYSTEM, "", metadata=metadata),
    ]
    await cluster.store(custom_kind(*tool), gitops(*tool), gitops(*tool, "other"), *managed)
    (owner,) = (await found(cluster)).gitops
    assert not owner.is_suspended

    await disown(cluster)
    suspended, other = [await cluster.current(gitops(*tool, name)) for name in ("network", "other")]
    assert (suspended["spec"], annotations_of(suspended)) == (spec, annotations)
    assert owners.GitOps(owner.kind, owner.name, suspended).is_suspended
    assert (other["spec"], annotations_of(other)) == ({}, {})
    for manifest in [await cluster.current(manifest) for manifest in managed]:
        left = labels_of(manifest).keys() | annotations_of(manifest).keys()
        assert left.isdisjoint(*marks.values())
        assert own.items() <= labels_of(manifest).items() & annotations_of(manifest).items()

    await owners.resume(cluster, owner)
    resumed = await cluster.current(suspended)
    assert (resumed["spec"], annotations_of(resumed)) == ({}, {})


async def test_what_the_user_had_suspended_stays_suspended(cluster):
    release = gitops(*HELM_RELEASE, spec={"suspend": True}, metadata={"annotations": {FLUX_IGNORES: "disabled"}})
    await cluster.store(custom_kind(*HELM_RELEASE), release)
    await owners.resume(cluster, owners.GitOps("HelmRelease", "default/network", release))
    stored = await cluster.current(release)
    assert (stored["spec"], annotations_of(stored)) == ({"suspend": True}, {FLUX_IGNORES: "disabled"})


async def test_a_charts_instance_label_is_no_application_and_stays(cluster):
    labels = {"app.kubernetes.io/instance": "network"}
    await cluster.store(switch := workload("DaemonSet", "ovs-ovn", metadata={"labels": labels}))
    assert str(await found(cluster)) == "plain manifests"
    await disown(cluster)
    assert labels_of(await cluster.current(switch)) == labels


async def test_owners_in_another_cluster_of_the_crds_and_operators_are_named(cluster):
    definition = custom_kind("kubeovn.io", "Vpc")
    definition["metadata"] |= flux_labels(KUSTOMIZATION[0]) | in_release("crds", "default")
    operator = await cluster.reference_to(thing("v1", "ConfigMap", "main"))
    metadata = {"labels": {"argocd.argoproj.io/instance": "remote"}, "ownerReferences": [operator]}
    await cluster.store(definition, workload("DaemonSet", "ovs-ovn", metadata=metadata))
    all_owners = await found(cluster)
    assert str(all_owners).split(" and ") == [
        "the Helm release crds",
        "Flux's Kustomization default/network",
        "Argo CD's Application remote",
        "the ConfigMap main",
    ]
    assert all_owners.releases == [owners.Release("default", "crds")]
    await disown(cluster)
    for owner in all_owners.gitops:
        await owners.resume(cluster, owner)
        assert not owner.is_suspended
    assert labels_of(await cluster.current(definition)) == {}


def revision(name, *, stored_in=SYSTEM, release="network", **content):
    """A Secret of Helm's storage driver."""
    data = base64.b64encode(base64.b64encode(gzip.compress(json.dumps(content).encode()))).decode()
    labels = {"owner": "helm", "name": release}
    return thing("v1", "Secret", name, stored_in, metadata={"labels": labels}, data={"release": data})


async def test_only_the_revisions_of_this_release_lose_the_objects_and_the_namespace(cluster):
    switch = workload("DaemonSet", "ovs-ovn", metadata=in_release("network"))
    others = [thing("v1", "ConfigMap", "ovs-ovn"), {"kind": "List"}]
    manifest = yaml.safe_dump_all([switch, thing("v1", "Namespace", SYSTEM, ""), *others], explicit_start=True)
    content = {"manifest": manifest + "---\n# empty\n", "hooks": [{"manifest": "name: restart-ovs-ovn"}, OWN_HOOK]}
    own = revision("by-flux", stored_in="default", namespace=SYSTEM, **content)
    foreign = [
        revision("same-name", namespace="tenant", **content),
        revision("other", release="other", namespace=SYSTEM, **content),
    ]
    await cluster.store(switch, *foreign)
    (problem,) = await owners.missing_revisions(cluster, await found(cluster))
    assert "No Secret has the Helm release network" in problem
    await cluster.store(own)
    assert await owners.missing_revisions(cluster, await found(cluster)) == []

    await disown(cluster)
    stored = json.loads(
        gzip.decompress(base64.b64decode(base64.b64decode((await cluster.current(own))["data"]["release"])))
    )
    assert (list(yaml.safe_load_all(stored["manifest"])), stored["hooks"]) == (others, [OWN_HOOK])
    assert [(await cluster.current(secret))["data"] for secret in foreign] == [secret["data"] for secret in foreign]


@pytest.mark.parametrize(
    "release",
    [
        None,
        b"text",
        base64.b64encode(b"no gzip"),
        base64.b64encode(gzip.compress(b"{}")[:-9]),
        base64.b64encode(gzip.compress(b"7")),
    ],
    ids=["absent", "no base64", "no gzip", "cut", "no object"],
)
async def test_an_unreadable_revision_in_the_releases_namespace_stops_the_command(cluster, release):
    data = {"data": {"release": base64.b64encode(release).decode()} if release else {}}
    await cluster.store(workload("DaemonSet", "ovs-ovn", metadata=in_release("network")))
    await cluster.store(revision("elsewhere", stored_in="default") | data, revision("here") | data)
    assert list(map(name_of, await owners.revisions(cluster, owners.Release(SYSTEM, "network")))) == ["here"]
    with pytest.raises(ApiError, match="Secret here is no revision of Helm"):
        await disown(cluster)


def test_a_crd_is_read_in_its_stored_version():
    definition = custom_kind("example.com", "Thing")
    assert not owners.resource_defined_by({"spec": definition["spec"] | {"scope": "Cluster"}}).namespaced
    definition["spec"]["versions"].insert(0, {"name": "v1alpha1", "storage": False})
    resource = owners.resource_defined_by(definition)
    assert (resource.path("app"), resource.kind) == ("/apis/example.com/v1/namespaces/app/things", "Thing")

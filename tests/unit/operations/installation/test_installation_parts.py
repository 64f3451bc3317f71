"""Which objects belong to the network, and so are deleted with it, and which permissions other programs keep."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
import yaml

from ovnbridge.operations.installation import accounts, parts
from ovnbridge.operations.installation.cluster import identity, name_of, title
from ovnbridge.operations.installation.parts import Installation
from tests.support import kube_ovn
from tests.support.chart import ROOT
from tests.support.installations import KUBE_OVN, OTHER, OVNBRIDGE, RBAC, SYSTEM, in_release, pod, thing, workload


def running(image, *command):
    return {
        "spec": {"containers": [{"image": image, "command": command[:1], "args": command[1:]}, {"image": OVNBRIDGE}]}
    }


@pytest.mark.parametrize(
    ("manifest", "is_network", "is_ovnbridge"),
    [
        (running("docker.io/kubeovn/kube-ovn:v1.14.5"), True, False),
        (running("kubeovn@sha256:0a"), True, False),
        (running("mirror/kube-ovn-dpdk"), True, False),
        (running("mirror/sdn:1", "bash", "/kube-ovn/start-db.sh"), True, False),
        (running("mirror/ovnbridge:1"), True, True),
        (running("mirror/sdn:1", "ovnbridge", "--role=cni"), True, True),
        (running("mirror/sdn:1", "python3", "-m", "ovnbridge.ovn"), True, True),
        (running("cozystack/kubeovn-webhook:v1"), False, False),
        (running("ovnbridge/exporter:1", "watch", "ovnbridge"), False, False),
        (running("mirror/not-kube-ovn:1"), False, False),
    ],
)
def test_what_a_pod_runs(manifest, is_network, is_ovnbridge):
    assert (parts.runs_network(manifest), parts.runs_ovnbridge(manifest)) == (is_network, is_ovnbridge)


@pytest.mark.parametrize(
    ("image", "metadata", "version"),
    [
        ("registry:5000/kube-ovn:v1.13.2@sha256:0a", {"annotations": {"chart-version": "v1.14.0"}}, "1.13.2"),
        ("10.1.2.3:5000/kube-ovn:latest", {"annotations": {"chart-version": "v1.14.0"}}, "1.14.0"),
        ("kube-ovn@sha256:0a", {"labels": {"app.kubernetes.io/version": "1.15.1"}}, "1.15.1"),
        ("10.1.2.3:5000/kube-ovn", {}, ""),
    ],
)
@pytest.mark.parametrize("part", [("Deployment", "kube-ovn-controller"), ("DaemonSet", "ovs-ovn")])
def test_the_release_is_in_the_tag_or_else_in_the_charts_marks(image, metadata, version, part):
    assert Installation([workload(*part, image, metadata=metadata)], []).version == version


def test_1_12_is_the_oldest_release_and_an_unknown_one_is_accepted():
    assert [bool(parts.too_old(version)) for version in ("1.11.22", "1.12.0", "")] == [True, False, False]


def test_each_object_of_kube_ovn_and_of_the_plain_manifests_has_a_known_name():
    own = yaml.load_all((ROOT / "manifests/ovnbridge.yaml").read_text(), yaml.CSafeLoader)
    objects = [*filter(None, own), *kube_ovn.described_objects()]
    installed = {(manifest["apiVersion"], manifest["kind"], name_of(manifest)) for manifest in objects}
    known = {(resource.api_version, resource.kind, name) for resource, name in parts.NAMED}
    assert {kind for _, kind, _ in installed - known} == {"CustomResourceDefinition"}


async def test_an_object_with_a_known_name_is_anothers_if_it_comes_with_anothers_workload(cluster):
    own = [
        workload("DaemonSet", "kube-ovn-cni", metadata=in_release("platform")),
        thing("v1", "ServiceAccount", "ovn", metadata=in_release("platform")),
        thing("v1", "Secret", "kube-ovn-tls"),
        thing("v1", "ConfigMap", "ovn-vpc-nat-config"),
        kube_ovn.custom_kind("kubeovn.io", "Vpc"),
        kube_ovn.custom_kind("ovnbridge.io", "NetworkClass"),
    ]
    foreign = [
        workload("Deployment", "kube-ovn-webhook", OTHER, metadata=in_release("hook")),
        workload("Deployment", "kube-ovn-monitor", OTHER, metadata=in_release("platform")),
        workload("DaemonSet", "kube-ovn-pinger", OTHER),
        thing("v1", "Secret", "kube-ovn-webhook-serving-cert"),
        thing(RBAC, "ClusterRole", "system:kube-ovn-webhook", ""),
        thing("v1", "ServiceAccount", "kube-ovn-app", metadata=in_release("hook")),
    ]
    unrelated = [
        thing("v1", "ServiceAccount", "ovn", "default"),
        thing("v1", "Secret", "ovn"),
        workload("DaemonSet", "kube-ovn-controller"),
        kube_ovn.custom_kind("k8s.ovn.org", "EgressIP"),
    ]
    await cluster.store(*own, *foreign, *unrelated)
    found = await parts.find(cluster)
    assert set(map(identity, found.objects)) == set(map(identity, own))
    assert set(map(identity, found.foreign)) == set(map(identity, foreign))


async def test_other_secrets_are_not_read_and_one_workload_of_ovnbridge_is_enough(cluster, monkeypatch):
    await cluster.store(workload("DaemonSet", "ovs-ovn"), workload("Deployment", "ovn-central", OVNBRIDGE))
    monkeypatch.setattr(cluster, "items", items := AsyncMock(wraps=cluster.items))
    assert (await parts.find(cluster)).is_ovnbridge
    assert {call.args[0].kind for call in items.await_args_list}.isdisjoint({"Secret", "ConfigMap"})


async def test_the_pods_of_a_workload_are_not_those_of_one_with_a_longer_name(cluster):
    replica = {"generateName": "ovn-central-5d4f-", "labels": {"pod-template-hash": "5d4f"}}
    await cluster.store(
        *(pod("ovs-ovn", node) for node in ("n1", "n2")),
        pod("ovs-ovn-dpdk"),
        pod("ovs-ovn", "long", metadata={"generateName": "ovs-ovn-long"}),
        pod("ovs-ovn", "n3", OTHER),
        pod("ovn-central-5d4f", metadata=replica),
        pod("ovn-central-backup-77", metadata={"labels": {"pod-template-hash": "77"}}),
    )

    async def names(*workloads, **options):
        return list(map(name_of, await parts.pods_of(cluster, *workloads, **options)))

    assert await names(parts.SWITCH) == ["ovs-ovn-n1", "ovs-ovn-n2"]
    assert await names(parts.SWITCH, parts.DPDK_SWITCH, node="n1") == ["ovs-ovn-dpdk-n1", "ovs-ovn-n1"]
    assert await names(*parts.CENTRAL) == ["ovn-central-5d4f-n1"]


async def test_a_workload_is_ready_with_at_least_one_pod_and_no_waiting_one(cluster):
    pulling = {"phase": "Pending", "initContainerStatuses": [{"state": {"waiting": {"reason": "ErrImagePull"}}}]}
    await cluster.store(pod("ovn-central"), pod("ovn-central", "n2", status=pulling))
    assert await parts.unready(cluster, *parts.CENTRAL, node="n1") == []
    assert await parts.unready(cluster, *parts.CENTRAL, node="n3") == ["ovn-central has no pod on n3"]
    assert await parts.unready_control_plane(cluster) == [
        "pod ovn-central-n2 on n2 is ErrImagePull and not Ready",
        "kube-ovn-controller has no pod",
    ]


def account(name, namespace=SYSTEM):
    return {"kind": "ServiceAccount", "name": name, "namespace": namespace}


def binding(kind, name, role, *subjects, namespace=""):
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": role[0], "name": role[1]}
    return thing(RBAC, kind, name, namespace, roleRef=reference, subjects=list(subjects))


RULES = [{"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["create"]}]
OF_OVN = ("ClusterRole", "system:ovn")
PERMISSIONS = (
    *(thing("v1", "ServiceAccount", name) for name in ("ovn", "kube-ovn-app")),
    thing(RBAC, *OF_OVN, "", rules=RULES),
    thing(RBAC, "Role", "ovn-leases", rules=RULES),
    binding("ClusterRoleBinding", "ovn", OF_OVN, account("ovn"), account("kube-ovn-app")),
    binding("RoleBinding", "ovn", ("Role", "reader"), {"kind": "ServiceAccount", "name": "ovn"}, namespace=SYSTEM),
)


async def borrowed(cluster, *objects):
    await cluster.store(*PERMISSIONS, *objects)
    return await accounts.borrowed(cluster, await parts.find(cluster))


async def test_nothing_is_kept_for_the_networks_own_pods_for_hooks_or_for_other_roles(cluster):
    as_ovn = {"serviceAccountName": "ovn"}
    owner = await cluster.reference_to(workload("ReplicaSet", "replica"))
    found = await borrowed(
        cluster,
        workload("DaemonSet", "ovs-ovn", **as_ovn),
        pod("ovs-ovn", **as_ovn),
        pod("hook", image=KUBE_OVN, metadata={"annotations": {"helm.sh/hook": "post-delete"}}, **as_ovn),
        pod("replica", metadata={"ownerReferences": [owner]}, **as_ovn),
        workload("Deployment", "dns", OTHER, serviceAccountName="dns"),
        binding("ClusterRoleBinding", "dns", ("ClusterRole", "view"), account("dns")),
        binding("RoleBinding", "same-name", ("Role", "ovn-leases"), account("x"), namespace="default"),
    )
    assert (found.users, found.copies) == ({}, [])


@pytest.mark.parametrize("kind", ["Deployment", "DaemonSet", "StatefulSet", "CronJob", "Pod"])
async def test_only_the_account_that_another_program_uses_keeps_its_permissions(cluster, kind):
    as_ovn = {"serviceAccountName": "ovn"}
    user = pod("backup", image=OTHER, **as_ovn) if kind == "Pod" else workload(kind, "backup", OTHER, **as_ovn)
    found = await borrowed(cluster, user)
    assert found.users == {"ovn": [title(user)]}
    await cluster.store(*found.copies)
    cluster_binding, role_binding, role = await accounts.kept(cluster)
    assert (name_of(role), role["rules"]) == ("system:ovn-kept", RULES)
    assert (cluster_binding["roleRef"]["name"], cluster_binding["subjects"]) == ("system:ovn-kept", [account("ovn")])
    assert role_binding["roleRef"]["name"] == "reader"


async def test_anothers_binding_to_a_role_of_the_network_is_copied_in_its_own_namespace(cluster):
    found = await borrowed(
        cluster,
        binding("RoleBinding", "team", OF_OVN, account("ovn", "default"), namespace="default"),
        binding("RoleBinding", "leases", ("Role", "ovn-leases"), {"kind": "User", "name": "ovn"}, namespace=SYSTEM),
    )
    await cluster.store(*found.copies)
    assert set(map(identity, await accounts.kept(cluster))) == {
        ("ClusterRole", "", "system:ovn-kept"),
        ("RoleBinding", "default", "team-kept"),
        ("Role", SYSTEM, "ovn-leases-kept"),
        ("RoleBinding", SYSTEM, "leases-kept"),
    }


async def test_a_workload_counts_in_place_of_its_pods_also_if_an_operator_owns_it(cluster):
    operator = await cluster.reference_to(thing("v1", "ConfigMap", "operator"))
    backup = workload(
        "StatefulSet", "backup", OTHER, metadata={"ownerReferences": [operator]}, serviceAccountName="ovn"
    )
    owned = {"ownerReferences": [await cluster.reference_to(backup)]}
    found = await borrowed(cluster, pod("backup", image=OTHER, metadata=owned, serviceAccountName="ovn"))
    assert found.users == {"ovn": ["StatefulSet backup"]}

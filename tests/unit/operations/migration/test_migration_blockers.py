"""What keeps a migration from starting, each with the nearest case that does not."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from migrations import core, host_path, journal

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import databases, parts
from ovnbridge.operations.installation.cluster import annotations_of, labels_of, name_of
from ovnbridge.operations.installation.owners import GitOps, Owners, Release
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import (
    chart,
    check,
    installers,
    rehearsal,
    rollback_check,
    saved,
    stricter_crds,
    unknown_fields,
)
from ovnbridge.operations.migration.saved import Directory
from ovnbridge.operations.sources.files import InputError
from tests.support import kube_ovn_crds
from tests.support.installations import OTHER, OVNBRIDGE, READY, SYSTEM, node, pod, thing, workload
from tests.support.kube_ovn import custom_kind

NODE = node("n1") | {"status": READY, "metadata": {"name": "n1", "labels": {"kube-ovn/role": "master"}}}
HEALTHY = [NODE, pod("ovs-ovn"), pod("ovn-central")]
ON_VOLUME = {"pod": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "ovn"}}]}}


@pytest.fixture
def surveyed(cluster, monkeypatch):
    """Check a cluster, without the dry run of the controller."""
    monkeypatch.setattr(check, "_plan", AsyncMock())
    cluster.reply = lambda *_: b'{"data": [[["map", []]]]}'

    async def survey(*objects, assumed_version=""):
        await cluster.store(*objects)
        return await check.survey(cluster, gitops_suspended=False, assumed_version=assumed_version)

    return survey


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        (core(OVNBRIDGE), "ovnbridge runs here already"),
        *(
            ([*core()[:index], *core()[index + 1 :]], "does not run in the namespace kube-system")
            for index in (0, 2, 3)
        ),
        ([core()[0], *core()[2:]], "databases run outside this cluster"),
        (core(ovn_central=ON_VOLUME), "on a PersistentVolume"),
        ([*core(), workload("DaemonSet", "ovs-ovn-dpdk")], "has DPDK nodes"),
        (core("kube-ovn:v1.11.22"), "1.11.22 is too old"),
        (core("kube-ovn:latest"), "--from-version"),
        ([*core(), pod("ovn-central", status={"phase": "Failed"})], "No pod of ovn-central is running"),
        ([*core(), node("n2")], "Node n2 is not Ready"),
        ([*core(), pod("ovs-ovn", "n2", status={"phase": "Pending"})], "not healthy: pod ovs-ovn-n2"),
        ([*core(), pod("ovn-central", "n2", status={"phase": "Pending"})], "not healthy: pod ovn-central-n2"),
        ([*core(), NODE | {"metadata": {"name": "n1"}}], "No label selects exactly the nodes of ovn-central"),
        (
            [*core(), workload("DaemonSet", "ovs-ovn", metadata={"labels": {"argocd.argoproj.io/instance": "a"}})],
            "--gitops-suspended",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_each_blocker_of_the_installation(surveyed, objects, words):
    (blocker,) = (await surveyed(*HEALTHY, *objects)).verdict.blockers
    assert words in blocker


async def test_a_healthy_installation_has_none_and_its_tag_beats_the_assumed_release(surveyed):
    found = await surveyed(*HEALTHY, *core(), assumed_version="1.11.0")
    assert (found.verdict.blockers, found.verdict.version, found.verdict.nodes) == ([], "1.14.5", 1)
    assert found.values["ovnbridge"]["centralLayout"] == "standard"
    neighbour = workload("CronJob", "backup", OTHER, serviceAccountName="ovn")
    found = await surveyed(
        *core("kube-ovn:latest"), thing("v1", "ServiceAccount", "ovn"), neighbour, assumed_version="1.18.0"
    )
    assert (found.verdict.blockers, found.values["ovnbridge"]["centralLayout"]) == ([], "kube-ovn")
    assert "knows Kube-OVN only up to 1.17" in found.verdict.notes[0]


async def of_installers(cluster, *, releases=(), gitops=(), operators=(), suspended=False):
    found = Owners(list(releases), list(gitops), list(operators))
    return [text async for text in installers.blockers(cluster, found, gitops_suspended=suspended)]


async def test_an_installer_that_the_command_cannot_stop(cluster):
    remote = [GitOps("Application", "network", None)]
    assert "Application network is in another cluster" in (await of_installers(cluster, gitops=remote))[0]
    assert await of_installers(cluster, gitops=remote, suspended=True) == []
    assert "from the Network main" in (await of_installers(cluster, operators=["the Network main"], suspended=True))[0]
    assert "Helm release hidden" in (await of_installers(cluster, releases=[Release(SYSTEM, "hidden")]))[0]


@pytest.mark.parametrize(
    ("namespace", "spec", "annotations", "blocks"),
    [
        (SYSTEM, {}, {}, True),
        ("default", {"targetNamespace": SYSTEM}, {}, True),
        (SYSTEM, {"targetNamespace": "default"}, {}, False),
        (SYSTEM, {}, {"helmcharts.helm.cattle.io/unmanaged": ""}, False),
    ],
)
async def test_a_helm_chart_of_k3s(cluster, namespace, spec, annotations, blocks):
    await cluster.store(
        custom_kind("helm.cattle.io", "HelmChart"),
        thing("helm.cattle.io/v1", "HelmChart", "net", namespace, metadata={"annotations": annotations}, spec=spec),
        thing("v1", "Secret", "revision", metadata={"labels": {"owner": "helm", "name": "net"}}),
    )
    found = await of_installers(cluster, releases=[Release(SYSTEM, "net")])
    assert [f"The HelmChart {namespace}/net would restore" in text for text in found] == [True] * blocks


@pytest.mark.parametrize("preserved", [[], ["argocd.argoproj.io/skip-reconcile"]])
async def test_an_application_set_that_would_resume_its_application(cluster, preserved):
    await cluster.store(
        custom_kind("argoproj.io", "ApplicationSet"), thing("argoproj.io/v1", "ApplicationSet", "other", spec={})
    )
    spec = {"preservedFields": {"annotations": preserved}}
    parent = await cluster.reference_to(thing("argoproj.io/v1", "ApplicationSet", "parent", spec=spec))
    application = GitOps("Application", "network", {"metadata": {"ownerReferences": [parent]}})
    found = await of_installers(cluster, gitops=[application, GitOps("Application", "alone", {"metadata": {}})])
    assert [text.split()[1] for text in found] == ([] if preserved else ["kube-system/parent"])


async def test_kubespray_is_named_unless_another_tool_has_installed_the_network(cluster):
    assert await installers.notes(cluster, Owners([], [], [])) == []
    await cluster.store(
        thing(
            "v1", "ConfigMap", "kubeadm-config", data={"ClusterConfiguration": "certificatesDir: /etc/kubernetes/pki"}
        )
    )
    assert await installers.notes(cluster, Owners([], [], [])) == []
    await cluster.store(
        thing(
            "v1", "ConfigMap", "kubeadm-config", data={"ClusterConfiguration": "certificatesDir: /etc/kubernetes/ssl"}
        )
    )
    assert "kube_network_plugin: cni" in (await installers.notes(cluster, Owners([], [], [])))[0]
    for found in (Owners([Release(SYSTEM, "net")], [], []), Owners([], [GitOps("Application", "net", None)], [])):
        assert await installers.notes(cluster, found) == []


@pytest.mark.parametrize(
    ("spec", "paths"),
    [
        ({"enableExternal": True, "empty": "", "defaulted": "x"}, []),
        ({"later": True}, ["spec.later"]),
        ({"defaulted": ""}, ["spec.defaulted"]),
        ({"staticRoutes": [{"cidr": "10.0.0.0/8", "weight": 1}, {"weight": 2}]}, ["spec.staticRoutes[].weight"]),
    ],
)
async def test_a_field_that_ovnbridges_crds_would_drop(spec, paths):
    definition = custom_kind("kubeovn.io", "Vpc")
    fields = {"defaulted": {"default": "x"}, "staticRoutes": {"items": {"properties": {"weight": {"default": 1}}}}}
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = {"spec": {"properties": fields}}
    objects = {"Vpc": [thing("kubeovn.io/v1", "Vpc", "blue", "", spec=spec)]}
    found = await unknown_fields.blockers(None, Installation([definition], []), objects)
    assert [text.partition(". ")[0] for text in found] == [
        f"ovnbridge does not know {path} of Vpc blue" for path in paths
    ]


async def test_an_unknown_kind_blocks_only_while_it_has_objects(cluster):
    await cluster.store(definition := custom_kind("kubeovn.io", "Later"))
    assert await unknown_fields.blockers(cluster, Installation([definition], []), {}) == []
    await cluster.store(thing("kubeovn.io/v1", "Later", "x", "default"))
    assert (
        "the kind of Later default/x" in (await unknown_fields.blockers(cluster, Installation([definition], []), {}))[0]
    )


def contradictions(old, new, foreign=(), namespace=SYSTEM):
    return list(chart.contradictions(new, Installation(old, list(foreign)), namespace))


@pytest.mark.parametrize("flag", ["default-ls", "default-cidr", "cluster-router", "node-switch", "node-switch-cidr"])
def test_values_that_rename_an_existing_row_or_move_its_addresses(flag):
    old, new = (core(kube_ovn_controller={"args": [f"--{flag}={value}", f"--other={value}"]}) for value in ("a", "b"))
    assert contradictions(old, new) == [f"The values change --{flag} from a to b. Keep it."]
    assert contradictions(old, old) == contradictions(core(), new) == []


@pytest.mark.parametrize(
    ("name", "volume"), [("ovn_central", "host-config-ovn"), ("ovs_ovn", "host-config-openvswitch")]
)
def test_values_that_move_a_database(name, volume):
    old = core(**{name: host_path(volume, "/data")})
    assert contradictions(old, core(**{name: host_path("renamed", "/data")})) == []
    (problem,) = contradictions(old, core(**{name: host_path(volume, "/etc")}))
    assert f"files of {name.replace('_', '-')} away from /data" in problem


def test_manifests_that_are_incomplete_elsewhere_or_anothers_or_change_tls():
    for index in range(4):
        assert "Render the whole chart" in contradictions(core(), [*core()[:index], *core()[index + 1 :]])[0]
    assert contradictions(core(), core(), namespace="ovn") == [
        "The manifests are for the namespace kube-system, not for ovn."
    ]
    hook = workload("Deployment", "kube-ovn-webhook", OTHER)
    assert "kube-ovn-webhook belongs to another program" in contradictions(core(), [*core(), hook], [hook])[0]
    on, also_on = (core(ovn_central={"env": [{"name": "ENABLE_SSL", "value": text}]}) for text in ("true", "True"))
    assert contradictions(on, also_on) == []
    assert all(
        "change ENABLE_SSL" in problem for (problem,) in (contradictions(on, core()), contradictions(core(), on))
    )


@pytest.mark.parametrize("for_helm", [False, True])
def test_existing_settings_are_not_overwritten_and_each_object_finds_what_it_refers_to(for_helm):
    own, foreign, new = (thing("v1", "ConfigMap", name) for name in ("own", "foreign", "new"))
    marks = {"labels": {"a": "1"}, "annotations": {"b": "1"}}
    kinds = (
        "DaemonSet",
        "Deployment",
        "RoleBinding",
        "Role",
        "ClusterRole",
        "ServiceAccount",
        "CustomResourceDefinition",
    )
    rendered = [own, foreign, *(thing("v1", kind, kind, metadata=dict(marks)) for kind in kinds), new]
    objects = chart.to_install(rendered, Installation([own, rendered[2]], [foreign]), "ovn", for_helm=for_helm)
    assert list(map(name_of, objects)) == [*kinds[:1:-1], "new", *kinds[:2]]
    release = {"meta.helm.sh/release-name": "ovnbridge", "meta.helm.sh/release-namespace": "ovn"}
    assert annotations_of(objects[0]) == {"b": "1"} | (release if for_helm else {})
    assert labels_of(objects[0]) == {"a": "1"} | ({"app.kubernetes.io/managed-by": "Helm"} if for_helm else {})


async def test_the_api_servers_objections_are_collected_without_a_change(cluster):
    await cluster.store(switch := workload("DaemonSet", "ovs-ovn"))
    new = [workload("DaemonSet", "ovs-ovn", OVNBRIDGE), thing("v1", "Odd", "x"), thing("v1", "Secret", "new")]
    (problem,) = await chart.rejections(cluster, new)
    assert problem.startswith("The API server rejects Odd x: the cluster has no kind")
    assert (await cluster.names(parts.SWITCH[0]), await cluster.names(parts.SECRET)) == (["ovs-ovn"], [])
    assert parts.image_of(await cluster.current(switch)) == parts.image_of(switch)
    cluster.put = AsyncMock(side_effect=ApiError(0, "Unreachable", "refused"))
    with pytest.raises(ApiError):
        await chart.rejections(cluster, new)


async def test_the_next_upgrade_owns_all_fields_but_the_status():
    """The entries are those of "Server-Side Apply"."""
    status = {"manager": "kubelet", "subresource": "status", "fieldsV1": {"f:status": {}}}
    entries = [{"fieldsV1": {"f:spec": {"f:a": {}}}}, status, {"fieldsV1": {"f:spec": {"f:b": {}}}}]
    cluster = AsyncMock()
    cluster.put.return_value = {"metadata": {"managedFields": entries}}
    await chart.apply(cluster, manifest := workload("DaemonSet", "ovs-ovn"), "helm")
    applied = {"manager": "helm", "operation": "Apply", "apiVersion": "apps/v1", "fieldsType": "FieldsV1"}
    applied["fieldsV1"] = {"f:spec": {"f:a": {}, "f:b": {}}}
    cluster.patch.assert_awaited_once_with(manifest, {"metadata": {"managedFields": [applied, status]}})


async def test_helm_gets_the_users_values_last_and_its_failure_stops_the_command(tmp_path):
    program = tmp_path / "helm"
    helm = chart.Helm(str(program), "admin", "ovn")
    arguments = chart.Source(chart="chart", image="image", values=("own",)).helm_arguments("derived")
    with pytest.raises(InputError, match="helm is not installed"):
        await helm.render(arguments, "v1.30.0")
    program.write_text('#!/bin/sh\necho "found a symbolic link" >&2; echo "$@" >&2; exit 1\n')
    program.chmod(0o755)
    options = "ovnbridge chart --values=derived --values=own --set-string=ovnbridge.image=image"
    for action, words in (
        (
            helm.render(arguments, "v1.30.0"),
            f"template: --namespace=ovn --kubeconfig=admin template {options} --kube-version=v1.30.0",
        ),
        (helm.record(arguments), f"upgrade: --namespace=ovn --kubeconfig=admin upgrade --install {options}"),
    ):
        with pytest.raises(InputError, match=f"^helm {words}$"):
            await action


def with_kube_ovn(path):
    directory = Directory(path)
    directory.write("nb.backup", b"")
    directory.write_objects(saved.INSTALLATION, [*kube_ovn_crds.of_release(17), *core()])
    directory.write_objects(saved.OBJECTS, [])
    return directory


@pytest.mark.parametrize(("failing", "blocks"), [("", False), ("backup", False), ("back", True)])
async def test_only_rows_that_do_not_convert_block_a_rollback(cluster, tmp_path, monkeypatch, failing, blocks):
    for owner, name in ((databases, "backup"), (rehearsal.Copies, "back")):
        monkeypatch.setattr(owner, name, AsyncMock(side_effect=CommandFailed("planted") if name == failing else None))
    directory = with_kube_ovn(tmp_path)
    flags = {"args": ["--tenancy=strict", "--port-security=false"]}
    await cluster.store(pod("ovn-central"), *core(OVNBRIDGE, kube_ovn_controller=flags))
    verdict = await rollback_check.verdict_of(cluster, directory, journal(kube_ovn_stopped=True), 1)
    assert ["planted" in text for text in verdict.blockers] == [True] * blocks
    assert ("was not tried: planted" in verdict.notes[0]) == (failing == "backup")
    assert [difference.kind for difference in verdict.differences] == ["flag --tenancy=strict"]
    assert list((await rollback_check.verdict_of(cluster, directory, journal(), 1)).lines()) == []


@pytest.mark.parametrize(
    ("binding", "shared", "blocks"), [("NATGW", False, True), ("NATGW", True, False), ("EIP", False, False)]
)
def test_a_qos_policy_that_kubernetes_1_29_would_freeze(binding, shared, blocks):
    policy = thing("kubeovn.io/v1", "QoSPolicy", "x", "", spec={"bindingType": binding, "shared": shared})
    assert ["must be shared" in text for text in stricter_crds.blockers([policy], 29)] == [True] * blocks


@pytest.mark.parametrize(
    ("switch_ids", "annotations", "blocks"),
    [
        ({"neutron:network_name": "n", "other": ""}, {}, True),
        ({"neutron:network_name": "n"}, {"ovnbridge.io/allow-databases": "true"}, False),
        ({"vendor": "kube-ovn"}, {}, False),
    ],
)
async def test_neutron_needs_its_grant_first(monkeypatch, switch_ids, annotations, blocks):
    rows = {"Logical_Switch": {"uuid": {"external_ids": ["map", list(switch_ids.items())]}}}
    monkeypatch.setattr(check, "read_log", lambda _: ({}, rows))
    namespaces = [
        thing("v1", "Namespace", "a", ""),
        thing("v1", "Namespace", "b", "", metadata={"annotations": annotations}),
    ]
    found = check._database_clients(b"", namespaces)
    assert ["ovnbridge.io/allow-databases=true" in text for text in found] == [True] * blocks


async def test_a_rollback_names_the_objects_that_kube_ovn_treats_differently(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(databases, "backup", AsyncMock(side_effect=CommandFailed("down")))
    await cluster.store(*core(OVNBRIDGE, kube_ovn_controller={"args": ["--port-security=true"]}))
    groups = [
        thing("kubeovn.io/v1", "SecurityGroup", name, "", spec={"egressRules": [{"remoteAddress": cidr}]})
        for name, cidr in (("narrow", "10.0.0.0/8"), ("open", "0.0.0.0/0"))
    ]
    stored = {
        "SecurityGroup": groups,
        "TenantNetwork": [thing("ovnbridge.io/v1alpha1", "TenantNetwork", "main", "team")],
    }
    monkeypatch.setattr(cluster, "items", AsyncMock(side_effect=lambda kind, *_, **__: stored.get(kind.kind, [])))

    state = journal(kube_ovn_stopped=True)
    verdict = await rollback_check.verdict_of(cluster, with_kube_ovn(tmp_path), state, 1, ["tenants"])

    assert (verdict.namespace, verdict.version, verdict.nodes) == (SYSTEM, "1.14.5", 2)
    assert [(one.kind, one.objects) for one in verdict.differences] == [
        ("TenantNetwork", ("team/main",)),
        ("SecurityGroup", ("narrow",)),
        ("flag --port-security=true", ()),
    ]
    assert all(one.effect and one.advice for one in verdict.differences)

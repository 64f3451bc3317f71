"""The order of a migration's and a rollback's steps, and what each deletes. Stand-ins note the steps on the nodes."""

from __future__ import annotations

import json
from unittest.mock import AsyncMock

import pytest
from migrations import core, journal

from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, POD, SERVICE_ACCOUNT
from ovnbridge.operations.installation import cleaner, databases, guard, owners, parts, rows, switches, taints
from ovnbridge.operations.installation.cluster import annotations_of, labels_of
from ovnbridge.operations.installation.hand_over import HandOver
from ovnbridge.operations.installation.owners import GitOps, Owners, Release
from ovnbridge.operations.migration import (
    chart,
    enforcement,
    firewalls,
    nodes,
    own_marks,
    proof,
    rehearsal,
    rollback,
    saved,
    traffic,
)
from ovnbridge.operations.migration.check import Survey, Verdict
from ovnbridge.operations.migration.rollback import Rollback
from ovnbridge.operations.migration.saved import Directory
from ovnbridge.operations.migration.start import Blocked, Request, Start
from ovnbridge.operations.migration.traffic_report import Announcement
from tests.support.installations import KUBE_OVN, OTHER, OVNBRIDGE, RBAC, SYSTEM, node, pod, thing, workload
from tests.support.kube_ovn import binding, custom_kind

FINALIZER = "kubeovn.io/kube-ovn-controller"
STAND_INS = {
    HandOver: "stop_cleaner stop_pinger stop_writers stop_agents prepare_northbound stop_databases start_cleaner",
    cleaner: "wait_until_ready",
    databases: "backup members transact convert compact wait_for_northd",
    enforcement: "unenforced",
    firewalls: "closed_ports rules_of_kube_ovn",
    guard: "install lift",
    nodes: "replace_switch wait_for start_a_pod delete_new_pods",
    owners: "disown",
    own_marks: "remove",
    parts: "unready_control_plane",
    proof: "failures",
    rehearsal.Copies: "there_and_back",
    switches: "freeze_flows pause_controllers resume_controller restore",
    taints: "add remove remove_all",
    traffic: "start_probes stop_probes baseline changes",
}


class Steps(list):
    """The calls of the stand-ins, each with the nodes and flags in its arguments."""

    def __init__(self):
        self.results = {"backup": b"later", "members": [{}], "baseline": traffic.Baseline({"n1": []})}

    def stand_in(self, owner, name):
        label = f"{owner.__name__.rpartition('.')[2]}.{name}"

        async def step(*arguments, **options):
            if label == "taints.add":
                arguments = list(arguments[1])
            words = [value for value in arguments if value in ("n1", "n2", "--keep-pods", "nb", "sb")]
            self.append(" ".join([label, *words, *(f"{key}={value}" for key, value in options.items())]))
            result = self.results.get(name, [])
            if isinstance(result, Exception):
                raise result
            return result

        return step

    def have_order(self, *expected):
        remaining = iter(self)
        missing = [step for step in expected if step not in remaining]
        assert not missing, f"{missing[0]} is missing, or too early in {self}"
        return True


@pytest.fixture
async def steps(cluster, monkeypatch):
    steps = Steps()
    for owner, names in STAND_INS.items():
        for name in names.split():
            monkeypatch.setattr(owner, name, steps.stand_in(owner, name))
    put = cluster.put

    async def noted_put(manifest, *, dry_run=False):
        strategy = manifest.get("spec", {}).get("updateStrategy", {}).get("type", "")
        if not dry_run:
            steps.append(f"put {manifest['metadata']['name']} {strategy}".strip())
        return await put(manifest, dry_run=dry_run)

    await cluster.store(
        node("n1"), node("n2"), pod("kube-ovn-controller-1", metadata={"labels": {"pod-template-hash": "1"}})
    )
    monkeypatch.setattr(cluster, "put", noted_put)
    monkeypatch.setattr(proof, "baseline", AsyncMock(return_value=["DNS"]))
    monkeypatch.setattr(rollback, "northbound", AsyncMock(return_value={}))
    monkeypatch.setattr(rehearsal, "rollback_changes", lambda *_: ())
    monkeypatch.setattr(rows, "disguised_leftovers", lambda _: steps.append("delete the disguised groups"))
    cluster.reply = lambda *_: b'{"operations": [{"owner": "pod a/b", "target": "kubernetes"}]}'
    cluster.patience = 0
    return steps


def account(name):
    return thing("v1", "ServiceAccount", name)


def revision(release):
    return thing("v1", "Secret", f"{release}.v1", metadata={"labels": {"owner": "helm", "name": release}})


HOOK = thing("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "kube-ovn-webhook", "")
LEASE = thing("coordination.k8s.io/v1", "Lease", "kube-ovn-controller")
OLD = [*core(), account("ovn"), account("ovn-ovs"), account("kube-ovn-app"), HOOK, LEASE]
NEW = [account("ovn"), account("kube-ovn-flows"), *core(OVNBRIDGE)]


@pytest.fixture
def directory(tmp_path):
    directory = Directory(tmp_path / "migration")
    directory.write_objects(saved.INSTALLATION, OLD)
    directory.write_objects(saved.MANIFESTS, NEW)
    directory.write_objects(saved.OBJECTS, [])
    directory.write("nb.backup", b"first")
    return directory


def start(cluster, directory, *, stop_after="", source=None, rendered=NEW):
    helm = AsyncMock()
    helm.render.return_value = json.loads(json.dumps(rendered))
    return Start(cluster, directory, Request(helm, source, stop_after, []), cluster.report), helm


async def test_no_node_changes_before_nb_is_rewritten_and_each_gets_pods_only_after_its_turn(cluster, directory, steps):
    await start(cluster, directory)[0].run(journal(kept_permissions=[thing(RBAC, "ClusterRole", "kept", "")]))
    assert steps.have_order(
        *("traffic.start_probes", "owners.disown", "put kept", "switches.freeze_flows"),
        *("HandOver.stop_cleaner", "HandOver.stop_pinger", "HandOver.stop_writers", "HandOver.stop_agents"),
        *("databases.backup", "HandOver.prepare_northbound for_kube_ovn=False", "HandOver.stop_databases"),
        *("guard.install", "put kube-ovn-cni", "put ovs-ovn OnDelete"),
        *("parts.unready_control_plane", "databases.wait_for_northd", "taints.add n1 n2"),
        *(
            "nodes.replace_switch n1 with_ovnbridge=True",
            "nodes.wait_for n1",
            "nodes.start_a_pod n1",
            "taints.remove n1",
        ),
        *("nodes.replace_switch n2 with_ovnbridge=True", "taints.remove_all", "put ovs-ovn"),
        *("traffic.changes", "proof.failures", "traffic.stop_probes"),
    )
    recorded = directory.journal()
    assert (recorded.finished, recorded.kube_ovn_stopped, directory.northbound()) == (True, True, b"later")


async def test_a_first_node_leaves_the_others_waiting_and_is_not_tainted_again(cluster, directory, steps):
    with pytest.raises(Blocked, match="--stop-after names typo"):
        await start(cluster, directory, stop_after="typo")[0].run(journal())
    assert steps == []
    await start(cluster, directory, stop_after="n2")[0].run(journal())
    assert steps[-4:] == ["nodes.wait_for n2", "nodes.start_a_pod n2", "taints.remove n2", "traffic.changes"]
    assert "nodes.wait_for n1" not in steps
    recorded = directory.journal()
    assert not recorded.finished
    recorded.done.remove("keep new pods off the waiting nodes")
    await start(cluster, directory)[0].run(recorded)
    assert "taints.add n1" in steps


@pytest.mark.parametrize("output", [b'{"operations": [{"owner": "subnet a", "target": "northbound"}]}', b""])
async def test_no_node_changes_while_the_plan_has_rows_or_fails(cluster, directory, steps, output):
    def plan(_pod, words, _stdin):
        assert words == ("ovnbridge", "plan", "--output=json")
        raise CommandFailed("status 2", output)

    cluster.reply = plan
    with pytest.raises(TimeoutError, match="has rows of subnet a" if output else "status 2"):
        await start(cluster, directory)[0].run(journal())
    assert not any(step.startswith("nodes.") for step in steps)
    assert (directory.journal().kube_ovn_stopped, directory.journal().finished) == (True, False)


@pytest.mark.parametrize("releases", [[], [Release(SYSTEM, "kube-ovn")]], ids=["manifests", "Helm"])
async def test_the_end_deletes_only_unused_permissions_and_a_pending_revision(cluster, directory, steps, releases):
    await cluster.store(*OLD, revision("ovnbridge"), revision("kube-ovn"))
    kept = binding("kept", "view", "ovn-ovs", SYSTEM)
    migration, helm = start(cluster, directory)
    await migration.run(journal(kept_permissions=[kept], owners=Owners(releases, [], [])))
    assert set(await cluster.names(SERVICE_ACCOUNT, SYSTEM)) - {"default"} == {"ovn", "ovn-ovs", "kube-ovn-flows"}
    assert await cluster.names(parts.SECRET) == (["kube-ovn.v1"] if releases else ["kube-ovn.v1", "ovnbridge.v1"])
    assert helm.record.await_count == len(releases)


def survey():
    found = Survey(
        Verdict(SYSTEM, "1.14.5"), parts.Installation(OLD, []), Owners([Release(SYSTEM, "kube-ovn")], [], [])
    )
    found.switch_settings = {"n1": {"key": "value"}}
    found.backups = {"nb": b"north", "sb": b"south"}
    found.objects = [node("n1")]
    found.announcements = [Announcement("lost", "words", "reason")]
    return found


async def test_the_journal_exists_only_when_all_is_tried_and_saved(cluster, tmp_path, steps):
    await cluster.store(revision("kube-ovn"), pod("probe", metadata={"labels": {"app": "ovnbridge-migration"}}))
    directory = Directory(tmp_path)
    steps.clear()
    for options, reason in (({"stop_after": "typo"}, "names typo"), ({"rendered": NEW[:2]}, "lack the controller")):
        with pytest.raises(Blocked, match=reason):
            await start(cluster, directory, **options)[0].prepare(survey())
    steps.results["there_and_back"] = CommandFailed("rejected")
    with pytest.raises(Blocked, match="cannot convert OVN_Northbound and back: rejected"):
        await start(cluster, directory)[0].prepare(survey())
    tried = ["firewalls.closed_ports", "firewalls.rules_of_kube_ovn", "Copies.there_and_back nb"]
    assert steps == ["traffic.start_probes", *tried, "traffic.stop_probes"]
    steps.results["closed_ports"] = ["TCP 16642 is closed"]
    with pytest.raises(Blocked, match="TCP 16642 is closed"):
        await start(cluster, directory)[0].prepare(survey())
    del steps.results["closed_ports"]
    assert directory.journal() is None

    del steps.results["there_and_back"]
    await start(cluster, directory, stop_after="n1")[0].prepare(survey())
    recorded = directory.journal()
    assert (recorded.switch_settings, recorded.announcements) == (survey().switch_settings, survey().announcements)
    assert (recorded.direction, recorded.done, recorded.kube_ovn_stopped) == ("start", [], False)
    assert (recorded.failed_before, SYSTEM in recorded.subnets_before) == (["DNS"], True)
    names = [manifest["metadata"]["name"] for manifest in directory.objects(saved.INSTALLATION)]
    assert names[len(OLD) :] == [SYSTEM, "kube-ovn.v1"]
    assert (directory.objects(saved.OBJECTS), (tmp_path / "sb.backup").read_bytes()) == ([node("n1")], b"south")
    assert labels_of(directory.objects(saved.MANIFESTS)[0]) == {"app.kubernetes.io/managed-by": "Helm"}


async def test_a_corrected_image_is_installed_again_and_an_unchanged_one_is_not(cluster, directory, steps):
    done = ["stop Kube-OVN, except Open vSwitch", "install ovnbridge", "node n1"]
    await start(cluster, directory)[0].resume(journal(done=list(done), source=chart.Source(image="first")))
    assert (directory.journal().done, directory.journal().source.image) == (done, "first")
    corrected = core("registry.example/ovnbridge:2")
    await start(cluster, directory, source=chart.Source(image="second"), rendered=corrected)[0].resume(
        directory.journal()
    )
    assert (directory.journal().done, directory.journal().source.image) == (done[:1], "second")
    assert directory.objects(saved.MANIFESTS) == corrected


async def roll_back(cluster, directory, **fields):
    await Rollback(cluster, directory, journal(**{"kube_ovn_stopped": True} | fields), cluster.report).run()


async def test_no_node_follows_kube_ovn_before_it_enforces_the_policies(cluster, directory, steps):
    await cluster.store(
        workload("DaemonSet", "ovnbridge-uninstall"), pod("ovs-ovn", "n2"), agent := pod("kube-ovn-cni")
    )
    steps.clear()
    steps.results["compact"] = CommandFailed("no member runs")
    await roll_back(cluster, directory, done=["node n1"], switch_settings={"n1": {}})
    assert steps.have_order(
        *("guard.lift", "owners.disown", "nodes.delete_new_pods", "HandOver.stop_writers", "HandOver.stop_agents"),
        *("databases.compact", "HandOver.start_cleaner --keep-pods", "HandOver.stop_databases"),
        *("switches.pause_controllers", "taints.remove_all", "put ovn", "put ovn-central"),
        *("databases.transact", "databases.convert", "databases.convert", "put kube-ovn-controller"),
        *("put ovs-ovn OnDelete", "parts.unready_control_plane", "taints.add n2", "enforcement.unenforced"),
        *("delete the disguised groups", "databases.transact", "databases.wait_for_northd"),
        *("taints.remove n1", "nodes.replace_switch n1 with_ovnbridge=False", "switches.restore"),
        *("switches.resume_controller", "nodes.wait_for n1", "nodes.wait_for n2"),
        *("cleaner.wait_until_ready", "HandOver.stop_cleaner", "taints.remove_all", "own_marks.remove"),
        *("put ovs-ovn", "put kube-ovn-webhook", "traffic.start_probes", "traffic.changes", "proof.failures"),
    )
    once = ("switches.restore", "put kube-ovn-webhook", "put kube-ovn-controller")
    assert [steps.count(step) for step in once] == [1, 1, 1], "the webhook returns last, and the Lease never"
    assert labels_of(await cluster.current(pod("ovs-ovn", "n2"))) == {"app": "ovs-ovn"}
    assert await cluster.current(agent) is None
    assert (directory.journal().direction, directory.journal().finished) == ("rollback", True)


async def test_an_early_rollback_leaves_kube_ovns_running_parts_alone(cluster, directory, steps):
    await cluster.store(*OLD, agent := pod("kube-ovn-cni"))
    await roll_back(cluster, directory, kube_ovn_stopped=False)
    assert not any(step.startswith("HandOver.") for step in steps)
    assert await cluster.current(agent)


async def test_an_early_rollback_waits_only_for_the_pods_that_can_end(cluster, directory, steps):
    await cluster.store(*core()[:2], pod("ovs-ovn"), pod("kube-ovn-pinger"), agent := pod("kube-ovn-cni"))
    with pytest.raises(TimeoutError, match=r"their pods are gone: pod kube-ovn-cni-n1 [^;]*$"):
        await roll_back(cluster, directory, kube_ovn_stopped=False)
    assert "switches.pause_controllers" not in steps
    await cluster.delete(agent)
    await roll_back(cluster, directory, kube_ovn_stopped=False)


async def test_a_rollback_deletes_what_only_ovnbridge_has_unless_users_objects_would_go(cluster, directory, steps):
    kinds = [custom_kind("ovnbridge.io", kind) for kind in ("Used", "Unused")]
    gateway = pod("gateway", metadata={"namespace": "default", "labels": {"ovn.kubernetes.io/vpc-nat-gw": "true"}})
    kept = thing(RBAC, "ClusterRole", "kept", "", metadata={"labels": {"ovnbridge.io/kept-permissions": "true"}})
    later = thing("v1", "Secret", "ovnbridge-ovn-ca")
    directory.write_objects(saved.INSTALLATION, [*OLD, revision("kube-ovn")])
    await cluster.store(*NEW, *kinds, thing("ovnbridge.io/v1", "Used", "x"), kept, later, revision("ovnbridge"))
    await cluster.store(workload("DaemonSet", "ovnbridge-uninstall"), gateway, pod("web", image=OTHER), account("own"))
    await roll_back(cluster, directory)
    assert await cluster.names(CUSTOM_RESOURCE_DEFINITION) == ["useds.ovnbridge.io"]
    assert set(await cluster.names(SERVICE_ACCOUNT, SYSTEM)) - {"default"} == {"ovn", "ovn-ovs", "kube-ovn-app", "own"}
    assert (await cluster.names(parts.SECRET), await cluster.current(kept)) == (["kube-ovn.v1"], None)
    assert {"web-n1", "gateway-n1"} & set(await cluster.names(POD)) == {"web-n1"}
    assert parts.image_of(await cluster.find(*parts.CONTROLLER)) == KUBE_OVN


async def test_a_rollback_keeps_later_edits_of_settings_and_the_finalizers_that_kube_ovn_uses(
    cluster, directory, steps
):
    def settings(name, value, **metadata):
        return thing("v1", "ConfigMap", name, metadata=metadata, data={"image": value})

    marks = {"labels": {"flux": "1"}, "annotations": {"argo": "1"}, "uid": "former", "resourceVersion": "1"}
    protected = [thing("kubeovn.io/v1", kind, "x", metadata={"finalizers": [FINALIZER]}) for kind in ("Old", "New")]
    kinds = [custom_kind("kubeovn.io", kind) for kind in ("Old", "New")]
    directory.write_objects(
        saved.INSTALLATION, [*OLD, settings("edited", "old", **marks), settings("deleted", "old", **marks)]
    )
    directory.write_objects(saved.MANIFESTS, [*NEW, *kinds])
    directory.write_objects(saved.OBJECTS, [protected[0], thing("kubeovn.io/v1", "New", "x")])
    await cluster.store(settings("edited", "new"), *kinds, *protected)
    await roll_back(cluster, directory)
    for name, value in (("edited", "new"), ("deleted", "old")):
        stored = await cluster.current(settings(name, ""))
        assert (stored["data"], labels_of(stored), annotations_of(stored)) == (
            {"image": value},
            {"flux": "1"},
            {"argo": "1"},
        )
    finalizers = [(await cluster.current(manifest))["metadata"].get("finalizers") or [] for manifest in protected]
    assert finalizers == [[FINALIZER], []]


async def test_only_a_gitops_object_that_is_still_suspended_is_resumed(cluster, directory, steps):
    def release(name, **spec):
        return thing("helm.toolkit.fluxcd.io/v1", "HelmRelease", name, spec=spec)

    await cluster.store(
        custom_kind("helm.toolkit.fluxcd.io", "HelmRelease"), release("still", suspend=True), release("resumed")
    )
    gitops = [GitOps("HelmRelease", name, release(name)) for name in ("still", "resumed", "deleted")]
    await roll_back(cluster, directory, owners=Owners([], [*gitops, GitOps("HelmRelease", "remote", None)], []))
    assert directory.journal().to_resume == gitops[:1]
    assert (await cluster.current(release("still")))["spec"] == {}


@pytest.mark.parametrize(
    ("finished", "fails", "is_new"), [(True, False, True), (True, True, False), (False, False, False)]
)
async def test_after_a_finished_migration_the_traffic_is_sampled_again_if_possible(
    cluster, directory, steps, finished, fails, is_new
):
    if fails:
        steps.results["baseline"] = TimeoutError("a node is broken")
    await roll_back(cluster, directory, finished=finished, announcements=[Announcement("lost", "words", "reason")])
    recorded = directory.journal()
    assert bool(recorded.traffic.sources) == is_new
    assert [told.effect for told in recorded.announcements] == (["opened"] if is_new else [])


async def test_a_rollback_continues_after_a_failure_and_replaces_each_agent_only_in_its_turn(cluster, directory, steps):
    await cluster.store(pod("kube-ovn-cni", "n1"), waiting := pod("kube-ovn-cni", "n2"))
    steps.results["wait_for"] = TimeoutError("n1 is broken")
    with pytest.raises(TimeoutError):
        await roll_back(cluster, directory, finished=True)
    assert await cluster.current(waiting)
    assert not directory.journal().finished
    del steps.results["wait_for"]
    steps.clear()
    await Rollback(cluster, directory, directory.journal(), cluster.report).run()
    assert steps[:2] == ["guard.lift", "taints.remove n1"]


async def test_the_journal_tells_of_a_step_that_fails_at_once(cluster, directory, steps):
    steps.results["install"] = steps.results["lift"] = TimeoutError()
    with pytest.raises(TimeoutError):
        await start(cluster, directory)[0].run(journal())
    assert directory.journal().kube_ovn_stopped
    with pytest.raises(TimeoutError):
        await roll_back(cluster, directory)
    assert directory.journal().direction == "rollback"


async def test_the_namespace_keeps_later_labels_the_leader_its_lease_and_only_a_revision_waits(
    cluster, directory, steps
):
    def namespace(label):
        return thing("v1", "Namespace", SYSTEM, "", metadata={"labels": {label: "1"}})

    saved_objects = [manifest for manifest in OLD if manifest is not LEASE]
    saved_objects += [namespace("flux"), revision("kube-ovn"), thing("v1", "Secret", "kube-ovn-tls")]
    directory.write_objects(saved.INSTALLATION, saved_objects)
    await cluster.store(namespace("later"), LEASE, pinger := workload("DaemonSet", "kube-ovn-pinger", OVNBRIDGE))
    steps.results["pause_controllers"] = TimeoutError()
    with pytest.raises(TimeoutError):
        await roll_back(cluster, directory)
    assert await cluster.current(pinger) is None
    del steps.results["pause_controllers"]
    await roll_back(cluster, directory)
    assert {"flux", "later"} <= labels_of(await cluster.current(namespace(""))).keys()
    assert await cluster.current(LEASE)
    assert steps.have_order("put kube-ovn-tls", "put ovn-central", "own_marks.remove", "put kube-ovn.v1")
    assert steps.count("put kube-ovn.v1") == 1


@pytest.mark.parametrize(("releases", "manager"), [([], "kubectl"), ([Release(SYSTEM, "kube-ovn")], "helm")])
async def test_the_fields_belong_to_the_tool_that_will_upgrade(
    cluster, directory, steps, monkeypatch, releases, manager
):
    monkeypatch.setattr(chart, "apply", apply := AsyncMock())
    await start(cluster, directory)[0].run(journal(owners=Owners(releases, [], [])))
    assert {call.args[2] for call in apply.await_args_list} == {manager}

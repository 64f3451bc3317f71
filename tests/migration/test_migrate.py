"""`ovnbridge migrate` changes objects and databases correctly, also when it is killed or its input is wrong."""

from __future__ import annotations

import json
import re

import pytest
import yaml
from simulation import IMAGE, Killed

from ovnbridge.model.names import FINALIZER
from ovnbridge.model.resource import DAEMON_SET, NODE, SECURITY_GROUP, SERVICE_ACCOUNT, SUBNET, VLAN
from ovnbridge.operations.installation import parts
from tests.support import kube_ovn, ovsdb
from tests.support.chart import CHART, needs_helm
from tests.support.kube_ovn import custom_kind

pytestmark = [pytest.mark.features, needs_helm]
OLD_IMAGE = "registry.example/kube-ovn:v1.17.0"
SYSTEM = "kube-system"


async def rendered(simulation):
    """The option that gives `start` the rendered chart, as under GitOps."""
    await simulation.succeeds("check")
    values = ("-f", simulation.files / "values.yaml", f"--set=ovnbridge.image={IMAGE}")
    (simulation.directory / "rendered.yaml").write_text(await simulation.helm("template", "ovnbridge", CHART, *values))
    return f"--manifests={simulation.directory / 'rendered.yaml'}"


def forbid_writes(simulation):
    def fail(method, path):
        raise AssertionError(f"{method} {path}")

    simulation.after_write = fail


async def test_check_changes_nothing_and_fits_a_screen(running):
    forbid_writes(running)
    output = await running.succeeds("check")
    assert "Kube-OVN 1.17.0 runs in kube-system on 2 nodes, installed by plain manifests." in output
    assert "Subnet priv: policies and ACLs also apply to connections through a node port" in output
    assert "Vpc blue will keep only its own routes" in output
    assert len(output.splitlines()) <= 24
    assert (running.document["version"], running.document["blockers"]) == ("1.17.0", [])
    values = yaml.safe_load((running.files / "values.yaml").read_text())
    assert values["networking"]["ENABLE_SSL"] is True
    assert values["MASTER_NODES_LABEL"] == "kube-ovn/role=master"
    assert values["ovnbridge"]["tenancy"] == "open"
    assert "network-policy app/locked: 7 to add, 5 to remove" in (running.files / "plan.txt").read_text()


async def test_a_first_node_then_the_rest_and_back(running):
    running.vsctl("node2", "remove", "Open_vSwitch", ".", "external_ids", "ovn-match-northd-version")  # before 1.15.10
    before = await running.installed()

    output = await running.succeeds("start", "--stop-after=node1")
    assert "The other nodes keep their pods" in output
    assert await running.switch_images() == {"node1": IMAGE, "node2": OLD_IMAGE}
    assert running.vsctl("node2", "get", "Open_vSwitch", ".", "external_ids:ovn-match-northd-version") == '"true"'

    await running.succeeds("start")
    assert await running.switch_images() == {"node1": IMAGE, "node2": IMAGE}
    running.vsctl("node1", "set", "Open_vSwitch", ".", "other_config:flow-restore-wait=true")  # as OVN 26.03 leaves it
    after = await running.installed()
    assert after["ServiceAccount", "ovn"]["automountServiceAccountToken"] is True
    assert after["Service", "ovn-nb"]["spec"]["clusterIP"] == before["Service", "ovn-nb"]["spec"]["clusterIP"]
    assert after["DaemonSet", "ovs-ovn"]["spec"]["updateStrategy"]["type"] == "RollingUpdate"
    assert ("ClusterRole", "system:kube-ovn-app") not in after
    assert {file.stat().st_mode & 0o077 for file in (running.files, *running.files.iterdir())} == {0}

    for kind, name in ((VLAN, "uplink"), (SECURITY_GROUP, "web")):
        await running.api.patch(kind, "", name, {"metadata": {"finalizers": [FINALIZER, "example.com/other"]}})
    await running.succeeds("rollback")
    assert running.document["finished"] is True
    for kind, name, left in (
        (VLAN, "uplink", "example.com/other"),
        (SECURITY_GROUP, "web", "example.com/other"),
        (SUBNET, "db", FINALIZER),
    ):
        assert (await running.cluster.find(kind, name))["metadata"]["finalizers"] == [left]
    assert await running.installed() == before
    assert await running.switch_images() == {"node1": OLD_IMAGE, "node2": OLD_IMAGE}
    assert "ovn-match-northd-version" not in running.vsctl("node2", "get", "Open_vSwitch", ".", "external_ids")
    assert "flow-restore-wait" not in running.vsctl("node1", "get", "Open_vSwitch", ".", "other_config")
    assert len(await running.cluster.items(DAEMON_SET)) == 3

    await running.succeeds("start")
    assert await running.installed() == after | {
        key: value for key, value in (await running.installed()).items() if key[0] == "Service"
    }
    assert (running.files / "attempt-1" / "nb.backup").exists()


def kill_after_each_new_write(simulation):
    """Kill the command after each write that is the first of its kind in its step."""
    seen = set()

    def after_write(method, path):
        journal = simulation.files / "journal.json"
        step = len(json.loads(journal.read_text())["done"]) if journal.exists() else None
        kind = (step, method, re.search(r"(?:/namespaces/[^/]+/|/v1/|^)([\w-]+)(?:/[^/]+)?$", path)[1])
        if kind not in seen:
            seen.add(kind)
            raise Killed

    simulation.after_write = after_write


async def finish(simulation, *words):
    """Run the command until it is no longer killed, and return how often it was."""
    kills = 0
    while True:
        try:
            await simulation.succeeds(*words)
        except Killed:
            kills += 1
        else:
            return kills


@pytest.mark.timeout(900)  # It runs the command more than 50 times, often with a sixth of a core.
async def test_start_and_rollback_finish_after_a_kill_at_each_kind_of_write(running):
    before = await running.installed()
    manifests = await rendered(running)
    kill_after_each_new_write(running)
    assert await finish(running, "start", manifests) > 20
    assert await running.switch_images() == {"node1": IMAGE, "node2": IMAGE}
    expected = {
        (one["kind"], one["metadata"]["name"])
        for one in kube_ovn.load((running.directory / "rendered.yaml").read_text())
    }
    assert (await running.installed()).keys() == expected

    kill_after_each_new_write(running)
    assert await finish(running, "rollback") > 20
    assert await running.installed() == before
    assert await running.switch_images() == {"node1": OLD_IMAGE, "node2": OLD_IMAGE}


@pytest.mark.parametrize(
    "last_write",
    [
        "POST .*/daemonsets",  # the probes, before the backup
        "EXEC ovs-vsctl",
        "DELETE .*/kube-ovn-controller",
        "DELETE .*/daemonsets/ovs-ovn",
        "PUT .*/system:ovn",
        "POST .*/deployments",
        "DELETE .*/pods/ovs-ovn-.*",
    ],
)
async def test_rollback_from_halfway(running, last_write):
    before = await running.installed()

    def kill(method, path):
        if re.fullmatch(last_write, f"{method} {path}"):
            raise Killed

    running.after_write = kill
    with pytest.raises(Killed):
        await running.migrate("start")
    running.after_write = lambda *_: None
    await running.succeeds("rollback")
    assert await running.installed() == before
    assert await running.switch_images() == {"node1": OLD_IMAGE, "node2": OLD_IMAGE}
    assert len(await running.cluster.items(DAEMON_SET)) == 3


async def test_a_release_before_1_12_is_refused(simulation):
    await simulation.install(kube_ovn.described_objects("1.11.22"))
    forbid_writes(simulation)
    for action in ("check", "start"):
        status, output = await simulation.migrate(action)
        assert (status, "Upgrade it to 1.12 first" in output) == (2, True)


async def test_routes_without_a_mark_get_one(simulation):
    await simulation.install(kube_ovn.described_objects("1.13.15"), version="1.13")
    assert "Static_Route" not in await simulation.succeeds("check")
    await simulation.succeeds("start")
    routes = simulation.rows()["Logical_Router_Static_Route"].values()
    assert {dict(route["external_ids"][1])["vendor"] for route in routes} == {"kube-ovn"}


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"networking": {"ENABLE_SSL": False}}, "The values change ENABLE_SSL"),
        ({"ipv4": {"POD_CIDR": "10.17.0.0/16", "POD_GATEWAY": "10.17.0.1"}}, "change --default-cidr from 10.16.0.0/16"),
        ({"ovnbridge": {"webhook": True}}, "Deployment kube-ovn-webhook belongs to another program"),
        ({"ovnbridge": {"webhok": True}}, "webhok"),
        (
            {"extraObjects": [{"apiVersion": "example.com/v1", "kind": "Odd", "metadata": {"name": "x"}}]},
            "rejects Odd x",
        ),
    ],
)
async def test_wrong_values_change_nothing(running, values, reason):
    await running.create(*kube_ovn.cozystack_webhook(SYSTEM))
    (running.directory / "more.yaml").write_text(yaml.safe_dump(values))
    forbid_writes(running)
    status, output = await running.migrate("start", f"--values={running.directory / 'more.yaml'}")
    assert status != 0
    assert reason in output


async def test_an_image_that_a_node_cannot_pull_changes_nothing(running):
    before = await running.installed()
    running.unpullable.add(IMAGE)
    status, output = await running.migrate("start", "--timeout=1")
    assert (status, f"each node runs the image {IMAGE}" in output, "Nothing has changed" in output) == (1, True, True)
    assert await running.installed() == before
    assert len(await running.cluster.items(DAEMON_SET)) == 3


async def test_blockers_say_what_to_do(running):
    down = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    await running.api.patch(NODE, "", "node2", down, subresource="status")
    await running.api.patch(NODE, "", "node2", {"metadata": {"labels": {"kube-ovn/role": None}}})
    tracked = {"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "network:apps/DaemonSet:kube-system/x"}}}
    await running.api.patch(DAEMON_SET, SYSTEM, "ovs-ovn", tracked)
    ovsdb.nbctl(running.nb, "create", "Logical_Switch", "name=neutron-1", 'external_ids:"neutron:network_name"=public')
    status, output = await running.migrate("check")
    assert status == 2
    for advice in (
        "Repair or delete it",
        "the label kube-ovn/role=master",
        "give --gitops-suspended",
        "allow-databases=true",
    ):
        assert advice in output


async def test_a_changed_connection_is_reported(running):
    await running.succeeds("start", "--stop-after=node1", "--outside=192.0.2.1:443")
    running.closed = {"192.0.2.1:443", "Service app/web (10.96.1.1 port 80)"}
    await running.api.request("DELETE", "/api/v1/namespaces/app/services/web")
    status, output = await running.migrate("start")
    assert status == 2
    assert "node node1 to 192.0.2.1:443: open before, no answer now" in output
    assert "node node1 to 192.0.2.1:443: open before, no answer now" in running.document["changes"]
    assert "app/web" not in output, "a deleted Service is no change of the network"


async def test_edited_values_stay_and_another_directory_is_refused(running):
    await running.succeeds("check")
    values = running.files / "values.yaml"
    values.write_text(values.read_text().replace("portSecurity: false", "portSecurity: true"))
    await running.succeeds("start", "--stop-after=node1")
    controller = await running.cluster.find(*parts.CONTROLLER)
    assert "--port-security=true" in parts.command_line(controller)
    forbid_writes(running)
    for action in ("start", "rollback"):
        status, output = await running.migrate(action, f"--directory={running.directory / 'other'}")
        assert (status != 0, "--directory" in output) == (True, True)


GITOPS = {
    "Flux": (
        "helm.toolkit.fluxcd.io",
        "HelmRelease",
        "labels",
        {"helm.toolkit.fluxcd.io/name": "network", "helm.toolkit.fluxcd.io/namespace": "default"},
    ),
    "Argo CD": ("argoproj.io", "Application", "annotations", {"argocd.argoproj.io/tracking-id": "network:/:"}),
}


@pytest.mark.parametrize(("group", "kind", "place", "marks"), GITOPS.values(), ids=GITOPS)
async def test_gitops_is_suspended_and_resumed(simulation, group, kind, place, marks):
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "kube-ovn-tls", "namespace": SYSTEM}}
    objects = [*kube_ovn.described_objects(), secret]
    for manifest in objects:
        manifest["metadata"][place] = marks
    await simulation.install([custom_kind(group, kind), *objects])
    owner = {
        "apiVersion": f"{group}/v1",
        "kind": kind,
        "metadata": {"name": "network", "namespace": "default"},
        "spec": {},
    }
    await simulation.create(owner)
    before = await simulation.installed()

    assert f"{kind} " in await simulation.succeeds("start")
    suspended = await simulation.cluster.current(owner)
    assert suspended["spec"].get("suspend") or suspended["metadata"]["annotations"]["argocd.argoproj.io/skip-reconcile"]
    assert [key for key, one in (await simulation.installed()).items() if marks.keys() & one[place].keys()] == []

    await simulation.succeeds("rollback")
    resumed = await simulation.cluster.current(owner)
    assert (resumed["spec"], resumed["metadata"].get("annotations") or {}) == ({}, {})
    assert await simulation.installed() == before


async def test_other_programs_keep_their_objects_and_permissions(running):
    neighbours = [*kube_ovn.cozystack_webhook(SYSTEM), *kube_ovn.genestack_backup(SYSTEM)]
    await running.create(*neighbours, kube_ovn.binding("dashboard", "system:kube-ovn-app", "dashboard", "default"))
    stored = [(await running.cluster.current(one))["metadata"]["uid"] for one in neighbours]
    assert "CronJob ovn-snapshot-cron runs as the ServiceAccount ovn" in await running.succeeds("check")
    await running.succeeds("start")
    assert [(await running.cluster.current(one))["metadata"]["uid"] for one in neighbours] == stored

    roles = {one["metadata"]["name"]: one for one in await running.cluster.items(parts.CLUSTER_ROLE)}
    granted = {
        (subject["name"], resource)
        for one in await running.cluster.items(parts.CLUSTER_BINDING)
        for subject in one["subjects"]
        for rule in roles.get(one["roleRef"]["name"], {}).get("rules", ())
        for resource in rule.get("resources", ())
    }
    assert {("ovn", "pods/exec"), ("dashboard", "nodes")} <= granted
    assert await running.cluster.find(SERVICE_ACCOUNT, "kube-ovn-app") is None
    assert await running.cluster.find(*parts.CENTRAL[0]), "the backup job expects Kube-OVN's layout"

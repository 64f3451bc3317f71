"""`check`, `start` and `rollback` on a real API server, for each release and chart of Kube-OVN as a Helm release."""

from __future__ import annotations

import json

import pytest
from simulation import IMAGE, Simulation

from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, SUBNET
from ovnbridge.operations.installation import parts, rows
from ovnbridge.operations.installation.cluster import name_of
from tests.support import kube_ovn
from tests.support.chart import CHART, ROOT

pytestmark = [pytest.mark.real_kubernetes, pytest.mark.timeout(900)]
RULES = {
    "ovn": "controller",
    "kube-ovn-cni": "cni",
    "ovn-ovs": "ovn-ovs",
    "ovn-central": "ovn-central",
    "kube-ovn-pinger": "pinger",
}
"""The chart's files of what each role needs. `tests/install/test_rbac.py` compares them with real requests."""


async def is_allowed(simulation, account, verb, group, resource, name=""):
    resource, _, subresource = resource.partition("/")
    attributes = {"verb": verb, "group": group, "resource": resource, "subresource": subresource, "name": name}
    user = f"system:serviceaccount:{simulation.namespace}:{account}"
    review = {"spec": {"user": user, "resourceAttributes": {**attributes, "namespace": simulation.namespace}}}
    path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    return json.loads(await simulation.api.request("POST", path, body=json.dumps(review).encode()))["status"]["allowed"]


async def assert_tokens_and_permissions(simulation):
    pods = await parts.pods_of(simulation.cluster, *parts.WORKLOADS)
    for pod in pods:
        assert parts.image_of(pod) == IMAGE
        assert any(volume["name"].startswith("kube-api-access") for volume in pod["spec"]["volumes"]), name_of(pod)
    assert {pod["spec"]["serviceAccountName"] for pod in pods} == RULES.keys()
    for account, role in RULES.items():
        for rule in kube_ovn.load((ROOT / "charts" / "ovnbridge" / "files" / f"{role}-rules.yaml").read_text())[0]:
            request = (
                rule["verbs"][-1],
                rule["apiGroups"][0],
                rule["resources"][-1],
                *rule.get("resourceNames", ())[:1],
            )
            assert await is_allowed(simulation, account, *request), (account, request)
    assert "permission is missing" not in (simulation.directory / "controller.log").read_text()


async def assert_no_field_of_kube_ovn(simulation):
    """Each object is what Helm creates in an empty cluster. A dry run of its replacement shows the defaults."""
    for manifest in kube_ovn.load(await simulation.helm("get", "manifest", "ovnbridge")):
        stored = await simulation.cluster.current(manifest)
        fresh = await simulation.cluster.put(manifest, dry_run=True)
        for field in (stored.keys() | fresh.keys()) - {"metadata", "status"}:
            assert stored.get(field) == fresh.get(field), (manifest["kind"], name_of(manifest), field)
        for entry in stored["metadata"]["managedFields"]:  # the controller annotates Services
            assert entry["manager"] == "helm" or entry.get("subresource") or entry["fieldsV1"].keys() == {"f:metadata"}


async def assert_old_installer_is_refused(simulation, before):
    definition = await simulation.cluster.find(CUSTOM_RESOURCE_DEFINITION, "subnets.kubeovn.io")
    with pytest.raises(ApiError, match=r"403.*kubectl delete validatingadmissionpolicybinding"):
        await simulation.cluster.delete(definition)
    agent = await simulation.cluster.find(*parts.AGENT)
    for image in (parts.image_of(before["DaemonSet", "kube-ovn-cni"]), "mirror.example:5000/kube-ovn:v1.12.21"):
        agent["spec"]["template"]["spec"]["containers"][0]["image"] = image
        with pytest.raises(ApiError, match=r"403.*has replaced Kube-OVN"):
            await simulation.cluster.put(agent)
    await simulation.cluster.put({**agent, "metadata": {"name": "debugging"}}, dry_run=True)


async def migrate_and_return(simulation):
    before = await simulation.installed()
    old_manifest = await simulation.helm("get", "manifest", "kube-ovn")
    assert "its successor lacks" not in await simulation.succeeds("check")
    await simulation.succeeds("start")
    await simulation.cluster.wait("ovnbridge runs", lambda: parts.unready(simulation.cluster, *parts.WORKLOADS))
    await assert_tokens_and_permissions(simulation)
    await assert_no_field_of_kube_ovn(simulation)
    await assert_old_installer_is_refused(simulation, before)
    groups = simulation.rows()["Port_Group"].values()
    assert "app/locked" not in rows.enforced_policies(simulation.rows())
    assert any("selects" in rows.ids_of(group) for group in groups)
    yield

    await simulation.succeeds("rollback")
    assert await simulation.installed() == before
    assert await simulation.helm("get", "manifest", "kube-ovn") == old_manifest
    assert "ovnbridge" not in await simulation.helm("list", "--short", "--deployed", "--failed", "--pending")
    assert not any("selects" in rows.ids_of(group) for group in simulation.rows()["Port_Group"].values())

    await simulation.succeeds("start")
    after = await simulation.installed()
    subnets = [(name_of(one), one["metadata"]["finalizers"]) for one in await simulation.cluster.items(SUBNET)]
    await simulation.helm("uninstall", "kube-ovn")
    assert await simulation.installed() == after
    assert [(name_of(one), one["metadata"]["finalizers"]) for one in await simulation.cluster.items(SUBNET)] == subnets
    await simulation.helm("upgrade", "ovnbridge", CHART, "--reuse-values", "--set=ovnbridge.portSecurity=true")
    yield


@pytest.mark.parametrize("chart", kube_ovn.CHARTS)
async def test_each_chart(tmp_path, monkeypatch, chart):
    async with Simulation(tmp_path, monkeypatch, real=True) as simulation:
        await simulation.install(kube_ovn.chart_objects(chart), release="kube-ovn", version=chart[:4])
        async for _ in migrate_and_return(simulation):
            assert not await is_allowed(simulation, "ovn", "create", "", "pods/exec")


async def test_with_cozystacks_webhook_and_genestacks_backup_job(tmp_path, monkeypatch):
    namespace = "cozy-kubeovn"
    async with Simulation(tmp_path, monkeypatch, real=True, namespace=namespace) as simulation:
        await simulation.install(kube_ovn.chart_objects("1.15-kube-ovn", namespace), release="kube-ovn")
        neighbours = [*kube_ovn.cozystack_webhook(namespace), *kube_ovn.genestack_backup(namespace)]
        await simulation.install_release("neighbours", neighbours)
        uids = [(await simulation.cluster.current(one))["metadata"]["uid"] for one in neighbours]
        async for _ in migrate_and_return(simulation):
            assert await is_allowed(simulation, "ovn", "create", "", "pods/exec")
            assert [(await simulation.cluster.current(one))["metadata"]["uid"] for one in neighbours] == uids

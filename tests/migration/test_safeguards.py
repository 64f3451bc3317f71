"""`migrate` verifies each hand-over, and blocks where it cannot."""

import asyncio
import re

import msgspec
import pytest
from simulation import IMAGE

from ovnbridge.model.resource import NODE, SUBNET, VPC
from ovnbridge.operations.installation import owners, parts
from ovnbridge.operations.installation.cluster import annotations_of, name_of
from ovnbridge.operations.migration import enforcement
from ovnbridge.operations.migration.saved import Directory
from tests.support import kube_ovn, ovsdb
from tests.support.chart import needs_helm
from tests.support.kube_ovn import custom_kind
from tests.support.waiting import until

pytestmark = [pytest.mark.features, needs_helm]


async def tainted(simulation):
    nodes = await simulation.cluster.items(NODE)
    return [name_of(node) for node in nodes if "ovnbridge.io/migration" in str(node["spec"])]


async def blockers(simulation):
    await simulation.migrate("check")
    return " ".join(simulation.document["blockers"])


async def test_a_waiting_node_gets_no_pod_and_follows_kube_ovn_only_when_all_acls_exist(running):
    await running.succeeds("start", "--stop-after=node1")
    assert await tainted(running) == ["node2"]
    assert annotations_of(await running.cluster.find(VPC, "blue"))["ovnbridge.io/default-route"] == "false"
    ovsdb.nbctl(running.nb, "acl-del", "locked.app")
    write_groups = running.write_kube_ovns_groups
    running.write_kube_ovns_groups = lambda: asyncio.sleep(0)
    rollback = asyncio.create_task(running.succeeds("rollback"))

    async def all_wait():
        return rollback.done() or len(await tainted(running)) == 2

    await until(all_wait, "Kube-OVN's controller", 120)
    assert "NetworkPolicy app/locked lacks its ACLs" in await enforcement.unenforced(running.cluster, {})
    await asyncio.wait([rollback], timeout=2)
    assert (running.paused, (await running.switch_images())["node1"]) == ({"node2"}, IMAGE)
    early_agents = set(map(name_of, await parts.pods_of(running.cluster, parts.AGENT)))
    await write_groups()
    await rollback
    assert (running.paused, await tainted(running)) == (set(), [])
    assert early_agents.isdisjoint(map(name_of, await parts.pods_of(running.cluster, parts.AGENT)))
    assert "ovnbridge.io" not in str(annotations_of(await running.cluster.find(VPC, "blue")))


async def test_a_row_that_the_old_schema_rejects_blocks_the_rollback_before_anything_stops(simulation):
    await simulation.install(kube_ovn.described_objects("1.14.41"), version="1.14")
    await simulation.succeeds("start")
    await simulation.api.patch(VPC, "", "blue", {"metadata": {"annotations": {"ovnbridge.io/isolation": "true"}}})
    ovsdb.nbctl(simulation.nb, "create", "Load_Balancer", "name=mine", "selection_fields=ipv6_src")
    before = await simulation.installed()
    status, output = await simulation.migrate("rollback")
    assert (status, "ipv6_src is not one of the allowed values" in output) == (2, True)
    ovsdb.nbctl(simulation.nb, "set", "Load_Balancer", "mine", "external_ids:vendor=kube-ovn")
    verdict = await simulation.succeeds("rollback", "--dry-run", "--accept=annotations")
    assert "Vpc blue: Kube-OVN ignores ovnbridge.io/isolation" in verdict
    assert await simulation.installed() == before
    await simulation.succeeds("rollback", "--accept=annotations")
    assert "Sample_Collector" not in simulation.schema()["tables"], "OVN 24.03"


async def test_the_plan_for_1_14_keeps_the_order_of_acls_and_removes_its_leftovers(simulation):
    await simulation.install(kube_ovn.described_objects("1.14.41"), version="1.14")
    assert "IP ghost.app, heir.app have the address" in await simulation.succeeds("check")
    plan = (simulation.files / "plan.txt").read_text()
    assert max(map(int, re.findall(r"ACL ovn\.sg\.wall \| to-lport \| (\d+) .*0\.0\.0\.0/0", plan))) < 2300
    assert "delete Load_Balancer b2" in plan
    assert "ACL" not in plan.partition("foreign, never touched")[2]


async def test_a_vpc_gets_a_default_route_only_on_request(simulation):
    await simulation.install(kube_ovn.described_objects())
    await simulation.succeeds("check")
    plan = (simulation.files / "plan.txt").read_text()
    gateway = (await simulation.cluster.find(SUBNET, "external"))["spec"]["gateway"]
    default_route = rf"insert .*blue .*0\.0\.0\.0/0 \| {gateway}\b"
    assert not re.search(default_route, plan)
    await simulation.api.patch(VPC, "", "blue", {"metadata": {"annotations": {"ovnbridge.io/default-route": "true"}}})
    await simulation.succeeds("check")
    assert re.search(default_route, (simulation.files / "plan.txt").read_text())


@pytest.mark.real_kubernetes
@pytest.mark.parametrize("simulation", ["real"], indirect=True)
async def test_a_release_is_found_in_any_namespace_and_blocks_while_it_is_not(simulation):
    await simulation.install(kube_ovn.chart_objects("1.15-kube-ovn"), release="kube-ovn")
    (secret,) = await owners.revisions(simulation.cluster, owners.Release("kube-system", "kube-ovn"))
    await simulation.cluster.delete(secret)
    await asyncio.to_thread(
        kube_ovn.install_release, simulation.kubeconfig, "app", "kube-ovn", [], simulation.directory / "other"
    )
    assert "No Secret has the Helm release kube-ovn" in await blockers(simulation), "that of app is another's"
    metadata = {"name": name_of(secret), "namespace": "default", "labels": secret["metadata"]["labels"]}
    await simulation.create({**secret, "metadata": metadata}, custom_kind("helm.cattle.io", "HelmChart"))
    chart = {"apiVersion": "helm.cattle.io/v1", "kind": "HelmChart", "spec": {"targetNamespace": "kube-system"}}
    chart["metadata"] = {"name": "kube-ovn", "namespace": "default"}

    async def create_chart():
        await simulation.create(chart)
        return []

    await simulation.cluster.wait("the new CRD is served", create_chart)
    assert "The HelmChart default/kube-ovn" in await blockers(simulation)
    await simulation.cluster.patch(chart, {"metadata": {"annotations": {"helmcharts.helm.cattle.io/unmanaged": ""}}})
    await simulation.succeeds("start")
    assert "CustomResourceDefinition" not in await asyncio.to_thread(
        kube_ovn.helm, simulation.kubeconfig, "default", "get", "manifest", "kube-ovn"
    )


async def test_what_ovnbridge_does_not_know_is_named(simulation):
    objects = kube_ovn.described_objects("1.25.0")
    vpcs = next(manifest for manifest in objects if name_of(manifest) == "vpcs.kubeovn.io")
    fields = vpcs["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
    fields |= {"later": {"type": "boolean"}, "untouched": {"type": "string", "default": "x"}}
    await simulation.install(
        [*objects, custom_kind("argoproj.io", "Application"), custom_kind("argoproj.io", "ApplicationSet")]
    )
    await simulation.api.patch(VPC, "", "blue", {"spec": {"later": True}})
    place = {"name": "network", "namespace": "default"}
    parent = await simulation.cluster.put(
        {"apiVersion": "argoproj.io/v1", "kind": "ApplicationSet", "metadata": place, "spec": {}}
    )
    owner = {
        "apiVersion": "argoproj.io/v1",
        "kind": "ApplicationSet",
        "name": "network",
        "uid": parent["metadata"]["uid"],
    }
    await simulation.create({**parent, "kind": "Application", "metadata": {**place, "ownerReferences": [owner]}})
    tracked = {"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "network:/:"}}}
    await simulation.cluster.patch(vpcs, tracked)
    # 192.0.2.7 and node2 are connected to NB on node1.
    simulation.sockets = b"0: 65001EAC:19F1 070200C0:9C40 01\n1: 65001EAC:19F1 66001EAC:9C40 01\n"
    found = await blockers(simulation)
    for words in ("spec.later of Vpc blue", "ApplicationSet default/network", "allow-databases-from=192.0.2.7"):
        assert words in found
    assert len(simulation.document["blockers"]) == 3
    assert "knows Kube-OVN only up to 1.17" in str(simulation.document["notes"])


async def test_nodes_change_together_after_the_first_and_a_failure_stops_the_next_group(tmp_path):
    def step(name):
        async def action():
            active.add(name)
            await asyncio.sleep(0)
            groups.add("".join(sorted(active)))
            await asyncio.sleep(0)
            active.remove(name)
            if name == "d":
                raise TimeoutError

        return f"node {name}", action

    active, groups = set(), set()
    journal = msgspec.defstruct("Journal", ["done"])([])
    with pytest.raises(TimeoutError):
        await Directory(tmp_path).perform(journal, list(map(step, "abcdef")), print, at_once=2)
    assert groups == {"a", "bc", "de"}
    assert journal.done == [f"node {name}" for name in "abce"]

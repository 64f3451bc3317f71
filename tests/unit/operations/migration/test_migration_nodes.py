"""A node's turn deletes only that node's outdated pod, and a rollback waits for each ACL and removes only own marks."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from ovnbridge.model.resource import POD
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import annotations_of, name_of
from ovnbridge.operations.migration import enforcement, nodes, own_marks
from tests.support.installations import KUBE_OVN, OVNBRIDGE, READY, node, pod, thing, workload
from tests.support.kube_ovn import custom_kind


@pytest.fixture(autouse=True)
def without_waiting(cluster):
    cluster.patience = 0


async def test_the_nodes_are_the_existing_ones_that_have_or_had_open_vswitch(cluster):
    await cluster.store(*map(node, ("new", "between", "windows", "first")), pod("ovs-ovn", "new"))
    assert await nodes.names(cluster, ["deleted", "first", "between"], "first") == ["first", "between", "new"]


async def test_kube_ovns_switch_is_deleted_only_when_its_flows_are_saved(cluster):
    async def turn(reason):
        with pytest.raises(TimeoutError, match=reason):
            await nodes.replace_switch(cluster, "n1", with_ovnbridge=True)
        return [name for name in await cluster.names(POD) if name.startswith("ovs-ovn")]

    await cluster.store(pod("ovs-ovn", "n1"), pod("ovs-ovn", "n2"), pod("ovn-controller", "n2", OVNBRIDGE))
    assert await turn("flows of n1 are saved: ovn-controller has no pod on n1") == ["ovs-ovn-n1", "ovs-ovn-n2"]
    await cluster.store(pod("ovn-controller", "n1", OVNBRIDGE))
    assert await turn("read the log of pod ovn-controller-n1") == ["ovs-ovn-n1", "ovs-ovn-n2"]
    assert "find /run/openvswitch/saved-flows/flows -mmin -1 " in cluster.commands[0][1][-1]
    cluster.reply = lambda *_: b"flows\n"
    assert await turn("has not created the pod") == ["ovs-ovn-n2"]


@pytest.mark.parametrize(("with_ovnbridge", "old", "new"), [(True, KUBE_OVN, OVNBRIDGE), (False, OVNBRIDGE, KUBE_OVN)])
async def test_a_turn_ends_with_a_ready_pod_of_the_other_project_and_can_be_repeated(cluster, with_ovnbridge, old, new):
    async def turn():
        return await nodes.replace_switch(cluster, "n1", with_ovnbridge=with_ovnbridge)

    await cluster.store(pod("ovs-ovn", "n1", old, status={"phase": "Pending"} if with_ovnbridge else READY))
    with pytest.raises(TimeoutError, match="has not created the pod"):
        await turn()
    await cluster.store(pod("ovs-ovn", "n1", new, status={"phase": "Running"}))
    with pytest.raises(TimeoutError, match="ovs-ovn-n1 on n1 is Running and not Ready"):
        await turn()
    await cluster.store(pod("ovs-ovn", "n1", new))
    assert name_of(await turn()) == "ovs-ovn-n1"
    await cluster.store(pod("kube-ovn-cni", "n2"))
    with pytest.raises(TimeoutError, match="kube-ovn-cni has no pod on n1"):
        await nodes.wait_for(cluster, "n1", parts.SWITCH, parts.AGENT)


async def test_a_trial_pod_is_in_the_pod_network_and_replaces_only_that_of_its_node(cluster):
    agent = workload("DaemonSet", "kube-ovn-cni", OVNBRIDGE, imagePullSecrets=[{"name": "registry"}], hostNetwork=True)
    await cluster.store(pod("web"))
    for name in ("n1", "n2", "n1"):
        with pytest.raises(TimeoutError, match=f"a new pod runs on {name}"):
            await nodes.start_a_pod(cluster, name, agent)
    specs = [found["spec"] for found in await cluster.items(POD) if name_of(found) != "web-n1"]
    assert sorted(spec["nodeName"] for spec in specs) == ["n1", "n2"]
    assert (specs[0]["imagePullSecrets"], specs[0]["automountServiceAccountToken"]) == ([{"name": "registry"}], False)
    assert {"operator": "Exists"} in specs[0]["tolerations"]
    assert not specs[0].get("hostNetwork")
    await nodes.delete_new_pods(cluster)
    assert await cluster.names(POD) == ["web-n1"]


@pytest.fixture
def unenforced(cluster, monkeypatch):
    """`groups` has the directions of each port group's ACLs, by its KEY=VALUE in external_ids."""

    async def missing(groups, **flags):
        tables = {"ACL": {direction: {"direction": direction} for direction in ("to-lport", "from-lport")}}
        tables["Port_Group"] = {
            ids: {"external_ids": ["map", [ids.split("=")]], "acls": ["set", [["uuid", one] for one in directions]]}
            for ids, directions in groups.items()
        }
        monkeypatch.setattr(enforcement, "northbound", AsyncMock(return_value=tables))
        found = await enforcement.unenforced(cluster, {name.replace("_", "-"): text for name, text in flags.items()})
        return [text.partition(" lacks")[0] for text in found]

    return missing


BOTH = ("to-lport", "from-lport")


def selected(name, namespace="default", app="web", allocated="true", **options):
    metadata = {
        "namespace": namespace,
        "labels": {"app": app},
        "annotations": {"ovn.kubernetes.io/allocated": allocated},
    }
    return pod("pod", name, metadata=metadata, **options)


async def test_a_network_policy_needs_the_acls_of_each_direction_and_of_its_pods_nodes(cluster, unenforced):
    spec = {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress", "Egress"]}
    await cluster.store(
        thing("networking.k8s.io/v1", "NetworkPolicy", "1web", "default", spec=spec),
        *(selected("elsewhere", "kube-system"), selected("other", app="db"), selected("host", allocated="")),
        selected("finished", status={"phase": "Succeeded"}),
    )
    assert await unenforced({}) == []
    await cluster.store(selected("n1"))
    assert await unenforced({}, enable_np="False") == []
    assert await unenforced({"np=node/n1": ()}, enable_np="True") == ["NetworkPolicy default/1web", "node n1"]
    for directions in (BOTH[:1], BOTH[1:]):
        assert await unenforced({"np=default/1web": directions, "np=node/n1": BOTH}) == ["NetworkPolicy default/1web"]
    for name in ("1web", "np1web"):
        assert await unenforced({f"np=default/{name}": BOTH, "np=node/n1": BOTH}) == []


@pytest.mark.parametrize(
    ("kind", "key"),
    [("AdminNetworkPolicy", "anp"), ("BaselineAdminNetworkPolicy", "banp"), ("ClusterNetworkPolicy", "cnp")],
)
async def test_a_cluster_wide_policy_needs_the_acls_of_the_directions_that_have_rules(cluster, unenforced, kind, key):
    definition = custom_kind("policy.networking.k8s.io", kind)
    plural = definition["spec"]["names"]["plural"] = f"{kind.lower()[:-1]}ies"
    definition["metadata"]["name"] = f"{plural}.policy.networking.k8s.io"
    await cluster.store(definition, thing("policy.networking.k8s.io/v1", kind, "no-web", spec={"egress": [{}]}))
    assert await unenforced({}) == []
    assert await unenforced({f"{key}=no-web": ["to-lport"]}, enable_anp="True") == [f"{kind} no-web"]
    for name in ("no-web", "no.web", "anpno-web", f"{key}no-web"):
        assert await unenforced({f"{key}={name}": ["from-lport"]}, enable_anp="true") == []


def vpc(name, annotations=None, labels=None, **spec):
    return thing("kubeovn.io/v1", "Vpc", name, "", metadata={"annotations": annotations, "labels": labels}, spec=spec)


def test_only_a_custom_vpc_with_an_exit_and_no_choice_of_its_own_gets_no_default_route():
    vpcs = [
        vpc("external", enableExternal=True),
        vpc("closed"),
        vpc("bfd", enableExternal=True, enableBfd=True),
        vpc("default", enableExternal=True) | {"status": {"default": True}},
        vpc("chosen", {"ovnbridge.io/default-route": "true"}, enableExternal=True),
    ]
    assert own_marks.vpcs_without_default_route(vpcs) == vpcs[:1]


async def test_a_rollback_removes_what_ovnbridge_has_written_and_names_the_users_settings(cluster):
    definition = custom_kind("kubeovn.io", "Vpc")
    definition["spec"]["scope"] = "Cluster"
    no_route, route = ({"ovnbridge.io/default-route": value} for value in ("false", "true"))
    of_others = {"ovn.kubernetes.io/ip_address": "100.64.0.2"}
    record = {"ovnbridge.io/derived-subnet": "net"}
    before_and_after = [
        (vpc("marked", no_route), {}),
        (vpc("chosen", route), route),
        (vpc("of-tenant", no_route, {own_marks.OWNER_UID: "1"}), no_route),
        (
            thing("v1", "Node", "n1", "", metadata={"annotations": of_others | {"ovnbridge.io/pod-mtu": "1400"}}),
            of_others,
        ),
        (
            thing("v1", "Service", "web", "default", metadata={"annotations": record}, spec={"ports": [{"port": 80}]}),
            {},
        ),
    ]
    await cluster.store(definition, *(manifest for manifest, _ in before_and_after))
    settings = {name_of(manifest): own_marks.settings_of(manifest) for manifest, _ in before_and_after}
    assert {name: found for name, found in settings.items() if found} == {"chosen": ("ovnbridge.io/default-route",)}
    await own_marks.remove(cluster)
    for manifest, left in before_and_after:
        assert annotations_of(await cluster.current(manifest)) == left, name_of(manifest)

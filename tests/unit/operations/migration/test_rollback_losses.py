"""A rollback blocks, or each object keeps its meaning. The cases follow from the differences between the CRDs.

The lab's API server says what a release's CRD would drop or reject. It shares no code with the command.
"""

from __future__ import annotations

import copy
import functools
import json
from unittest.mock import AsyncMock

import pytest
from ovnbridge_lab.api.report import Report
from ovnbridge_lab.api.schema import Compiler

from ovnbridge.model.crd.kinds import ALL_KINDS, KINDS
from ovnbridge.model.crd.schema import definition
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import closing, leftovers, losses, rollback_check
from ovnbridge.operations.migration.losses import Release
from ovnbridge.operations.migration.traffic_report import report_of
from tests.support import kube_ovn, kube_ovn_crds
from tests.support.chart import ROOT
from tests.support.cluster import merged
from tests.support.installations import in_release, thing, workload
from tests.support.reference import REFERENCE_FILES

DIFFERENCES = json.loads(kube_ovn_crds.EARLIER.read_text())
EXAMPLES = [one for file in sorted((ROOT / "examples").glob("*.yaml")) for one in kube_ovn.load(file.read_text())]
definitions = functools.cache(kube_ovn_crds.of_release)


def release(minor, *objects, **flags):
    return Release(f"1.{minor}.1", definitions(minor), objects, flags)


def made(kind, name="x", annotations=None, labels=None, **spec):
    metadata = {"name": name, "annotations": annotations or {}, "labels": labels or {}}
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": metadata, "spec": spec}


def plan(saved, *objects):
    by_kind = {}
    for manifest in objects:
        by_kind.setdefault(manifest["kind"], []).append(manifest)
    return closing.Plan(saved, by_kind)


def found(saved, *objects):
    return [(loss.consequence, loss.key, *loss.names) for loss in losses.find(saved, objects)]


def stored(minor, manifest):
    """Return an object as a release's API server has it, and what that server objects to. None without its CRD."""
    crd = next((one for one in definitions(minor) if one["spec"]["names"]["kind"] == manifest["kind"]), None)
    if crd is None:
        return None, None
    result, report = copy.deepcopy(manifest), Report()
    schema = kube_ovn_crds.version_of(crd)["schema"]["openAPIV3Schema"]
    Compiler({}, builtin=False).compile(schema, root=True)(result, None, report)
    return result, report


def sample(schema):
    """Return a value that is neither empty nor the default."""
    if "enum" in schema:
        return next(value for value in schema["enum"] if value not in ("", schema.get("default")))
    if "properties" in schema:
        name, inner = next(iter(schema["properties"].items()))
        return {name: sample(inner)}
    if "items" in schema:
        return [sample(schema["items"])]
    return {"boolean": not schema.get("default"), "integer": 7, "object": {"a": "1"}}.get(schema.get("type"), "2")


def with_field(path):
    kind, _, *steps = path.split(".")
    value = sample(kube_ovn_crds.schemas(definition(KINDS[kind]))[path])
    for step in reversed(steps):
        value = {step.removesuffix("[]"): [value] if step.endswith("[]") else value}
    return made(kind) | {"spec": value}


@pytest.mark.skipif(not (REFERENCE_FILES / "crds").exists(), reason="no CRDs of earlier releases")
def test_the_recorded_differences_are_those_of_the_published_crds():
    assert kube_ovn_crds.main(REFERENCE_FILES / "crds") == DIFFERENCES


@pytest.mark.parametrize("minor", range(12, 17))
def test_each_kind_and_field_that_a_release_lacks_blocks_and_returns_with_the_next_migration(minor):
    lacking = DIFFERENCES[f"1.{minor}"]["lacks"]
    assert lacking
    for path in lacking:
        kind, _, field = path.partition(".")
        manifest = with_field(path) if field else made(kind)
        assert found(release(17), manifest) == []
        wanted = ("fields", "x", field) if field else ("kinds", "x")
        assert found(release(minor), manifest)[0] == wanted
        if field:
            closed = merged(manifest, plan(release(minor), manifest).patch(manifest))
            under_kube_ovn, _ = stored(minor, closed)
            assert under_kube_ovn["spec"] != manifest["spec"], path
            assert leftovers.reopened({kind: [under_kube_ovn]})[0][kind][0]["spec"].items() >= manifest["spec"].items()


@pytest.mark.parametrize("minor", range(12, 18))
def test_each_example_blocks_or_is_stored_whole(minor):
    """The release has had all of them, so that only the CRDs decide."""
    custom = [manifest for manifest in EXAMPLES if manifest["kind"] in ALL_KINDS]
    had = [manifest | {"metadata": {"name": "earlier"}} for manifest in custom if manifest["kind"] in KINDS]
    verdicts = set()
    for manifest in custom:
        result, report = stored(minor, manifest)
        is_whole = result is not None and not (report.unknown or report.mistyped or report.broken)
        consequences = {loss.consequence for loss in losses.find(release(minor, *had), [manifest])}
        if manifest["kind"] != "NetworkClass":
            assert is_whole or consequences & {"fields", "kinds", "tenants"}, manifest
        verdicts.add(bool(consequences))
    assert verdicts == {True, False}


def test_a_value_that_the_crd_rejects_blocks_unless_kube_ovn_had_it():
    subnet = made("Subnet", acls=[{"action": "pass", "direction": "to-lport", "match": "ip"}], mtu=0)
    assert ("fields", "x", "spec.acls[].action=pass") in found(release(15), subnet)
    assert found(release(15, subnet), subnet) == []
    assert plan(release(15), subnet).patch(subnet)["spec"]["acls"][0]["action"] == "drop"


@pytest.mark.parametrize(
    ("earlier", "now", "names"),
    [
        (made("Subnet", "a", mtu=1400), made("Subnet", mtu=1300, private=True), ("spec.private",)),
        (made("Subnet", "a", gatewayType="distributed"), made("Subnet", gatewayType="centralized"), None),
        (made("Vpc", "a"), made("OvnFip", ovnEip="e"), ()),
        (
            made("Pod", "a", {"ovn.kubernetes.io/ingress_rate": "1"}),
            made("Pod", "x", {"a.b.ovn.kubernetes.io/ingress_rate": "2", "ovn.kubernetes.io/ip_family": "ipv4"}),
            ("PROVIDER.kubernetes.io/ip_family",),
        ),
    ],
)
def test_what_an_older_release_has_not_had_in_this_cluster_blocks(earlier, now, names):
    names = ("spec.gatewayType=centralized",) if names is None else names
    assert found(release(14, earlier), now) == [("untried", "x", *names)]
    assert found(release(14, earlier, now | {"metadata": now["metadata"] | {"name": "b"}}), now) == []
    assert found(release(17, earlier), now) == []


@pytest.mark.parametrize("minor", [12, 13, 14])
def test_the_objects_of_a_recorded_cluster_do_not_block_its_own_rollback(minor):
    recorded = kube_ovn.recorded_objects(*kube_ovn.CUSTOM_KINDS, "Pod", "Node", "Service", version="1.14")
    had = [stored(minor, manifest)[0] or manifest for manifest in recorded]
    assert found(release(minor, *had), *had) == []


TEAM = made("Namespace", "team", {"ovn.kubernetes.io/logical_switch": "net"})
NET = made("Subnet", "net", vpc="x", cidrBlock="10.1.0.0/24,fd00::/64")


@pytest.mark.parametrize(
    ("minor", "name", "is_removed"), [(12, "x", True), (13, "x", True), (14, "x", False), (13, "ovn-cluster", False)]
)
def test_a_default_subnet_becomes_a_list_of_namespaces(minor, name, is_removed):
    vpc = made("Vpc", name, defaultSubnet="net", namespaces=["team"])
    changes = plan(release(minor), vpc, NET, TEAM, made("Namespace", "other"))
    assert changes.patch(vpc).get("spec") == ({"defaultSubnet": None} if is_removed else None)
    assert changes.patch(NET).get("spec") == ({"namespaces": ["team"]} if is_removed else None)


def test_selectors_become_the_lists_of_what_they_select():
    subnet = made("Subnet", "net", namespaces=["a"], namespaceSelectors=[{"matchLabels": {"a": "b"}}])
    network = made("ProviderNetwork", defaultInterface="eth1", nodeSelector={"matchLabels": {"nic": "yes"}})
    changes = plan(release(12), subnet, network, TEAM, made("Node", "n1", labels={"nic": "yes"}), made("Node", "n2"))
    assert changes.patch(subnet)["spec"] == {"namespaces": ["a", "team"]}
    assert changes.patch(network)["spec"] == {"excludeNodes": ["n2"]}


GENERATED = {"annotations": {"ovnbridge.io/owner": "team/main"}, "labels": {"ovnbridge.io/owner-uid": "1"}}
ISOLATES = {"ovnbridge.io/default-isolation": "true"}


@pytest.mark.parametrize(
    ("marks", "of_default", "is_closed"),
    [
        (GENERATED, {}, True),
        ({"annotations": {"ovnbridge.io/isolation": "true"}}, {}, True),
        ({"annotations": {"ovnbridge.io/close-cluster": "true"}}, {}, True),
        ({}, ISOLATES, True),
        ({"annotations": {"ovnbridge.io/isolation": "false"}}, ISOLATES, False),
        ({}, {}, False),
    ],
)
def test_a_vpc_with_a_boundary_drops_all_that_is_not_between_its_subnets(marks, of_default, is_closed):
    own = {"priority": 5, "match": "ip4", "action": "allow"}
    vpc, default = made("Vpc", **marks, policyRoutes=[own]), made("Vpc", "ovn-cluster", of_default)
    subnets = [NET, made("Subnet", "b", vpc="x", cidrBlock="10.2.0.0/24")]
    changes = plan(release(17), vpc, default, *subnets, made("Subnet", "c", vpc="ovn-cluster", cidrBlock="10.3.0.0/24"))
    routes = changes.patch(vpc).get("spec", {}).get("policyRoutes", [own])
    inside = "{10.1.0.0/24, 10.2.0.0/24}"
    border = [f"ip4.src != {inside} || ip4.dst != {inside}", "ip6.src != {fd00::/64} || ip6.dst != {fd00::/64}"]
    assert routes == [own, *({"priority": 32767, "match": match, "action": "drop"} for match in border * is_closed)]
    assert changes.patch(default) == {}
    closed = merged(vpc, changes.patch(vpc))
    assert changes.patch(closed) == {}, "a second run changes nothing"


def test_generated_objects_are_named_as_their_tenants_object_and_a_pod_cannot_pose_as_one():
    holder = {
        "annotations": {"ovnbridge.io/holder": "PublicAddress team/web"},
        "labels": {"ovnbridge.io/holder-uid": "2"},
    }
    objects = [made("Vpc", "tn-a", **GENERATED), made("Subnet", "tn-b", **GENERATED), made("OvnEip", "pa-c", **holder)]
    named = [(loss.kind, loss.key) for loss in losses.find(release(17), [*objects, made("Pod", "p", **holder)])]
    assert named == [("TenantNetwork", "team/main"), ("PublicAddress", "team/web")]


def rule(policy, **fields):
    return {"ipVersion": "ipv4", "priority": 1, "remoteType": "address", "policy": policy, **fields}


NARROW = {"localAddress": "10.0.0.9"}


@pytest.mark.parametrize(
    ("minor", "tier", "rules", "left"),
    [
        (
            15,
            0,
            [rule("allow", **NARROW), rule("allow"), rule("drop", **NARROW)],
            [rule("allow"), rule("drop", **NARROW)],
        ),
        (15, 1, [rule("allow"), rule("deny")], [rule("deny")]),
        (15, 0, [rule("", **NARROW), rule("allow", **NARROW)], [rule("", **NARROW)]),
        (15, 0, [rule("pass"), rule("allow")], [rule("drop"), rule("allow")]),
        (16, 1, [rule("pass"), rule("allow", **NARROW)], None),
    ],
)
def test_a_security_group_allows_no_more_than_before(minor, tier, rules, left):
    group = made("SecurityGroup", tier=tier, ingressRules=rules, egressRules=rules)
    wanted = {"ingressRules": left, "egressRules": left} if left else None
    assert plan(release(minor), group).patch(group).get("spec") == wanted


def test_a_field_that_was_edited_under_kube_ovn_is_not_restored():
    group = made("SecurityGroup", ingressRules=[rule("allow", **NARROW)], egressRules=[rule("allow", **NARROW)])
    closed = merged(group, plan(release(15), group).patch(group))
    closed["spec"]["egressRules"] = [rule("drop")]
    objects, notes = leftovers.reopened({"SecurityGroup": [closed]})
    assert objects["SecurityGroup"][0]["spec"] == group["spec"] | {"egressRules": [rule("drop")]}
    assert ["ingressRules" in notes[0], "keeps its egressRules" in notes[1]] == [True, True]


def test_a_namespace_that_waits_for_its_network_gets_no_pods():
    required = {"ovnbridge.io/tenant-network": "required"}
    served = made("Namespace", "team", {"ovn.kubernetes.io/logical_switch": "net"}, required)
    waiting = made("Namespace", "waiting", {"ovn.kubernetes.io/logical_switch": "ovn-default"}, required)
    objects = [made("Subnet", "net", **GENERATED), made("Subnet", "ovn-default"), made("Namespace", "plain")]
    quotas = plan(release(17), *objects, served, waiting).quotas()
    assert [(one["metadata"]["namespace"], one["spec"]) for one in quotas] == [("waiting", {"hard": {"pods": "0"}})]


@pytest.mark.parametrize(
    ("minor", "kind", "theirs", "ours", "blocks"),
    [
        (17, "AdminNetworkPolicy", "true", "true", False),
        (17, "BaselineAdminNetworkPolicy", "false", "true", True),
        (13, "AdminNetworkPolicy", "true", "true", False),
        (17, "AdminNetworkPolicy", "false", "false", False),
        (14, "ClusterNetworkPolicy", "true", "true", True),
    ],
)
def test_an_admin_policy_that_would_end_needs_its_own_name(minor, kind, theirs, ours, blocks):
    entries = rollback_check.of_losses(plan(release(minor, **{"enable-anp": theirs}), made(kind)), {"enable-anp": ours})
    assert [(name, entry.traffic) for name, entry in entries] == [("admin-policies", "opens")] * blocks
    assert "admin-policies" not in losses.CLOSED


def entries(saved, *objects):
    return [(name, entry.traffic, str(entry)) for name, entry in rollback_check.of_losses(plan(saved, *objects), {})]


def test_each_entry_names_its_objects_their_loss_and_what_accepting_does():
    required = {"ovnbridge.io/tenant-network": "required"}
    had = [made("Vpc", "old"), made("Subnet", "old", mtu=1400), made("Node", "old")]
    objects = [
        *(made(kind) for kind in ("NetworkClass", "NodeMessage", "IP", "TenantNetwork", "PublicAddress", "TenantVPN")),
        *(made("RouterLBRule", name) for name in "ab"),
        made("Vpc", defaultSubnet="net"),
        made("Subnet", nodeNetwork="fast", private=True, mtu=1400),
        made("Namespace", labels=required),
        made("Vip", annotations={"ovnbridge.io/namespaces": "*"}),
        made("Node", labels={"ovn.kubernetes.io/external-gw": "true"}),
    ]
    found = entries(release(13, *had), *objects)
    assert [(name, traffic, text.partition(":")[0]) for name, traffic, text in found] == [
        *(("tenants", "cuts", f"{kind} x") for kind in ("TenantNetwork", "PublicAddress", "TenantVPN")),
        ("kinds", "cuts", "RouterLBRule a, b"),
        ("fields", "cuts", "Vpc x"),
        ("fields", "", "Subnet x"),
        ("untried", "", "Subnet x"),
        ("annotations", "cuts", "Namespace x"),
        ("annotations", "", "Vip x"),
        ("untried", "", "Vip x"),
        ("untried", "", "Node x"),
    ]
    words = [
        *["the network's pods reach only each other"] * 3,
        "lacks this kind. With --accept=kinds, it stays",
        "would apply spec.defaultSubnet to all namespaces. With --accept=fields, its default subnet lists",
        "lacks spec.nodeNetwork. With --accept=fields, it loses that",
        "has not had spec.private in this cluster",
        "ignores ovnbridge.io/tenant-network. With --accept=annotations, no pod starts there",
        "that has no effect",
        "no object of this kind",
        "has not had ovn.kubernetes.io/external-gw",
    ]
    assert [(wanted, text) for wanted, (*_, text) in zip(words, found, strict=True) if wanted not in text] == []
    assert {name for name, *_ in found} == set(losses.CLOSED)


def test_a_default_and_what_kube_ovn_had_before_block_nothing():
    gateway, vpc = made("VpcNatGateway", vpc="a"), made("Vpc", defaultSubnet="net")
    defaulted = made("VpcNatGateway", vpc="a", replicas=1, internalSubnets=[], tolerations=[{"key": ""}])
    had = [gateway | {"spec": {"vpc": "b", "tolerations": [{}]}}, vpc]
    assert found(release(13, *had), defaulted, vpc) == []
    assert found(release(13, *had, **{"cluster-router": "y"}), made("Vpc", "y", defaultSubnet="own")) == []


def test_only_the_acl_that_changes_drops_and_only_the_chosen_subnet_gets_namespaces():
    acls = [{"action": action, "direction": "to-lport", "match": "ip"} for action in ("allow", "pass")]
    subnet, vpc = made("Subnet", "net", acls=acls), made("Vpc", defaultSubnet="other")
    patch = plan(release(13), subnet, vpc, TEAM).patch(subnet)
    assert patch["spec"] == {"acls": [acls[0], acls[1] | {"action": "drop"}]}
    assert list(json.loads(patch["metadata"]["annotations"]["ovnbridge.io/before-rollback"])) == ["acls"]


def test_the_next_migration_removes_what_the_rollback_has_added():
    vpc = made("Vpc", **GENERATED, namespaces=["team"])
    closed = merged(vpc, plan(release(17), vpc, NET).patch(vpc))
    objects, notes = leftovers.reopened({"Vpc": [closed, made("Vpc", "plain")], "Pod": [TEAM]})
    assert (objects["Vpc"][0]["spec"], objects["Vpc"][0]["metadata"]) == (vpc["spec"], closed["metadata"])
    assert notes == ["Vpc x gets back what the rollback has changed: policyRoutes."]


@pytest.mark.parametrize(
    ("group", "metadata", "release_of_kube_ovn", "is_its_own"),
    [
        ("kubeovn.io", {}, "kube-ovn", True),
        ("ovnbridge.io", {}, "kube-ovn", False),
        ("kubeovn.io", {"labels": {"ovnbridge.io/kept-by-rollback": "true"}}, "kube-ovn", False),
        ("kubeovn.io", in_release("ovnbridge"), "kube-ovn", False),
        ("kubeovn.io", in_release("ovnbridge"), "ovnbridge", True),
    ],
)
def test_a_crd_that_a_rollback_has_kept_is_not_kube_ovns(group, metadata, release_of_kube_ovn, is_its_own):
    crd = kube_ovn.custom_kind(group, "Thing")
    crd["metadata"] |= metadata
    agent = workload("DaemonSet", "kube-ovn-cni", metadata=in_release(release_of_kube_ovn))
    assert leftovers.without_kept(Installation([agent, crd], [])).objects == [agent, *[crd] * is_its_own]


async def test_the_quota_lasts_until_the_next_migration():
    """The lab's API server has no quotas."""
    cluster = AsyncMock()
    await leftovers.close(
        cluster, plan(release(17), made("Namespace", labels={"ovnbridge.io/tenant-network": "required"}))
    )
    (quota,) = cluster.put.call_args.args
    assert (quota["apiVersion"], quota["kind"]) == ("v1", "ResourceQuota")
    cluster.items.return_value = [quota]
    await leftovers.remove_quotas(cluster)
    assert cluster.items.call_args.kwargs == {"fieldSelector": f"metadata.name={quota['metadata']['name']}"}
    cluster.delete.assert_awaited_once_with(quota)


def test_only_the_connections_of_a_closed_vpc_are_announced():
    def placed(name, subnet):
        marks = {"labels": {"app": name}, "annotations": {"ovn.kubernetes.io/logical_switch": subnet}}
        return thing("v1", "Pod", name, "a", metadata=marks, spec={})

    services = [thing("v1", "Service", name, "a", spec={"selector": {"app": name}}) for name in ("in", "out")]
    others = [made("Vpc", "open"), made("Subnet", "wide", vpc="open"), placed("in", "net"), placed("out", "wide")]
    told = list(rollback_check.announcements(plan(release(17), made("Vpc", **GENERATED), NET, *others, *services)))
    ends = ["pod a/in to 192.0.2.1:80", "node n to pod a/in (x)", "pod a/out to Service a/in (x)"]
    lost = [f"{line}: open before, no answer now" for line in (*ends, "pod a/out to Service a/out (x)")]
    opened = f"{ends[0]}: no answer before, open now"
    report = report_of([*lost, opened], told)
    assert (len(report.announced), report.lost, report.opened) == (3, lost[3:], [opened])

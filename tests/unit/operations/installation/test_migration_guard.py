"""The admission policy of a migration, evaluated by a CEL interpreter, and the taint of the waiting nodes."""

from __future__ import annotations

import re

import pytest
from cel_expr_python import cel
from cel_expr_python.ext import ext_strings

from ovnbridge.model.resource import NODE
from ovnbridge.operations.installation import guard, parts, taints
from ovnbridge.operations.installation.parts import Installation
from tests.support.installations import OVNBRIDGE, SYSTEM, node, workload

MIRRORED = "mirror.example:5000/network/sdn:v1.14.5"
KUBE_OVN = Installation(
    [workload("DaemonSet", "ovs-ovn", MIRRORED), workload("Deployment", "ovn-central", MIRRORED)], []
)
CONTROL_PLANE = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
WAITING = {"key": "ovnbridge.io/migration", "effect": "NoSchedule"}


def cel_environment():
    """With `find` of Kubernetes' regex library."""
    text = cel.Type.STRING
    find = cel.Overload("find", text, [text, text], True, lambda subject, pattern: re.search(pattern, subject)[0])
    variables = dict.fromkeys(("request", "object", "oldObject"), cel.Type.DYN)
    functions = [cel.FunctionDecl("find", [find])]
    return cel.NewEnv(variables=variables, extensions=[ext_strings.ExtStrings()], functions=functions)


class Admission:
    """Stores a policy and its binding, and judges requests as "Validating Admission Policy" describes."""

    namespace = SYSTEM

    def __init__(self, minor=30):
        self.minor = minor
        self.objects = {}

    async def minor_version(self):
        return self.minor

    async def put(self, manifest):
        assert manifest["apiVersion"] == "admissionregistration.k8s.io/v1"
        self.objects[manifest["kind"], manifest["metadata"]["name"]] = manifest["spec"]

    def denies(self, operation, group, resource, name, spec, namespace=SYSTEM):
        binding = self.objects["ValidatingAdmissionPolicyBinding", "ovnbridge-migration"]
        policy = self.objects["ValidatingAdmissionPolicy", binding["policyName"]]
        assert (binding["validationActions"], policy["failurePolicy"]) == (["Deny"], "Fail")
        request = {"operations": operation, "apiGroups": group, "apiVersions": "v1", "resources": resource}
        rules = [
            rule for rule in policy["matchConstraints"]["resourceRules"] if name in rule.get("resourceNames", [name])
        ]
        if not any(all(value in rule[field] for field, value in request.items()) for rule in rules):
            return False
        data = {"request": {"operation": operation, "namespace": namespace}, "object": None, "oldObject": None}
        data["oldObject" if operation == "DELETE" else "object"] = {"spec": spec}
        verdicts = []
        for validation in policy["validations"]:
            assert validation["reason"] == "Forbidden", "after Invalid, `kubectl apply --force` deletes the object"
            assert "validatingadmissionpolicybinding ovnbridge-migration" in validation["message"]
            verdicts.append(cel_environment().compile(validation["expression"]).eval(data=data).value())
        assert set(verdicts) <= {True, False}
        return not all(verdicts)


async def guarded(own_image=OVNBRIDGE):
    admission = Admission()
    await guard.install(admission, KUBE_OVN, own_image)
    return admission


def running(image):
    return {"template": {"spec": {"containers": [{"image": "sidecar"}, {"image": image}]}}}


@pytest.mark.parametrize("operation", ["CREATE", "UPDATE"])
@pytest.mark.parametrize(("resource", "name"), [("daemonsets", "ovs-ovn"), ("deployments", "ovn-central")])
async def test_no_write_brings_kube_ovns_image_back_to_a_workload_of_the_network(operation, resource, name):
    admission = await guarded()
    for image in (MIRRORED, "elsewhere/sdn:v1.15.0", "docker.io/kubeovn/kube-ovn:v1.17.0", "kube-ovn@sha256:0a"):
        assert admission.denies(operation, "apps", resource, name, running(image)), image
    for image in (OVNBRIDGE, "kube-ovn/ovnbridge:2", "kube-ovn-exporter:1"):
        assert not admission.denies(operation, "apps", resource, name, running(image)), image
    assert not admission.denies(operation, "apps", resource, "own", running(MIRRORED))
    assert not admission.denies(operation, "apps", resource, name, running(MIRRORED), namespace="tenant")
    assert not admission.denies("DELETE", "apps", resource, name, running(MIRRORED))


@pytest.mark.parametrize("own_image", ["mirror.example:5000/network/sdn:ovnbridge", "mirror.example/sdn@sha256:0a"])
async def test_ovnbridge_may_have_the_same_repository_as_kube_ovn(own_image):
    admission = await guarded(own_image)
    assert not admission.denies("UPDATE", "apps", "daemonsets", "ovs-ovn", running(own_image))
    assert admission.denies("UPDATE", "apps", "daemonsets", "ovs-ovn", running(MIRRORED))


async def test_only_the_networks_crds_cannot_be_deleted():
    admission = await guarded()
    kind = ("apiextensions.k8s.io", "customresourcedefinitions", "any")
    assert admission.denies("DELETE", *kind, {"group": "kubeovn.io"}, namespace="")
    assert not admission.denies("DELETE", *kind, {"group": "example.com"}, namespace="")
    assert not admission.denies("UPDATE", *kind, {"group": "kubeovn.io"}, namespace="")


async def test_kubernetes_1_29_gets_no_policy():
    admission = Admission(minor=29)
    await guard.install(admission, KUBE_OVN, OVNBRIDGE)
    assert admission.objects == {}


async def test_lifting_deletes_the_policy_and_its_binding_and_can_be_repeated(cluster):
    await guard.install(cluster, KUBE_OVN, OVNBRIDGE)
    kinds = (parts.POLICY, parts.POLICY_BINDING)
    assert [await cluster.names(kind) for kind in kinds] == [["ovnbridge-migration"]] * 2
    for _ in range(2):
        await guard.lift(cluster)
    assert [await cluster.names(kind) for kind in kinds] == [[], []]


async def taints_by_node(cluster):
    return {found["metadata"]["name"]: found["spec"].get("taints") or [] for found in await cluster.items(NODE)}


async def test_a_migration_adds_and_removes_only_its_own_taint(cluster):
    await cluster.store(node("master", CONTROL_PLANE), node("worker"), node("done", CONTROL_PLANE))
    for _ in range(2):
        await taints.add(cluster, ["master", "deleted", "worker"])
    assert await taints_by_node(cluster) == {
        "master": [CONTROL_PLANE, WAITING],
        "worker": [WAITING],
        "done": [CONTROL_PLANE],
    }
    await taints.remove(cluster, "worker")
    assert (await taints_by_node(cluster))["master"] == [CONTROL_PLANE, WAITING]
    await taints.remove_all(cluster)
    assert await taints_by_node(cluster) == {"master": [CONTROL_PLANE], "worker": [], "done": [CONTROL_PLANE]}


async def test_a_taint_that_another_writer_adds_meanwhile_stays(cluster):
    await cluster.store(node("master"))
    patch = cluster.patch

    async def after_another_writer(manifest, changes):
        cluster.patch = patch
        await patch(manifest, {"spec": {"taints": [CONTROL_PLANE]}})
        await patch(manifest, changes)

    cluster.patch = after_another_writer
    await taints.add(cluster, ["master"])
    assert await taints_by_node(cluster) == {"master": [CONTROL_PLANE, WAITING]}

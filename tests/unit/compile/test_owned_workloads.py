"""The controller updates its Deployments and StatefulSets in place, and adopts those of earlier versions."""

from __future__ import annotations

import copy

import pytest

from ovnbridge.compile.deployment import LABEL, OWNED, workload
from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.kube.plan import plan_writes
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Deployment, StatefulSet
from tests.support.cluster import NOW, Cluster, merged, subnet
from tests.support.scenarios.nodes import ready
from tests.support.scenarios.services import service

HASH = "ovn.kubernetes.io/generate-hash"
MADE = ("Deployment", "app/lb-svc-web")
KINDS = pytest.mark.parametrize("kind", [Deployment, StatefulSet])


def spec(image="a", annotations=None, selector="x", **pod):
    labels = {"app": selector}
    meta = {"labels": labels, "annotations": annotations or {}}
    template = {"metadata": meta, "spec": {"containers": [{"name": "c", "image": image}], **pod}}
    return {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}


def writes(kind, wanted, stored=None):
    actual, world = convert(stored, kind) if stored else None, World()
    world.put(kind.__name__, "ns/w", actual)
    return plan_writes(list(workload(Reader(Engine(world, ())), kind, "ns/w", wanted)), actual, now=NOW)


@KINDS
@pytest.mark.parametrize("after", [spec("b", {"old": "1"}), spec(annotations={"new": "2"})])
def test_one_patch_gives_the_same_object_as_a_creation(kind, after):
    stored = writes(kind, spec(annotations={"old": "1"}))[0].body
    (patch,) = writes(kind, after, stored)
    assert patch.verb == "patch"
    stored = merged(stored, patch.body)
    assert stored == writes(kind, after)[0].body
    assert writes(kind, after, stored) == ()


@KINDS
@pytest.mark.parametrize("before", [spec(selector="y"), spec(nodeSelector={"zone": "a"})])
def test_a_change_that_a_patch_cannot_make_recreates_the_workload(kind, before):
    assert [write.verb for write in writes(kind, spec(), writes(kind, before)[0].body)] == ["delete"]


@KINDS
def test_a_rollout_restart_is_not_undone(kind):
    restart = {"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": NOW}}}}}
    assert writes(kind, spec(), merged(writes(kind, spec())[0].body, restart)) == ()


def forwarding() -> Cluster:
    outside = subnet("outside", provider="macvlan.kube-system", cidrBlock="192.0.2.0/24")
    web = service(notes={"ovn.kubernetes.io/attachmentprovider": "macvlan.kube-system"}, type="LoadBalancer")
    return ready(outside, web, options=Options(enable_lb_svc=True, image="example/ovnbridge:1"))


def test_the_service_owns_its_deployment():
    cluster = forwarding()
    meta, uid = cluster.get(*MADE)["metadata"], cluster.get("Service", "app/web")["metadata"]["uid"]
    assert meta["labels"] == {OWNED: "true"}
    assert meta["ownerReferences"] == [{"apiVersion": "v1", "kind": "Service", "name": "web", "uid": uid}]


@pytest.mark.parametrize("image", ["example/ovnbridge:1", "example/ovnbridge:2"])
def test_a_deployment_of_an_earlier_version_is_adopted(image):
    cluster = forwarding()
    old = cluster.api.objects[MADE]
    del old["metadata"]["ownerReferences"]
    digest = old["spec"]["template"]["metadata"]["annotations"].pop(HASH)
    old["metadata"] |= {"labels": {LABEL: "true"}, "annotations": {HASH: digest}}
    old = copy.deepcopy(old)
    cluster.options = Options(enable_lb_svc=True, image=image)
    cluster.start()
    cluster.run()
    new = cluster.get(*MADE)
    assert (new["metadata"]["uid"], new["metadata"]["labels"][OWNED]) == (old["metadata"]["uid"], "true")
    assert new["spec"]["template"]["spec"]["containers"][0]["image"] == image
    assert (new["spec"] == old["spec"]) == image.endswith(":1"), "the pods restart only for a new template"
    cluster.delete("Service", "app/web").run()
    assert MADE not in cluster.api.objects


@pytest.mark.parametrize("name", ["lb-svc-other", "vpc-dns-other"])
def test_a_users_deployment_with_a_similar_name_is_kept(name):
    cluster = forwarding().apply({"kind": "Deployment", "metadata": {"name": name, "namespace": "app"}, "spec": spec()})
    cluster.run()
    assert ("Deployment", f"app/{name}") in cluster.api.objects

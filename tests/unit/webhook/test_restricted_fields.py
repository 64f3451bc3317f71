"""Each field that the chart's `node-restriction.yaml` protects, and the reply's form in `admission.k8s.io/v1`."""

from __future__ import annotations

import copy
import json
from types import SimpleNamespace

import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.validation import MalformedReview
from ovnbridge.webhook import restriction

AGENT = "system:serviceaccount:ovn:kube-ovn-cni"
MEMBER = "system:serviceaccount:ovn:ovn-central"
LEASE = {"metadata": {"labels": {}}, "spec": {"nodeName": "n1"}}


def server_with(pod):
    async def get(resource, namespace, name):
        assert (resource.plural, namespace, name) == ("pods", "ovn", "agent")
        if isinstance(pod, ApiError):
            raise pod
        return pod

    return SimpleNamespace(get=get)


ON_N1 = server_with({"metadata": {"uid": "1"}, "spec": {"nodeName": "n1"}})


async def reply(user, resource, new, old=None, server=ON_N1):
    extra = {"authentication.kubernetes.io/pod-name": ["agent"], "authentication.kubernetes.io/pod-uid": ["1"]}
    request = {"uid": "u", "userInfo": {"username": user, "extra": extra}, "resource": {"resource": resource}}
    body = json.dumps({"request": request | {"object": new, "oldObject": old}}).encode()
    return json.loads(await restriction.answer(server, "ovn", body))


async def is_allowed(*arguments, **options):
    return (await reply(*arguments, **options))["response"]["allowed"]


def changed(original, path, value="changed"):
    place = result = copy.deepcopy(original)
    for key in path[:-1]:
        place = place.setdefault(key, {})
    place[path[-1]] = value
    return result


@pytest.mark.parametrize(
    "path",
    [
        *(("spec", field) for field in ("podName", "namespace", "subnet", "podType")),
        *(("spec", field) for field in ("ipAddress", "v4IpAddress", "v6IpAddress", "macAddress")),
        ("metadata", "finalizers"),
        ("metadata", "ownerReferences"),
        ("metadata", "labels", "ovn.kubernetes.io/ip_reserved"),
    ],
    ids=lambda path: path[-1],
)
async def test_an_agent_neither_sets_nor_removes_a_field_of_an_allocation(path):
    with_field = changed(LEASE, path)
    assert not await is_allowed(AGENT, "ips", with_field, LEASE)
    assert not await is_allowed(AGENT, "ips", LEASE, with_field)
    assert await is_allowed(AGENT, "ips", changed(with_field, ("metadata", "labels", "node")), with_field)


@pytest.mark.parametrize("app", ["ovn-central", "ovn-ic-server"])
async def test_a_member_changes_no_annotation_and_no_other_label(app):
    pod = {"metadata": {"labels": {"app": app, "ovn-nb-leader": "true"}}, "spec": {}}
    assert await is_allowed(MEMBER, "pods", changed(pod, ("metadata", "labels", "ovn-nb-leader"), "false"), pod)
    assert not await is_allowed(MEMBER, "pods", changed(pod, ("metadata", "labels", "leader-of")), pod)
    assert not await is_allowed(MEMBER, "pods", changed(pod, ("metadata", "annotations", "any")), pod)
    assert not await is_allowed(MEMBER, "pods", changed(pod, ("metadata", "labels"), {"app": app}), pod)
    assert not await is_allowed(MEMBER, "pods", {"spec": {}}, pod)
    assert not await is_allowed(MEMBER, "pods", pod, {})


@pytest.mark.parametrize("user", [AGENT, MEMBER, "tenant"])
async def test_a_grant_on_a_namespace_is_refused_to_whoever_is_sent_here(user):
    status = (await reply(user, "namespaces", {}))["response"]["status"]
    assert "ask an administrator" in status.pop("message")
    assert status == {"status": "Failure", "reason": "Forbidden", "code": 403}


async def test_a_reply_is_an_admission_review_with_the_requests_uid():
    assert await reply(AGENT, "ips", LEASE, LEASE) == {
        "apiVersion": "admission.k8s.io/v1",
        "kind": "AdmissionReview",
        "response": {"uid": "u", "allowed": True},
    }


async def test_a_pod_without_a_node_writes_nothing():
    pending = server_with({"metadata": {"uid": "1"}, "spec": {}})
    assert not await is_allowed(AGENT, "events", {}, server=pending)


async def test_a_failure_of_the_api_server_is_no_verdict():
    with pytest.raises(ApiError):
        await reply(AGENT, "ips", LEASE, LEASE, server=server_with(ApiError(500, "InternalError", "etcd")))


@pytest.mark.parametrize(
    "body",
    [b'{"request": {"uid": "\xff"}}', b'{"request": {"object": {"a": ' + b"[" * 100_000],
    ids=["no UTF-8", "deep"],
)
async def test_an_unreadable_review_is_malformed(body):
    with pytest.raises(MalformedReview):
        await restriction.answer(ON_N1, "ovn", body)

"""The webhook's limits for agents and database members. `tests/install/test_rbac.py` has them on a real API server."""

from __future__ import annotations

import json

import pytest

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import POD
from ovnbridge.validation import MalformedReview
from ovnbridge.webhook import restriction

SPACE = "kube-system"
LEASE = {"spec": {"nodeName": "n2", "ipAddress": "10.16.0.5"}}
MEMBER = {"metadata": {"labels": {"app": "ovn-central"}}, "spec": {"containers": [{"image": "ovn"}]}}


@pytest.fixture
async def refusal(server):
    """Review a write with the token of a pod on n1, and return the message of its refusal."""
    connection = await Connection.open(kubeconfig=server.kubeconfig())
    spec = {"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]}
    pod = (await connection.create(POD, SPACE, {"metadata": {"name": "own"}, "spec": spec}))["metadata"]

    async def review(resource, new, old=None, *, name="", account=f"{SPACE}:kube-ovn-cni", token=None):
        bound = pod | (token or {})
        extra = {f"authentication.kubernetes.io/pod-{part}": [bound[part]] for part in ("name", "uid")}
        user = {"username": f"system:serviceaccount:{account}", "extra": extra}
        request = {"uid": "u", "userInfo": user, "resource": {"resource": resource}, "name": name}
        body = json.dumps({"request": request | {"object": new, "oldObject": old}}).encode()
        response = json.loads(await restriction.answer(connection, SPACE, body))["response"]
        return "" if response["allowed"] else response["status"]["message"]

    yield review
    await connection.close()


async def test_an_agent_writes_for_its_own_node_only(refusal):
    assert await refusal("nodes", {}, name="n1") == ""
    assert "its own Node only" in await refusal("nodes", {}, name="n2")
    assert await refusal("events", {"source": {"host": "n1"}}) == ""
    assert "source.host" in await refusal("events", {"source": {"host": "n2"}})
    moved = LEASE["spec"] | {"nodeName": "n1"}
    assert await refusal("ips", {"spec": moved}, LEASE) == ""
    for change in ({"nodeName": "n3"}, {"ipAddress": "10.16.0.6"}):
        assert "only record its own node" in await refusal("ips", {"spec": moved | change}, LEASE)
    assert "only record its own node" in await refusal("ips", {"spec": {"nodeName": "n1"}})


async def test_only_the_token_of_the_present_pod_counts(refusal):
    assert "not bound to a pod" in await refusal("nodes", {}, name="n1", token={"name": ""})
    assert "does not exist" in await refusal("nodes", {}, name="n1", token={"name": "gone"})
    assert "was replaced" in await refusal("nodes", {}, name="n1", token={"uid": "of-a-former-pod"})
    assert "is no agent" in await refusal("nodes", {}, name="n1", account="other:kube-ovn-cni")


async def test_a_member_sets_only_the_leader_labels_of_members(refusal):
    def labelled(**labels):
        return MEMBER | {"metadata": {"labels": labels}}

    account = f"{SPACE}:ovn-central"
    leads = {"ovn-nb-leader": "true"}
    assert await refusal("pods", labelled(app="ovn-central", **leads), MEMBER, account=account) == ""
    for new, old in (
        (labelled(app="dns", **leads), labelled(app="dns")),
        (labelled(app="dns"), MEMBER),
        (labelled(), MEMBER),
        (MEMBER | {"spec": {"containers": [{"image": "other"}]}}, MEMBER),
    ):
        assert "may only set the leader labels" in await refusal("pods", new, old, account=account)


async def test_a_review_without_a_user_is_malformed():
    with pytest.raises(MalformedReview, match="userInfo"):
        await restriction.answer(None, SPACE, b'{"request": {"uid": "u"}}')

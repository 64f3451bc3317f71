"""Limits the writes of node agents and database members, where the API server has no ValidatingAdmissionPolicy.

These are the rules of the chart's two policies (`node-restriction.yaml`), and `tests/install/test_rbac.py` requires the
same answers from both. The chart sends only the requests of those two accounts here, and only on Kubernetes 1.29.

That version does not tell the node of a token. It does tell the pod, and no one can change a pod's node. The pod is
read from the API server, because a new agent may write before the cache has it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from ovnbridge.kube.connection import Connection
from ovnbridge.kube.tokens import Unbound, node_of_token
from ovnbridge.validation.review import MalformedReview

_ALLOCATION: Final = (
    *(("spec", field) for field in ("podName", "namespace", "subnet", "podType")),
    *(("spec", field) for field in ("ipAddress", "v4IpAddress", "v6IpAddress", "macAddress")),
    ("metadata", "finalizers"),
    ("metadata", "ownerReferences"),
    ("metadata", "labels", "ovn.kubernetes.io/ip_reserved"),
)
"""The fields of an IP object that an agent must not change."""
_ONLY_ADMINISTRATORS: Final = (
    "labels and annotations of ovnbridge.io on a Namespace are grants: ask an administrator who may update Subnets"
)
"""The chart's matchConditions send a Namespace here only if another user changes one (`grant-restriction.yaml`)."""
_MEMBER_APPS: Final = ("ovn-central", "ovn-ic-server")


class _User(msgspec.Struct, frozen=True):
    username: str
    extra: dict[str, tuple[str, ...]] = {}


class _Resource(msgspec.Struct, frozen=True):
    resource: str


class _Write(msgspec.Struct, frozen=True, rename="camel"):
    uid: str
    user_info: _User
    resource: _Resource
    object: dict[str, Any]
    old_object: dict[str, Any] | None = None
    name: str = ""

    def keeps(self, *path: str) -> bool:
        return bool(_at(self.object, *path) == _at(self.old_object, *path))


class _Review(msgspec.Struct, frozen=True):
    request: _Write


async def answer(connection: Connection, namespace: str, body: bytes) -> bytes:
    """Return the response to one AdmissionReview. Raises MalformedReview and ApiError."""
    try:
        write = msgspec.json.decode(body, type=_Review).request
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedReview(f"not a review of a write: {error}") from None
    refusal = await _refusal(connection, namespace, write)
    response: dict[str, Any] = {"uid": write.uid, "allowed": not refusal}
    if refusal:
        response["status"] = {"status": "Failure", "reason": "Forbidden", "code": 403, "message": refusal}
    return msgspec.json.encode({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})


async def _refusal(connection: Connection, namespace: str, write: _Write) -> str:
    user = write.user_info
    if write.resource.resource == "namespaces":
        return _ONLY_ADMINISTRATORS
    if user.username == f"system:serviceaccount:{namespace}:ovn-central":
        if _only_labels_a_leader(write):
            return ""
        return "a member of OVN's databases may only set the leader labels of the members' pods"
    if user.username != f"system:serviceaccount:{namespace}:kube-ovn-cni":
        return f"{user.username} is no agent or database member in {namespace}: correct the webhook's matchConditions"
    try:
        node = await node_of_token(connection, namespace, user.extra)
    except Unbound as reason:
        return str(reason)
    return _refusal_of_agent(write, node)


def _refusal_of_agent(write: _Write, node: str) -> str:
    resource = write.resource.resource
    if resource == "nodes" and write.name != node:
        return f"the agent of node {node} may write to its own Node only"
    if resource == "events" and _at(write.object, "source", "host") != node:
        return f"events of the agent of node {node} must have that node in source.host"
    if resource == "ips" and not _only_records_node(write, node):
        return f"the agent of node {node} may only record its own node in an IP object"
    return ""


def _only_records_node(write: _Write, node: str) -> bool:
    if write.old_object is None or _at(write.object, "spec", "nodeName") != node:
        return False
    return all(write.keeps(*path) for path in _ALLOCATION)


def _only_labels_a_leader(write: _Write) -> bool:
    before = _at(write.old_object, "metadata", "labels") or {}
    after = _at(write.object, "metadata", "labels") or {}
    return (
        before.get("app") in _MEMBER_APPS
        and write.keeps("spec")
        and write.keeps("metadata", "annotations")
        and all(key.endswith("-leader") or before.get(key) == value for key, value in after.items())
        and all(key in after for key in before)
    )


def _at(value: Any, *path: str) -> Any:
    for key in path:
        value = value.get(key) if isinstance(value, Mapping) else None
    return value

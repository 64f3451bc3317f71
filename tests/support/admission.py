"""Helpers for testing the webhook's validator: its known objects, admission reviews, and assertions on responses."""

from __future__ import annotations

import json
from typing import Any

from ovnbridge.compile.options import Options
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.codec import convert
from ovnbridge.validation import Validator, answer
from tests.support.cluster import Json, key_of, namespace, node, subnet, vpc

GROUPS = {"Pod": "", "Namespace": "", "Deployment": "apps", "StatefulSet": "apps", "DaemonSet": "apps"}
GROUPS |= {"Job": "batch", "CronJob": "batch", "AdminNetworkPolicy": "policy.networking.k8s.io"}
GROUPS |= {"Service": "", "EndpointSlice": "discovery.k8s.io"}
GROUPS |= dict.fromkeys(("NetworkClass", "PublicAddress", "TenantNetwork", "TenantVPN"), "ovnbridge.io")
TYPES = {kind.resource.kind: kind.type for kind in FEATURES.kinds}


def validator_of(*objects: Json) -> Validator:
    """Return a validator that knows the default VPC, ovn-default, join, and these objects."""
    found = Validator(Options())
    basics = (
        vpc("ovn-cluster"),
        subnet("ovn-default", cidrBlock="10.16.0.0/16", gateway="10.16.0.1", vpc="ovn-cluster", default=True),
        subnet("join", cidrBlock="100.64.0.0/16", gateway="100.64.0.1", vpc="ovn-cluster"),
        namespace("app"),
        node("n-1", "192.168.0.11"),
    )
    for obj in (*basics, *objects):
        kind, key = key_of(obj)
        found.world.put(kind, key, convert(obj, TYPES[kind]))
    return found


def review(at: Validator, operation: str, obj: Json | None = None, old: Json | None = None) -> dict[str, Any]:
    """The response to one AdmissionReview."""
    subject = obj or old or {}
    meta = subject["metadata"]
    request = {
        "uid": "u-1",
        "kind": {"group": GROUPS.get(subject["kind"], "kubeovn.io"), "version": "v1", "kind": subject["kind"]},
        "name": meta.get("name", ""),
        "namespace": meta.get("namespace", ""),
        "operation": operation,
        "object": obj,
        "oldObject": old,
    }
    body = json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request})
    found = json.loads(answer(at, body.encode()))
    assert found["apiVersion"] == "admission.k8s.io/v1"
    assert found["response"]["uid"] == "u-1"
    response: dict[str, Any] = found["response"]
    return response


def rejected(response: dict[str, Any], field: str, *words: str) -> None:
    """Assert that the write is rejected because of this field or a part of it, with these words in the message."""
    assert not response["allowed"]
    status = response["status"]
    assert any(cause["field"].startswith(field) for cause in status["details"]["causes"]), status
    for word in words:
        assert word in status["message"], status
    assert status["code"] in {403, 409, 422}


def warned(response: dict[str, Any], *words: str) -> None:
    """Assert that the write is admitted with a warning that contains these words."""
    assert response["allowed"], response
    for word in words:
        assert word in " ".join(response["warnings"]), response


def accepted(response: dict[str, Any]) -> None:
    assert response["allowed"], response

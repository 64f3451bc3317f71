"""Requests that store no object of their own: reviews, pod bindings and ServiceAccount tokens.

Access reviews allow everything.
"""

from __future__ import annotations

from collections.abc import Callable

from . import errors
from .errors import Object
from .resources import Resource
from .store import Entry
from .timestamps import now

USER: Object = {"username": "lab", "groups": ["system:masters", "system:authenticated"]}


def _allowed(review: Object) -> Object:
    return {"allowed": True, "reason": "the embedded API server allows every access review"}


def _authenticated(review: Object) -> Object:
    token = str((review.get("spec") or {}).get("token", ""))
    if token.startswith("lab:"):
        _, namespace, name = token.split(":", 2)
        name, _, audience = name.partition(":")
        user = {"username": f"system:serviceaccount:{namespace}:{name}"}
        if wanted := review["spec"].get("audiences"):
            return {"authenticated": True, "user": user, "audiences": [audience]} if audience in wanted else {}
        return {"authenticated": True, "user": user}
    return {"authenticated": bool(token), "user": USER}


REVIEWS: dict[str, Callable[[Object], Object]] = {
    "selfsubjectaccessreviews": _allowed,
    "subjectaccessreviews": _allowed,
    "selfsubjectreviews": lambda review: {"userInfo": USER},
    "tokenreviews": _authenticated,
}


def bind(resource: Resource, entry: Entry, node: str) -> None:
    """Bind a pod to a node. This is the only way to set `spec.nodeName` of an existing pod."""
    obj = entry.decode()
    if obj["spec"].get("nodeName"):
        why = f'pod {entry.key[1]} is already assigned to node "{obj["spec"]["nodeName"]}"'
        raise errors.conflict("", "pods/binding", entry.key[1], why)
    obj["spec"]["nodeName"] = node
    conditions = [c for c in obj["status"].get("conditions") or () if c.get("type") != "PodScheduled"]
    conditions.append({"type": "PodScheduled", "status": "True", "lastProbeTime": None, "lastTransitionTime": now()})
    obj["status"]["conditions"] = conditions
    resource.collection.write(entry.key, obj)


def token(request: Object, namespace: str, name: str) -> Object:
    seconds = (request.get("spec") or {}).get("expirationSeconds") or 3600
    audiences = (request.get("spec") or {}).get("audiences") or ()
    status = {"token": ":".join(("lab", namespace, name, *audiences[:1])), "expirationTimestamp": now(seconds)}
    spec = {**(request.get("spec") or {}), "expirationSeconds": seconds}
    head = {"kind": "TokenRequest", "apiVersion": "authentication.k8s.io/v1"}
    return {**head, "metadata": {"name": name, "namespace": namespace}, "spec": spec, "status": status}

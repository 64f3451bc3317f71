"""Decodes an AdmissionReview (admission.k8s.io/v1), validates its request, and encodes the response."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from ovnbridge.engine.admission import CONFLICT, CREATE, DELETE, FORBIDDEN, INVALID, UPDATE, Caution, Denial, Request
from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.items import presentable
from ovnbridge.features import FEATURES
from ovnbridge.former import former_parameters
from ovnbridge.model.crd.codec import convert
from ovnbridge.validation.validator import Validator
from ovnbridge.validation.workload import TEMPLATES

_TYPES: Final = {kind.resource.kind: kind.type for kind in FEATURES.kinds}
_GROUPS: Final = {
    **{kind.resource.kind: kind.resource.group for kind in FEATURES.kinds},
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet"), "apps"),
    **dict.fromkeys(("Job", "CronJob"), "batch"),
}
_REASONS: Final = {CONFLICT: "Conflict", INVALID: "Invalid", FORBIDDEN: "Forbidden"}
_MAX_LENGTH: Final = 4096


class MalformedReview(Exception):
    """The body is not an AdmissionReview of version v1."""


@former_parameters(judge="validator")
def answer(validator: Validator, body: bytes) -> bytes:
    """Return the response to one AdmissionReview. Raise MalformedReview if the body is not one."""
    try:
        document = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedReview(f"not JSON: {error}") from None
    submitted = document.get("request") if isinstance(document, dict) else None
    if not isinstance(submitted, dict) or not isinstance(submitted.get("uid"), str):
        raise MalformedReview("no request with a uid")
    if document.get("apiVersion") != "admission.k8s.io/v1":
        raise MalformedReview(f"apiVersion {document.get('apiVersion')!r} is not admission.k8s.io/v1")
    findings = _problems(validator, submitted)
    problems = tuple(finding for finding in findings if not isinstance(finding, Caution))
    response: dict[str, Any] = {"uid": submitted["uid"], "allowed": not problems}
    if problems:
        response["status"] = _status(submitted, problems)
    elif findings:
        response["warnings"] = [presentable(str(finding)) for finding in findings]
    return msgspec.json.encode({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})


def rejects_deletion(body: bytes, reply: bytes) -> bool:
    """Return whether a reply rejects a deletion. The object's users may have been deleted just before it."""
    if msgspec.json.decode(reply)["response"]["allowed"]:
        return False
    return bool(msgspec.json.decode(body)["request"].get("operation") == DELETE)


def may_be_stale(body: bytes, reply: bytes) -> bool:
    """Return whether a rejection may be due to a write that the cache lacks.

    That is a deleted user, a Vip's new subnet, or the new label or class of a tenant's namespace.
    """
    if rejects_deletion(body, reply):
        return True
    rejected = msgspec.json.decode(reply)["response"].get("status", {}).get("details", {})
    return rejected.get("kind") in ("Vip", "TenantNetwork", "PublicAddress", "TenantVPN")


def _problems(validator: Validator, submitted: dict[str, Any]) -> tuple[Denial, ...]:
    kind = _kind(submitted)
    operation = submitted.get("operation")
    if kind is None or operation not in (CREATE, UPDATE, DELETE) or submitted.get("subResource"):
        return ()
    new = submitted.get("object")
    old = submitted.get("oldObject")
    try:
        return validator.findings(
            Request(
                kind=kind,
                operation=operation,
                key=_key(submitted, old if operation == DELETE else new),
                value=_decoded(kind, new) if operation != DELETE else None,
                old=_readable(kind, old),
            )
        )
    except msgspec.ValidationError as error:
        return (Denial("", f"{kind} cannot be decoded: {error}"),)
    except Exception as error:  # noqa: BLE001 - logged
        log_contained(kind, _key(submitted, new or old), "admission", error)
        return (Denial("", f"{kind} cannot be read, because of an internal {type(error).__name__}: report a bug"),)


def _kind(submitted: dict[str, Any]) -> str | None:
    group_and_kind = submitted.get("kind")
    if not isinstance(group_and_kind, dict):
        return None
    kind = group_and_kind.get("kind")
    if isinstance(kind, str) and _GROUPS.get(kind) == group_and_kind.get("group"):
        return kind
    return None


def _key(submitted: dict[str, Any], document: Any) -> str:
    meta = document.get("metadata") if isinstance(document, dict) else None
    meta = meta if isinstance(meta, dict) else {}
    name = submitted.get("name") or meta.get("name") or meta.get("generateName") or ""
    namespace = submitted.get("namespace") or meta.get("namespace") or ""
    # Only a namespaced object has a namespace in its key.
    return f"{namespace}/{name}" if namespace else str(name)


def _decoded(kind: str, document: Any) -> Any:
    if kind in TEMPLATES:
        return document
    return convert(document, _TYPES[kind])


def _readable(kind: str, document: Any) -> Any | None:
    """Return the decoded old object, or None if there is none or it cannot be decoded."""
    try:
        return _decoded(kind, document) if document is not None else None
    except msgspec.ValidationError:
        return None


def _status(submitted: dict[str, Any], problems: tuple[Denial, ...]) -> dict[str, Any]:
    """Return a Status in the format of the API server's own validation, with one cause per error."""
    code = problems[0].code
    message = "; ".join(map(str, problems))[:_MAX_LENGTH]
    causes = [{"field": problem.field, "message": problem.message[:_MAX_LENGTH]} for problem in problems[:50]]
    kind = _kind(submitted)
    return {
        "status": "Failure",
        "message": message,
        "reason": _REASONS[code],
        "code": code,
        "details": {"name": _key(submitted, submitted.get("object")), "kind": kind, "causes": causes},
    }

"""Normalizes what Kube-OVN writes on an object: removes identity, timestamps and Go's zero values."""

from __future__ import annotations

from typing import Any

from tests.oracle.world import Json, labels, notes, spec, status

OTHERS = ("nodes", "namespaces", "pods")
"""Kinds whose spec and status are not Kube-OVN's."""


def comparable_object(plural: str, obj: Json) -> Json:
    """Annotations, labels, finalizers; of Kube-OVN's own kinds also spec and status."""
    found: Json = {"annotations": {k: v for k, v in notes(obj).items() if ".kubernetes.io/" in k}}
    found |= {"labels": labels(obj), "finalizers": obj["metadata"].get("finalizers") or []}
    if plural not in OTHERS:
        values = dict(status(obj))
        # Kube-OVN has no conditions Supported and ExternalGateway: docs/reference/unsupported.md
        conditions = [c for c in values.get("conditions") or () if c["type"] not in ("Supported", "ExternalGateway")]
        conditions = [] if plural == "ovn-eips" else conditions  # nor one on an OvnEip
        fields = ("type", "status", "reason", "message")
        values["conditions"] = sorted([c.get(f, "") for f in fields] for c in conditions)
        for uuid in ("dhcpV4OptionsUUID", "dhcpV6OptionsUUID"):
            values[uuid] = bool(values.get(uuid))
        for appended in ("vlans", "subnets"):  # in the order of events
            if appended in values:
                values[appended] = sorted(values[appended] or ())
        found |= {"spec": without_zeros(spec(obj)), "status": without_zeros(values)}
    return found


def without_zeros(value: Any) -> Any:
    """Remove zero values."""
    if isinstance(value, dict):
        kept = {k: without_zeros(v) for k, v in value.items()}
        return {k: v for k, v in kept.items() if v not in (None, "", [], {}, 0, False)}
    return [without_zeros(v) for v in value] if isinstance(value, list) else value

"""Custom resources as an API server takes them."""

from __future__ import annotations

from typing import Any

import msgspec

from ovnbridge.model.crd.base import Object
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.kinds import KINDS


def to_object(value: Object) -> dict[str, Any]:
    """The Kubernetes object: apiVersion, kind, metadata without empties, and the parts, all without nulls."""
    resource = KINDS[type(value).__name__].resource
    parts = convert(msgspec.json.decode(msgspec.json.encode(value)), dict)
    metadata = {name: field for name, field in parts.pop("metadata").items() if field not in ("", 0)}
    return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata, **parts}

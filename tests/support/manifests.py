"""Objects for a lab, and `kubectl apply` of them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from ovnbridge_lab import Lab


async def apply(lab: Lab, *objects: dict[str, Any]) -> None:
    await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def pod(
    name: str,
    node: str,
    notes: Mapping[str, str] | None = None,
    *,
    namespace: str = "default",
    subnet: str = "",
    labels: Mapping[str, str] | None = None,
    container: Mapping[str, Any] | None = None,
    **spec: Any,
) -> dict[str, Any]:
    """A pod that does nothing, unless `container` has a command. `notes` are its annotations."""
    annotations = {**(notes or {}), **(ovn(logical_switch=subnet) if subnet else {})}
    meta = {"name": name, "namespace": namespace, "annotations": annotations, "labels": {**(labels or {})}}
    spec |= {"nodeName": node, "containers": [{"name": "c", "image": "x", **(container or {})}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": spec}


def ovn(**notes: str) -> dict[str, str]:
    """Annotations by their short names."""
    return {f"ovn.kubernetes.io/{name}": value for name, value in notes.items()}


def custom_resource(
    kind: str, name: str, annotations: Mapping[str, str] | None = None, /, **spec: Any
) -> dict[str, Any]:
    """Return a cluster-scoped object of the group kubeovn.io. A keyword `annotations` is a field of its spec."""
    metadata = {"name": name, **({"annotations": dict(annotations)} if annotations else {})}
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": metadata, "spec": spec}

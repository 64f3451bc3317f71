"""Converts the review of a workload into a review of the pod that its template would create."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.engine.admission import CREATE, Request
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod

TEMPLATES: Final[Mapping[str, tuple[str, ...]]] = {
    "Deployment": ("spec", "template"),
    "StatefulSet": ("spec", "template"),
    "DaemonSet": ("spec", "template"),
    "Job": ("spec", "template"),
    "CronJob": ("spec", "jobTemplate", "spec", "template"),
}
"""The path of the pod template in each kind of workload."""


def as_pod(request: Request) -> Request:
    """Return a request to create a pod with the workload's name and template. `request.value` is plain JSON."""
    nested = request.value
    path = TEMPLATES[request.kind]
    for part in path:
        nested = nested.get(part) if isinstance(nested, dict) else None
    template: dict[str, Any] = nested if isinstance(nested, dict) else {}
    namespace, _, name = request.key.partition("/")
    annotations = (template.get("metadata") or {}).get("annotations")
    spec = template.get("spec")
    body = {"metadata": {"name": name, "namespace": namespace, "annotations": annotations}, "spec": spec or {}}
    return Request(
        kind="Pod",
        operation=CREATE,
        key=request.key,
        value=convert(body, Pod),
        annotations=".".join((*path, "metadata.annotations")),
    )

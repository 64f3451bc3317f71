"""Creates and updates the Deployments and StatefulSets that the controller owns.

A changed pod template is patched in place, so Kubernetes rolls the pods by the workload's strategy. The workload is
recreated only if a merge patch cannot make the change, or if the controller did not create it.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.engine.feature import Kind
from ovnbridge.engine.items import Absent, Annotations, Item, Labels, Object, Spec
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Deployment, StatefulSet
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import DEPLOYMENT, Resource

OWNED: Final = "ovnbridge.io/workload"
"""Label of every workload that the controller owns."""
LABEL: Final = "ovn.kubernetes.io/vpc-dns"
"""Kube-OVN's label of a VpcDns Deployment. Earlier versions of ovnbridge set it on all their Deployments."""
KIND: Final = Kind(DEPLOYMENT, Deployment, labels=f"{OWNED}=true")
ADOPTED: Final = tuple(
    Kind(DEPLOYMENT, Deployment, labels=selector)
    for selector in (f"{LABEL}=true", "app,namespace,service", "app=vpc-egress-gateway")
)
"""Kube-OVN's Deployments of a VpcDns, a LoadBalancer Service and a VpcEgressGateway. Each selector has a watch."""
_HASH: Final = annotation("generate-hash")
_LAYOUT: Final = "ovnbridge.io/layout-hash"


def is_owned(meta: ObjectMeta) -> bool:
    """Return whether a workload has one of the controller's labels."""
    return "true" in (meta.label(OWNED), meta.label(LABEL))


def owner_reference(resource: Resource, meta: ObjectMeta) -> dict[str, Any]:
    """Return the reference by which Kubernetes deletes a workload together with this object."""
    return {"apiVersion": resource.api_version, "kind": resource.kind, "name": meta.name, "uid": meta.uid}


def workload(
    reader: Reader,
    kind: type[Deployment] | type[StatefulSet],
    key: str,
    spec: Mapping[str, Any],
    *,
    owner: Mapping[str, Any] | None = None,
    labels: Mapping[str, str] | None = None,
) -> Iterator[Item]:
    """Yield the items that create or update the workload `namespace/name`.

    `spec` must contain `replicas`, `selector` and `template`. `owner` is an `owner_reference`. It is set only when the
    workload is created, so the feature must also delete orphans. The feature declares a `Write` for the kind.
    """
    kind_name = kind.__name__
    present = reader.get(kind.__name__, key)
    hashes = {_HASH: _digest(spec["template"]), _LAYOUT: _layout_hash(spec)}
    if present is not None and not _can_patch(present.metadata, hashes[_LAYOUT]):
        yield Absent(kind_name, key)
        return
    # The writer compares only the template's metadata. The hash makes a change of the pod spec visible there.
    pod = spec["template"].get("metadata", {})
    pod = {**pod, "annotations": {**pod.get("annotations", {}), _HASH: hashes[_HASH]}}
    template = {**spec["template"], "metadata": pod}
    namespace, _, workload_name = key.partition("/")
    labels = {**(labels or {}), OWNED: "true"}
    meta: dict[str, Any] = {"name": workload_name, "namespace": namespace, "labels": labels, "annotations": hashes}
    if owner is not None:
        meta["ownerReferences"] = [owner]
    body = {"apiVersion": "apps/v1", "kind": kind_name, "metadata": meta, "spec": {**spec, "template": template}}
    yield Object(kind_name, key, body)
    yield Labels(kind_name, key, labels)
    yield Annotations(kind_name, key, hashes)
    # Leave a current template alone, so that neither adoption nor `kubectl rollout restart` causes another rollout.
    outdated = present is not None and present.metadata.annotation(_HASH) != hashes[_HASH]
    changes = {"replicas": spec["replicas"]}
    if outdated:
        changes["template"] = template
    yield Spec(kind_name, key, changes)


def deployment(
    reader: Reader, key: str, template: Mapping[str, Any], selector: Mapping[str, str], replicas: int, **spec: Any
) -> Iterator[Item]:
    """Yield the `workload` items of a Deployment without an owner. `spec` has additional fields."""
    fields = {"replicas": replicas, "selector": {"matchLabels": selector}, "template": template, **spec}
    return workload(reader, Deployment, key, fields)


def _can_patch(meta: ObjectMeta, layout: str) -> bool:
    """Return whether the controller wrote a workload with this layout. Earlier versions recorded no layout."""
    return is_owned(meta) and bool(meta.annotation(_HASH)) and meta.annotation(_LAYOUT) in ("", layout)


def _layout_hash(spec: Mapping[str, Any]) -> str:
    """Hash what is not patched: the fields beside the template, some of them immutable, and the pod spec's keys.

    A merge patch replaces lists and values, but does not remove a key that the new pod spec omits.
    """
    fixed = {name: value for name, value in spec.items() if name not in ("replicas", "template")}
    return _digest([fixed, _key_tree(spec["template"].get("spec"))])


def _key_tree(value: Any) -> Any:
    if not isinstance(value, Mapping):
        return None
    return {name: _key_tree(inner) for name, inner in value.items()}


def _digest(value: Any) -> str:
    return hashlib.blake2s(json.dumps(value, sort_keys=True).encode(), digest_size=8).hexdigest()

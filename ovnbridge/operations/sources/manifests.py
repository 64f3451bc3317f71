"""Converts an application's manifests into the objects that a cluster would have after `kubectl apply`.

Manifests often omit the namespace or its definition, and contain workloads instead of pods.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

from ovnbridge.features import FEATURES

Json: TypeAlias = dict[str, Any]
_KINDS: Final = {kind.resource.kind: kind.resource for kind in FEATURES.kinds}
_NAME_LABEL: Final = "kubernetes.io/metadata.name"


def is_dump(objects: Iterable[Json]) -> bool:
    """Return whether the objects come from a cluster. Manifests have no Nodes, IP objects or uids."""
    return any(
        manifest.get("kind") in ("Node", "IP") or manifest.get("metadata", {}).get("uid") for manifest in objects
    )


def is_read(found: Json) -> bool:
    """Return whether the controller reads an object's kind.

    The group matters: other products use the same kind names.
    """
    resource = _KINDS.get(str(found.get("kind")))
    return resource is not None and _group(found, resource.api_version) == resource.group


def kind_text(found: Json) -> str:
    """Return an object's kind, with its group if the controller reads a kind of that name."""
    kind = str(found.get("kind"))
    return f"{kind}.{_group(found)}" if kind in _KINDS else kind


def _group(manifest: Json, default: str = "") -> str:
    return str(manifest.get("apiVersion") or default).rpartition("/")[0]


def pod_of(found: Json, namespace: str = "default") -> Json | None:
    """Return a pod named after a workload, which is any object with a pod template. Returns None for other objects."""
    template = _nested_value(found, "spec", "template") or _nested_value(
        found, "spec", "jobTemplate", "spec", "template"
    )
    if not isinstance(_nested_value(template, "spec"), Mapping) or "metadata" not in found:
        return None
    given = _nested_value(template, "metadata")
    meta = {**(given if isinstance(given, Mapping) else {}), "name": found["metadata"]["name"]}
    meta["namespace"] = found["metadata"].get("namespace") or namespace
    return {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": template["spec"]}


def _nested_value(value: Any, *path: str) -> Any:
    for name in path:
        value = value.get(name) if isinstance(value, Mapping) else None
    return value


def applied(objects: Iterable[Json], namespace: str, warn: Callable[[str], None]) -> list[Json]:
    """Return the objects, a pod for each workload, and the namespaces that they need. `warn` is called for omissions.

    `namespace` is the default namespace. Objects from an API server are left unchanged.
    """
    lists = list[Json]()
    others = Counter[str]()
    by_key: dict[tuple[str, str, str], Json] = {}
    for manifest in objects:
        if "metadata" not in manifest:
            lists.append(manifest)
        elif is_read(manifest) or pod_of(manifest) is not None:
            _add_definition(by_key, _with_namespace(manifest, namespace), warn)
        else:
            others[kind_text(manifest)] += 1
    if others:
        counted = ", ".join(f"{count} {kind}" for kind, count in sorted(others.items()))
        warn(f"objects of kinds that ovnbridge does not read: {counted}")
    for manifest in list(by_key.values()):
        pod = None if manifest["metadata"].get("uid") else pod_of(manifest)
        if pod is not None:
            if _key(pod) in by_key:  # workloads of two kinds may have one name
                pod["metadata"]["name"] += f"-{str(manifest['kind']).lower()}"
            by_key[_key(pod)] = pod
    without_namespaces = [manifest for manifest in by_key.values() if manifest["kind"] != "Namespace"]
    return [*lists, *without_namespaces, *_namespaces(by_key)]


def _with_namespace(manifest: Json, namespace: str) -> Json:
    resource = _KINDS.get(str(manifest["kind"]))
    if manifest["metadata"].get("namespace") or (resource is not None and not resource.namespaced):
        return manifest
    return {**manifest, "metadata": {**manifest["metadata"], "namespace": namespace}}


def _key(manifest: Json) -> tuple[str, str, str]:
    metadata = manifest["metadata"]
    return str(manifest["kind"]), str(metadata.get("namespace") or ""), str(metadata["name"])


def _add_definition(by_key: dict[tuple[str, str, str], Json], manifest: Json, warn: Callable[[str], None]) -> None:
    """Keep one definition of an object: one with a uid, else one with a selector (not a kustomize patch), else the
    first.
    """
    key = _key(manifest)
    known = by_key.setdefault(key, manifest)
    if known == manifest:
        return
    by_key[key] = max(known, manifest, key=_precedence)
    if not by_key[key]["metadata"].get("uid"):
        name = f"{key[0]} {'/'.join(filter(None, key[1:]))}"
        warn(f"a second, different definition of {name}: give the directory of one variant, or render it first")


def _precedence(manifest: Json) -> tuple[bool, bool]:
    return bool(manifest["metadata"].get("uid")), bool(_nested_value(manifest, "spec", "selector"))


def _namespaces(by_key: Mapping[tuple[str, str, str], Json]) -> Iterator[Json]:
    """Yield all namespaces, with the name label that the API server adds."""
    names = {name if kind == "Namespace" else space for kind, space, name in by_key}
    for name in sorted(names - {""}):
        given = by_key.get(("Namespace", "", name)) or {"apiVersion": "v1", "kind": "Namespace", "metadata": {}}
        labels = given["metadata"].get("labels") or {}
        if isinstance(labels, Mapping):
            labels = {**labels, _NAME_LABEL: name}
        yield {**given, "metadata": {**given["metadata"], "name": name, "labels": labels}}

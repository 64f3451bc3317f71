"""Finds what a newer Kube-OVN, or a fork, stores beyond ovnbridge's CRDs. The API server would drop such a field."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ovnbridge.model.crd.kinds import ALL_KINDS
from ovnbridge.model.names import abridged
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION
from ovnbridge.operations.installation import owners
from ovnbridge.operations.installation.cluster import Cluster, Json, key_of
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration.losses import own_schema, spec_schema


async def blockers(cluster: Cluster, installation: Installation, objects: Mapping[str, list[Json]]) -> list[str]:
    """Return a sentence for each unknown kind or field that is in use. `objects` has some kinds already."""
    users: dict[tuple[str, str], list[str]] = {}
    for definition in installation.of_kind(CUSTOM_RESOURCE_DEFINITION):
        resource = owners.resource_defined_by(definition)
        kind = resource.kind
        stored = objects[kind] if kind in objects else await cluster.items(resource, "")
        own = own_schema(kind) if kind in ALL_KINDS else None
        live = spec_schema(definition)
        for manifest in stored:
            unknown = set(_unknown(manifest.get("spec"), own, live, "spec")) if own else {"the kind"}
            for path in unknown:
                users.setdefault((kind, path), []).append(key_of(manifest))
    return [
        f"ovnbridge does not know {path} of {kind} {abridged(keys)}. Remove that, or use a newer ovnbridge."
        for (kind, path), keys in sorted(users.items())
    ]


def _unknown(value: Any, own: Json, live: Json, path: str) -> Iterator[str]:
    """A field does not count while it is empty, or has the default of the live schema."""
    if isinstance(value, list):
        for item in value:
            yield from _unknown(item, own.get("items", {}), live.get("items", {}), f"{path}[]")
    elif isinstance(value, dict) and "properties" in own and not own.get("x-kubernetes-preserve-unknown-fields"):
        for name, inner in value.items():
            described = live.get("properties", {}).get(name, {})
            if name in own["properties"]:
                yield from _unknown(inner, own["properties"][name], described, f"{path}.{name}")
            elif inner != described["default"] if "default" in described else inner:
                yield f"{path}.{name}"

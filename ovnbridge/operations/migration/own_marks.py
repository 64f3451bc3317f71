"""The annotation of `ovnbridge.io` that `start` sets, and the annotations and labels that a rollback finds."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import Final

from ovnbridge.features import FEATURES
from ovnbridge.model import inputs
from ovnbridge.model.names import DEFAULT_ROUTE
from ovnbridge.model.public_objects import HOLDER_UID
from ovnbridge.model.resource import NODE, SERVICE, Resource
from ovnbridge.model.tenant_objects import OWNER_UID
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, labels_of

_OWN: Final = [entry for entry in (*inputs.ANNOTATIONS, *inputs.LABELS) if entry.name.startswith("ovnbridge.io/")]
_SETTINGS: Final = {(entry.kind, entry.name) for entry in _OWN if entry.use is inputs.Use.INPUT}
_WRITTEN: Final = {(entry.kind, entry.name) for entry in _OWN} - _SETTINGS
_KINDS: Final = {entry.kind for entry in _OWN}
_RESOURCES: Final = dict.fromkeys(kind.resource for kind in FEATURES.kinds if kind.resource.kind in _KINDS)
NO_DEFAULT_ROUTE: Final = {DEFAULT_ROUTE: "false"}


def vpcs_without_default_route(vpcs: Iterable[Json]) -> list[Json]:
    """Return the Vpcs that keep only their own routes. With BFD, default routes replace those of Kube-OVN."""
    return [
        vpc
        for vpc in vpcs
        if vpc["spec"].get("enableExternal") and not vpc["spec"].get("enableBfd")
        if not (vpc.get("status") or {}).get("default") and DEFAULT_ROUTE not in annotations_of(vpc)
    ]


async def _objects(cluster: Cluster, resources: Iterable[Resource]) -> AsyncIterator[Json]:
    """The objects that were generated for a tenant keep their marks, so that another migration finds them."""
    for resource in resources:
        for manifest in await cluster.items(resource, ""):
            if labels_of(manifest).keys().isdisjoint((OWNER_UID, HOLDER_UID)):
                yield manifest


def settings_of(manifest: Json) -> tuple[str, ...]:
    """Return an object's annotations and labels that Kube-OVN ignores."""
    marks = annotations_of(manifest) | labels_of(manifest)
    own = (name for name, value in marks.items() if {name: value} != NO_DEFAULT_ROUTE)
    return tuple(sorted(name for name in own if (manifest["kind"], name) in _SETTINGS))


async def remove(cluster: Cluster) -> None:
    """Remove what ovnbridge has written to nodes, Services and custom resources. Users' settings stay."""
    cleaned = [resource for resource in _RESOURCES if resource in (NODE, SERVICE) or resource.group == parts.GROUP]
    async for manifest in _objects(cluster, cleaned):
        kind = manifest["kind"]
        gone = {
            field: {
                name: None
                for name, value in marks.items()
                if (kind, name) in _WRITTEN or {name: value} == NO_DEFAULT_ROUTE
            }
            for field, marks in (("annotations", annotations_of(manifest)), ("labels", labels_of(manifest)))
        }
        if any(gone.values()):
            await cluster.patch(manifest, {"metadata": gone})

"""Writes what a rollback leaves for Kube-OVN, and takes it up again in the next migration. `closing.py` decides it."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from ovnbridge.kube.connection import ApiError
from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.model.ovn import VENDOR
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, Resource
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, key_of, labels_of, name_of
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.installation.wire_rows import children, operation
from ovnbridge.operations.migration import chart, closing, losses
from ovnbridge.ovsdb.log import WireTables

_KEPT: Final = "ovnbridge.io/kept-by-rollback"
"""Label of a CRD that Kube-OVN lacks, and that has objects."""
_QUOTAS: Final = Resource("", "v1", "resourcequotas", "ResourceQuota", True)
_INVALID: Final = 422


def _custom(objects: Mapping[str, list[Json]]) -> Iterator[Json]:
    return (manifest for kind in KINDS for manifest in objects.get(kind, ()))


async def close(cluster: Cluster, plan: closing.Plan) -> None:
    """Change the objects while no controller runs. A Subnet's change depends on its Vpc, so the Vpcs come last."""
    for quota in plan.quotas():
        await cluster.put(quota)
    for manifest in sorted(_custom(plan.objects), key=lambda one: one["kind"] == "Vpc"):
        if not (patch := plan.patch(manifest)):
            continue
        try:
            await cluster.patch(manifest, patch)
        except ApiError as error:
            if error.status != _INVALID:  # The record can exceed the size of annotations.
                raise
            await cluster.patch(manifest, {"spec": patch["spec"]})
            cluster.report(f"  {manifest['kind']} {key_of(manifest)} keeps no record of its fields: {error.message}")


def border_policies(tables: WireTables, vpcs: Iterable[Json]) -> Iterator[list[Json]]:
    """Yield the rows of the Vpcs' new policy routes, so that they are in force before ovnbridge's rows go."""
    routers = {router["name"]: (uuid, router) for uuid, router in tables.get("Logical_Router", {}).items()}
    for number, vpc in enumerate(vpc for vpc in vpcs if name_of(vpc) in routers):
        uuid, router = routers[name_of(vpc)]
        policies = children(tables, router, "policies", "Logical_Router_Policy")
        present = {(policy.get("priority"), policy["match"]) for _, policy in policies}
        for place, route in enumerate(vpc["spec"].get("policyRoutes", ())):
            is_border = (route.get("priority"), route.get("action")) == (closing.BORDER_PRIORITY, "drop")
            if is_border and (route["priority"], route["match"]) not in present:
                name = f"border{number}_{place}"
                row = {key: route[key] for key in ("priority", "match", "action")}
                row["external_ids"] = ["map", [["vendor", VENDOR]]]
                attach = ["policies", "insert", ["set", [["named-uuid", name]]]]
                yield [
                    {"op": "insert", "table": "Logical_Router_Policy", "uuid-name": name, "row": row},
                    operation("mutate", "Logical_Router", uuid, mutations=[attach]),
                ]


async def keep_definition(cluster: Cluster, definition: Json) -> None:
    """Mark a CRD that stays. Its Helm release is about to go."""
    labels = {_KEPT: "true", "app.kubernetes.io/managed-by": None}
    marks = dict.fromkeys((parts.RELEASE_NAME, parts.RELEASE_NAMESPACE))
    await cluster.patch(definition, {"metadata": {"labels": labels, "annotations": marks}})


def without_kept(installation: Installation) -> Installation:
    """Return Kube-OVN's own objects. A rollback of 0.5.0 has left Helm's annotations in place of the label."""
    if installation.is_ovnbridge:
        return installation
    releases = {annotations_of(workload).get(parts.RELEASE_NAME) for workload in installation.select(*parts.WORKLOADS)}

    def is_kept(definition: Json) -> bool:
        is_of_chart = annotations_of(definition).get(parts.RELEASE_NAME) == chart.RELEASE not in releases
        return is_of_chart or _KEPT in labels_of(definition) or definition["spec"]["group"] != parts.GROUP

    kept = list(filter(is_kept, installation.of_kind(CUSTOM_RESOURCE_DEFINITION)))
    return Installation([manifest for manifest in installation.objects if manifest not in kept], installation.foreign)


def reopened(objects: Mapping[str, list[Json]]) -> tuple[dict[str, list[Json]], list[str]]:
    """Return the objects as `reopen` will leave them, and the notes for the verdict."""
    result = dict(objects)
    notes = []
    for kind in KINDS.keys() & objects.keys():
        result[kind] = []
        for manifest in objects[kind]:
            fields, edited = closing.reopening(manifest)
            spec = {name: value for name, value in (manifest.get("spec", {}) | fields).items() if value is not None}
            result[kind].append(manifest | {"spec": spec} if fields else manifest)
            subject = f"{kind} {key_of(manifest)}"
            if fields:
                notes.append(f"{subject} gets back what the rollback has changed: {', '.join(fields)}.")
            if edited:
                notes.append(f"{subject} was edited after the rollback, and keeps its {', '.join(edited)}.")
    return result, sorted(notes)


async def reopen(cluster: Cluster) -> None:
    """Undo `close`. ovnbridge's CRDs must be installed, and its controller must not run yet."""
    for info in KINDS.values():
        for manifest in await cluster.items(info.resource, ""):
            if closing.RECORD in annotations_of(manifest):
                await _restore_fields(cluster, manifest)
                await cluster.patch(manifest, {"metadata": {"annotations": {closing.RECORD: None}}})


async def remove_quotas(cluster: Cluster) -> None:
    """Let the namespaces that wait for a tenant network have pods again."""
    await cluster.delete(*await cluster.items(_QUOTAS, "", fieldSelector=f"metadata.name={closing.QUOTA}"))


async def _restore_fields(cluster: Cluster, manifest: Json) -> None:
    fields = closing.reopening(manifest).fields
    schema = losses.own_schema(manifest["kind"])
    wanted = losses.essence({name: value for name, value in fields.items() if value is not None}, schema)

    async def remaining() -> list[str]:
        try:
            await cluster.patch(manifest, {"spec": fields})
        except ApiError as error:
            if error.status != _INVALID:
                raise
            cluster.report(f"  {manifest['kind']} {key_of(manifest)} rejects {json.dumps(fields)}: {error.message}")
            return []
        stored = await cluster.current(manifest)
        is_restored = stored is None or wanted.items() <= losses.essence(stored["spec"], schema).items()
        return [] if is_restored else ["the API server still uses Kube-OVN's CRD"]

    await cluster.wait(f"{manifest['kind']} {key_of(manifest)} has its fields again", remaining)

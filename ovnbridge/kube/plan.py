"""Computes the requests that bring one Kubernetes object to its desired state. Pure.

The inputs are the object's desired items and its cached version. Only the fields that the kind's struct decodes are
compared. The requests are returned in the order in which they must be sent.

A merge patch replaces the whole finalizer list, so it carries a resourceVersion and fails with 409 after a concurrent
change. A JSON patch with `test` would work too, but it fails with 422, like invalid content.

Every patch carries the UID, so that it cannot change a new object of the same name (422). The server ignores the UID in
a custom resource's status patch, so status patches carry a resourceVersion as well.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Literal, Protocol

import msgspec

from ovnbridge.engine.items import Absent, Annotations, Finalizer, Labels, Object, ObjectItem, Spec, Status
from ovnbridge.model.crd.codec import convert


class DesiredObjects(Protocol):
    """The part of the desired store that describes Kubernetes objects."""

    def items(self, kind: str, key: str) -> Sequence[ObjectItem]:
        """Return all desired items of an object."""
        ...

    def lease_body(self, kind: str, key: str) -> Mapping[str, Any] | None:
        """Return the body of a fully owned object that must exist. It is created but never overwritten."""
        ...

    def owned(self, kind: str, key: str, actual: Any) -> bool:
        """Return whether an object of a fully owned kind must be deleted if it has no `lease_body`."""
        ...

    def blocked(self, kind: str, key: str) -> bool:
        """Return whether a status must still wait for an OVN commit. The object is touched when the wait ends."""
        ...


class Objects(Protocol):
    """The part of the World that the writer reads."""

    def get(self, kind: str, key: str) -> Any | None:
        """Return an object, or None."""
        ...


class Write(msgspec.Struct, frozen=True):
    """One request. If `guarded` is set, the sender adds the resourceVersion that the plan was based on."""

    verb: Literal["create", "patch", "delete"]
    body: dict[str, Any] = {}
    subresource: str = ""
    guarded: bool = False


class PlanError(ValueError):
    """The desired items do not fit the kind, which indicates a bug in `compile/`."""


def timestamp(now: datetime) -> str:
    """Format a time as metav1.Time."""
    return _second(int(now.timestamp()))


@lru_cache(maxsize=4)
def _second(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def micro_timestamp(now: datetime) -> str:
    """Format a time as metav1.MicroTime."""
    return now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def plan_writes(
    items: Iterable[ObjectItem],
    actual: Any | None,
    *,
    body: Mapping[str, Any] | None = None,
    unwanted: bool = False,
    blocked: bool = False,
    now: str,
    own_finalizers: frozenset[str] = frozenset(),
    status_with_object: bool = False,
    add_generations: bool = True,
) -> tuple[Write, ...]:
    """Return the requests that bring `actual` (None if absent) to its desired state.

    - `body` is the object to create if it is absent.
    - `unwanted` deletes an owned object, after removing `own_finalizers`, the current and former finalizer names.
    - `blocked` delays statuses that wait for an OVN commit.
    - `status_with_object` is for kinds without a status subresource.
    - Without `add_generations`, a status is not written only to add `observedGeneration` to its conditions.
    """
    if actual is None:
        wanted = body
        if wanted is None:
            wanted = next((item.body for item in items if isinstance(item, Object)), None)
        return () if wanted is None else (Write("create", dict(wanted)),)
    items = tuple(items)
    absences = [item for item in items if isinstance(item, Absent)]
    if unwanted or not all(item.keeps_finalizers for item in absences):
        return _removal(actual.metadata, own_finalizers)
    if absences and not actual.metadata.deleting:
        return (Write("delete"),)
    metadata, guarded = _metadata_patch(items, actual.metadata, own_finalizers)
    patch: dict[str, Any] = {"metadata": metadata} if metadata else {}
    spec = _spec_patch(items, actual)
    if spec:
        patch["spec"] = spec
    present = getattr(getattr(actual, "status", None), "conditions", None) or ()
    acknowledges = add_generations or any(getattr(one, "observed_generation", 0) for one in present)
    generation = actual.metadata.generation if acknowledges else 0
    status = _status_patch(items, actual, blocked, now, generation)
    if status and status_with_object and acknowledges and actual.metadata.generation:
        # Without a status subresource, this write itself increments the generation.
        status = _status_patch(items, actual, blocked, now, actual.metadata.generation + 1)
    if status and status_with_object:
        patch["status"] = status
        status = {}
    writes = []
    if patch:
        writes.append(Write("patch", _identified(patch, actual.metadata.uid), guarded=guarded))
    if status:
        body = _identified({"status": status}, actual.metadata.uid)
        writes.append(Write("patch", body, subresource="status", guarded=True))
    return tuple(writes)


def _identified(patch: dict[str, Any], uid: str) -> dict[str, Any]:
    if uid:
        patch["metadata"] = {"uid": uid, **patch.get("metadata", {})}
    return patch


def _removal(meta: Any, own_finalizers: frozenset[str]) -> tuple[Write, ...]:
    """Return the writes that remove our finalizers and then delete the object, where still needed."""
    before = meta.finalizers or ()
    after = [name for name in before if name not in own_finalizers]
    writes = []
    if len(after) != len(before):
        writes.append(Write("patch", _identified({"metadata": {"finalizers": after}}, meta.uid), guarded=True))
    if not meta.deleting:
        writes.append(Write("delete"))
    return tuple(writes)


def _metadata_patch(
    items: tuple[ObjectItem, ...], meta: Any, own_finalizers: frozenset[str]
) -> tuple[dict[str, Any], bool]:
    """Return the merge patch of the metadata, and whether it replaces the list of finalizers."""
    annotations: dict[str, str | None] = {}
    labels: dict[str, str | None] = {}
    before = meta.finalizers or ()
    finalizers = list(before)
    for item in items:
        if isinstance(item, Annotations):
            annotations.update(item.values)
        elif isinstance(item, Labels):
            labels.update(item.values)
        elif isinstance(item, Finalizer):
            # ovnbridge's finalizer is removed under any of its names, and a former name is replaced by the current one.
            same = own_finalizers if item.name in own_finalizers else {item.name}
            stale = same - {item.name} if item.present else same
            finalizers = [name for name in finalizers if name not in stale]
            if not item.present:
                continue
            # The server rejects new finalizers on an object that is being deleted.
            if item.name not in finalizers and not meta.deleting:
                finalizers.append(item.name)
    patch: dict[str, Any] = {}
    if annotations and (changed := _changed(annotations, meta.annotations or {})):
        patch["annotations"] = changed
    if labels and (changed := _changed(labels, meta.labels or {})):
        patch["labels"] = changed
    if finalizers != list(before):
        patch["finalizers"] = finalizers
    return patch, "finalizers" in patch


def _changed(wanted: Mapping[str, str | None], actual: Mapping[str, str]) -> dict[str, str | None]:
    if wanted == actual:  # the common case for pods
        return {}
    return {name: value for name, value in wanted.items() if actual.get(name) != value}


# ---- spec


@lru_cache(maxsize=256)
def _fields(kind: type[msgspec.Struct]) -> dict[str, msgspec.structs.FieldInfo]:
    return {field.encode_name: field for field in msgspec.structs.fields(kind)}


def _spec_patch(items: tuple[ObjectItem, ...], actual: Any) -> dict[str, Any]:
    patch: dict[str, Any] = {}
    for item in items:
        if not isinstance(item, Spec):
            continue
        spec = getattr(actual, "spec", None)
        if not isinstance(spec, msgspec.Struct):
            raise PlanError(f"{item.kind} has no spec that is kept")
        fields = _fields(type(spec))
        for name, value in item.fields.items():
            field = fields.get(name)
            if field is None:
                raise PlanError(f"{item.kind} keeps no spec field {name!r}")
            present = getattr(spec, field.name)
            if _typed(item.kind, field, value) != present:
                patch[name] = replacing(value, msgspec.to_builtins(present))
    return patch


def _typed(kind: str, field: msgspec.structs.FieldInfo, value: Any) -> Any:
    """Convert a value to the type of the struct's field, so that `false` equals a missing field."""
    if value is None:
        return field.default_factory() if field.default is msgspec.NODEFAULT else field.default
    try:
        return convert(msgspec.to_builtins(value), field.type)
    except msgspec.ValidationError as error:
        raise PlanError(f"{kind} spec field {field.encode_name!r}: {error}") from error


# ---- status


def _status_patch(
    items: tuple[ObjectItem, ...], actual: Any, blocked: bool, now: str, generation: int
) -> dict[str, Any]:
    for item in items:
        if not isinstance(item, Status) or (blocked and item.after_commit):
            continue
        present = getattr(actual, "status", None)
        if type(present) is not type(item.value):
            kept, given = type(present).__name__, type(item.value).__name__
            raise PlanError(f"{item.kind} keeps its status as {kept}, not {given}")
        wanted = with_times(_acknowledging(item.value, generation), present, now)
        if wanted != present:
            patch: dict[str, Any] = replacing(msgspec.to_builtins(wanted), msgspec.to_builtins(present))
            return patch
    return {}


def _acknowledging(status: Any, generation: int) -> Any:
    """Set `observedGeneration` in each condition to the generation that the status was computed from."""
    conditions = getattr(status, "conditions", None)
    if not conditions or not generation:
        return status
    current = tuple(msgspec.structs.replace(condition, observed_generation=generation) for condition in conditions)
    return msgspec.structs.replace(status, conditions=current)


def with_times(status: Any, actual: Any, now: str) -> Any:
    """Set the timestamps of the conditions, keeping the existing ones where nothing changed."""
    conditions = getattr(status, "conditions", None)
    if not conditions:
        return status
    before = {_aspect(condition): condition for condition in getattr(actual, "conditions", None) or ()}
    stamped = tuple(_stamped(condition, before.get(_aspect(condition)), now) for condition in conditions)
    return msgspec.structs.replace(status, conditions=stamped)


def _aspect(condition: Any) -> tuple[str, str]:
    """Return a condition's identity: its type and, in a ProviderNetwork, its node."""
    return condition.type, getattr(condition, "node", "")


def _stamped(condition: Any, before: Any | None, now: str) -> Any:
    """Set a condition's timestamps. The transition time changes only with the status."""
    updates = hasattr(condition, "last_update_time")
    times = {"last_transition_time": now, **({"last_update_time": now} if updates else {})}
    if before is not None:
        kept = {name: getattr(before, name) for name in times}
        same = msgspec.structs.replace(condition, **kept)
        if same == before:
            return same
        if condition.status == before.status and before.last_transition_time:
            times["last_transition_time"] = before.last_transition_time
    return msgspec.structs.replace(condition, **times)


def replacing(wanted: Any, present: Any) -> Any:
    """Return a merge patch that sets `wanted` and removes all other keys of `present`."""
    if isinstance(wanted, Mapping) and isinstance(present, Mapping):
        stale = {name: None for name in present if name not in wanted}
        return {**stale, **{name: replacing(value, present.get(name)) for name, value in wanted.items()}}
    return wanted

"""The spec fields that a GitOps tool manages, from `metadata.managedFields`.

The controller normalises some fields in place, as Kube-OVN does. If server-side apply or Argo CD owns such a field, the
write would be a conflict or drift. The kinds then normalise the field in memory only.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import force_setattr

from ovnbridge.model.meta import ObjectMeta


class _Fields(msgspec.Struct, frozen=True, gc=False):
    spec: dict[str, Any] = msgspec.field(name="f:spec", default_factory=dict)


class _Manager(msgspec.Struct, frozen=True, gc=False):
    manager: str = ""
    operation: str = ""
    fields: _Fields = msgspec.field(name="fieldsV1", default_factory=_Fields)


class _ManagedMeta(ObjectMeta, frozen=True, kw_only=True, rename="camel", gc=False):
    managed_fields: tuple[_Manager, ...] = ()


if TYPE_CHECKING:
    Metadata = ObjectMeta
else:
    Metadata = _ManagedMeta  # The type of `metadata` in a kind that calls `keep_applied`.


def keep_applied(holder: Any) -> None:
    """Remove all other managers from an object under construction, so that their writes do not change its value."""
    metadata = holder.metadata
    if not isinstance(metadata, _ManagedMeta):
        return
    managers = tuple(entry for entry in metadata.managed_fields if entry.fields.spec and _is_declarative(entry))
    common = {name: getattr(metadata, name) for name in ObjectMeta.__struct_fields__}
    reduced = _ManagedMeta(**common, managed_fields=managers) if managers else ObjectMeta(**common)
    force_setattr(holder, "metadata", reduced)


def _is_declarative(entry: _Manager) -> bool:
    # By default, Argo CD applies on the client's side.
    return entry.operation == "Apply" or entry.manager.startswith("argocd")


def applied_fields(metadata: ObjectMeta) -> set[str]:
    """Return the JSON names of the spec fields that a GitOps tool manages."""
    managers = metadata.managed_fields if isinstance(metadata, _ManagedMeta) else ()
    return {name.removeprefix("f:") for entry in managers for name in entry.fields.spec}

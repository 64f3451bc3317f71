"""Object metadata as it is stored in the World.

`resourceVersion` and `managedFields` are omitted. They change with every write, and a World value must compare equal
when nothing relevant has changed.

A cluster has hundreds of thousands of objects with equal values. The `shared_*` caches keep one copy of each. They
affect only object identity, never a value.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from sys import intern
from typing import TypeVar

import msgspec
from msgspec.structs import force_setattr

T = TypeVar("T")
_MAX_SHARED_LENGTH = 1024
"""The cache outlives the objects, so it must not keep each version of a long annotation."""

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
"""This annotation is a copy of the object of up to 256 KiB, and is dropped."""


# Unique values, such as addresses, are soon evicted from the cache. Common values stay.
@lru_cache(maxsize=4096)
def shared_text(text: str) -> str:
    """Return a shared copy of a string."""
    return text


@lru_cache(maxsize=8192)
def shared_tuple(values: tuple[T, ...]) -> tuple[T, ...]:
    """Return a shared copy of a tuple of hashable values."""
    return values


@lru_cache(maxsize=8192)
def shared_labels(labels: tuple[tuple[str, str], ...]) -> dict[str, str]:
    """Return a shared dict for these labels in this order."""
    return {intern(name): intern(value) for name, value in labels}


class OwnerReference(msgspec.Struct, frozen=True, kw_only=True, rename="camel", gc=False):
    """One entry of `metadata.ownerReferences`."""

    api_version: str = ""
    kind: str = ""
    name: str = ""
    uid: str = ""
    controller: bool | None = None


class ObjectMeta(msgspec.Struct, frozen=True, kw_only=True, rename="camel", gc=False):
    """The part of `metadata` that network state depends on."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    generation: int = 0
    creation_timestamp: str = ""
    deletion_timestamp: str | None = None
    deletion_grace_period_seconds: int | None = None
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None
    finalizers: tuple[str, ...] | None = None
    owner_references: tuple[OwnerReference, ...] | None = None

    def __post_init__(self) -> None:
        """Share the values that many objects have in common, to save memory."""
        force_setattr(self, "namespace", intern(self.namespace))
        force_setattr(self, "creation_timestamp", shared_text(self.creation_timestamp))
        if self.labels:
            force_setattr(self, "labels", shared_labels(tuple(self.labels.items())))
        if self.annotations:
            kept = {
                name: shared_text(value) if len(value) <= _MAX_SHARED_LENGTH else value
                for name, value in self.annotations.items()
                if name != LAST_APPLIED
            }
            force_setattr(self, "annotations", kept)
        if self.finalizers:
            force_setattr(self, "finalizers", shared_tuple(self.finalizers))

    @property
    def key(self) -> str:
        """World key: `namespace/name`, or `name` for cluster-scoped objects."""
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    @property
    def deleting(self) -> bool:
        """Whether the object has a `deletionTimestamp`."""
        return self.deletion_timestamp is not None

    def label(self, name: str, default: str = "") -> str:
        """Return the value of a label, or `default`."""
        return self.labels.get(name, default) if self.labels else default

    def annotation(self, name: str, default: str = "") -> str:
        """Return the value of an annotation, or `default`."""
        return self.annotations.get(name, default) if self.annotations else default

    def all_labels(self) -> Mapping[str, str]:
        """Return the labels, or an empty mapping."""
        return self.labels or {}

    def all_annotations(self) -> Mapping[str, str]:
        """Return the annotations, or an empty mapping."""
        return self.annotations or {}

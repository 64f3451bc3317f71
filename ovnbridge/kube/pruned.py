"""Notices fields that the API server drops because an older CRD lacks them. No I/O.

Such an object never reaches its desired state, so the writer would send the same patch without end.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from ovnbridge.kube.lanes import ObjectKey
from ovnbridge.kube.plan import Write
from ovnbridge.observe.log import logger

log = logger(__name__)

_PARTS: Final = ("spec", "status")
_TIMESTAMPS: Final = ("lastTransitionTime", "lastUpdateTime")


class PrunedFields:
    """Remembers the patches that lost a field, until their object changes."""

    def __init__(self) -> None:
        self._sent: dict[ObjectKey, dict[str, tuple[str, Any]]] = {}
        """By object and subresource: the resourceVersion after the patch, and the patch without its timestamps."""
        self._reported: set[tuple[str, str]] = set()

    def compare(self, key: ObjectKey, write: Write, reply: bytes) -> None:
        """Compare a patch with the object that the server stored, and warn once about each field that it dropped."""
        sent = {part: write.body[part] for part in _PARTS if part in write.body}
        if not sent:
            return
        stored = msgspec.json.decode(reply)
        dropped = set(_dropped(sent, stored, ""))
        if not dropped:
            return
        patches = self._sent.setdefault(key, {})
        patches[write.subresource] = (stored["metadata"]["resourceVersion"], _without_timestamps(write.body))
        kind = key[0]
        for field in sorted(dropped):
            if (kind, field) not in self._reported:
                self._reported.add((kind, field))
                log.warning("field is missing in the CRD", kind=kind, field=field, advice="apply manifests/crds")

    def is_futile(self, key: ObjectKey, write: Write, version: str) -> bool:
        """Return whether this patch lost a field the last time, and the object has not changed since."""
        patches = self._sent.get(key)
        return patches is not None and patches.get(write.subresource) == (version, _without_timestamps(write.body))

    def forget(self, key: ObjectKey) -> None:
        """Drop what is known about a deleted object."""
        self._sent.pop(key, None)


def _dropped(sent: Any, stored: Any, path: str) -> Iterator[str]:
    """Yield the paths of the fields that were sent but not stored. A null field does not count."""
    if isinstance(sent, dict) and isinstance(stored, dict):
        for name, value in sent.items():
            field = f"{path}.{name}".removeprefix(".")
            if name in stored:
                yield from _dropped(value, stored[name], field)
            elif value is not None:
                yield field
    elif isinstance(sent, list | tuple) and isinstance(stored, list):
        for sent_entry, stored_entry in zip(sent, stored, strict=False):
            yield from _dropped(sent_entry, stored_entry, f"{path}[]")


def _without_timestamps(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _without_timestamps(inner) for name, inner in value.items() if name not in _TIMESTAMPS}
    if isinstance(value, list | tuple):
        return [_without_timestamps(entry) for entry in value]
    return value

"""Tracks the newest known version of each object. This is the pure part of a reflector.

**The problem.** The writer stores the reply to each write at once. If it waited for the watch, it would compare the
desired state with the old object, and send the same write again. So lists, watch events and replies report the same
object at different times, and an older report can arrive after a newer one.

**The invariant.** An object is never replaced by an older version of itself, and a deleted object does not return.
resourceVersions increase across all objects of a kind, and the watch has delivered everything up to `position`:

- A reply that is not newer than `position` is ignored. That includes an absent object, which must have been deleted.
- A newer reply takes precedence until the watch passes it.
- A list replaces everything, except newer replies that arrived while it was being read.

**Example.** The position is 10. The reply to a patch has version 12, and is stored. The watch then delivers another
client's change with version 11, which only advances the position. The event with version 12 is an `echo`.

A server that is restored from a backup restarts at lower versions. An event with a lower version therefore raises
`Rewound`, which triggers a relist. A resumed watch delivers no such event, so the reflector also asks for the server's
version before it resumes.
"""

from __future__ import annotations

from typing import Generic, Protocol, TypeVar

from ovnbridge.kube.wire import UNKNOWN
from ovnbridge.model.meta import ObjectMeta


class HasMetadata(Protocol):
    """Any decoded Kubernetes object."""

    @property
    def metadata(self) -> ObjectMeta:
        """The object's metadata."""
        ...


T = TypeVar("T", bound=HasMetadata)


class Rewound(Exception):
    """The server's resourceVersions went backwards, so the cached state is invalid."""


class Known(Generic[T]):
    """The newest known version of every object of one list."""

    def __init__(self, *, complete: bool) -> None:
        """`complete` means that no selector applies, so a reply about an unknown object adds it."""
        self._complete = complete
        self.objects: dict[str, T] = {}
        self.versions: dict[str, int] = {}
        self.position = UNKNOWN
        self._listed = False
        self._listing = False
        self._observed_in_list: set[str] = set()

    def begin_list(self) -> None:
        """Start recording the replies that arrive during a list."""
        self._listing = True
        self._observed_in_list.clear()

    def finish_list(self, version: int, objects: dict[str, T], versions: dict[str, int]) -> None:
        """Replace the contents with a list at `version`. Takes ownership of both dictionaries."""
        for key in self._observed_in_list:
            newer = self.versions.get(key, UNKNOWN)
            if UNKNOWN < version < newer and versions.get(key, UNKNOWN) < newer and key in self.objects:
                objects[key] = self.objects[key]
                versions[key] = newer
        self._observed_in_list.clear()
        self.objects, self.versions = objects, versions
        self.position = version
        self._listed = True
        self._listing = False

    def changed(self, key: str, version: int, value: T | None) -> bool:
        """Apply an ADDED or MODIFIED event, and return whether anything changed. A `value` of None drops the object."""
        self._advance(version)
        if UNKNOWN < version < self.versions.get(key, UNKNOWN):
            return False
        return self._put(key, version, value)

    def echo(self, key: str, version: int) -> bool:
        """Return whether an ADDED or MODIFIED event repeats a known reply and need not be decoded."""
        if version == UNKNOWN or self.versions.get(key) != version:
            return False
        self._advance(version)
        return True

    def deleted(self, key: str, version: int, uid: str) -> bool:
        """Apply a DELETED event. Return False if the object is unknown or a newer one has its name."""
        self.bookmark(version)
        known = self.objects.get(key)
        if known is None:
            return False
        # A deletion may carry the version of the object's last change, so also compare the UID.
        if UNKNOWN < version < self.versions.get(key, UNKNOWN) and uid != known.metadata.uid:
            return False
        del self.objects[key]
        self.versions.pop(key, None)
        return True

    def bookmark(self, version: int) -> None:
        """Record that the watch has delivered everything up to `version`."""
        self.position = max(self.position, version)

    def observe(self, key: str, version: int, value: T | None) -> bool:
        """Apply the reply to a write, and return whether anything changed."""
        if not self._listed or version <= self.position or version <= self.versions.get(key, UNKNOWN):
            return False
        if not self._complete and key not in self.objects:
            return False
        if self._listing:
            self._observed_in_list.add(key)
        return self._put(key, version, value)

    def _advance(self, version: int) -> None:
        if UNKNOWN < version < self.position:
            raise Rewound(f"event of version {version} after {self.position}")
        self.bookmark(version)

    def _put(self, key: str, version: int, value: T | None) -> bool:
        before = self.objects.get(key)
        if value is None:
            self.objects.pop(key, None)
            self.versions.pop(key, None)
            return before is not None
        if version == UNKNOWN:
            self.versions.pop(key, None)
        else:
            self.versions[key] = version
        if before is not None and before == value:
            return False  # keep the World's instance, to store only one copy
        self.objects[key] = value
        return True

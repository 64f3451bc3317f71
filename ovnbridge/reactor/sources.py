"""Copies the objects that a reflector watches into the World table of their kind."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ovnbridge.compile.options import UNKNOWN_KINDS
from ovnbridge.engine.failures import OBSERVING
from ovnbridge.engine.world import World
from ovnbridge.model.resource import Resource

_QUEUEING = "queueing"
_INSPECTING = "inspecting"


class KubeSource:
    """A reflector sink that fills the World and wakes the reactor.

    `observers` maps a kind to a function that sees each object first and returns the value to store. The allocator
    tracks IP objects that way. `inspectors` see that value while the World still has the former one. `changed` is
    called for every object whose World value changed.
    """

    def __init__(
        self,
        world: World,
        wake: Callable[[], None],
        observers: dict[str, Callable[[str, Any | None], Any | None]] | None = None,
        changed: Callable[[str, str], None] = lambda kind, key: None,
        inspectors: Mapping[str, Callable[[str, str, Any | None], None]] | None = None,
    ) -> None:
        self._inspectors = inspectors or {}
        self._world = world
        self._wake = wake
        self._observers = observers or {}
        self._changed = changed

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Replace all objects of a kind. None marks the kind as unknown: not served, or missing from a dump."""
        for _ in self.replace_in_steps(resource, objects):
            pass

    def replace_in_steps(self, resource: Resource, objects: dict[str, Any] | None) -> Iterator[None]:
        """Do `replace` one object per step, because 50,000 at once would block the loop for most of a second.

        Each intermediate state is one that a watch could produce. `objects` is read at each step, because replies to
        this process's writes can update it meanwhile.
        """
        self._world.put(UNKNOWN_KINDS, resource.kind, True if objects is None else None)
        objects = {} if objects is None else objects
        for key in [key for key in self._world.keys(resource.kind) if key not in objects]:
            self.apply(resource, key, objects.get(key))
            yield
        for key in list(objects):
            self.apply(resource, key, objects.get(key))
            yield
        self._wake()

    def apply(self, resource: Resource, key: str, obj: Any | None) -> None:
        """Store one added or changed object, or remove it with None."""
        kind = resource.kind
        failures = self._world.failures
        observer = self._observers.get(kind)
        if observer is not None:
            obj = failures.call(kind, key, OBSERVING, observer, key, obj, default=obj)
        if inspector := self._inspectors.get(kind):
            failures.call(kind, key, _INSPECTING, inspector, kind, key, obj, default=None)
        if self._world.put(kind, key, obj):
            failures.call(kind, key, _QUEUEING, self._changed, kind, key, default=None)
            self._wake()
        if obj is None:
            failures.clear(kind, key, OBSERVING)
            failures.clear(kind, key, _QUEUEING)
            failures.clear(kind, key, _INSPECTING)

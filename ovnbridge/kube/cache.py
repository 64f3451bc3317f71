"""The informer cache of the process: one reflector for each kind, shared by all roles.

Roles request kinds with `want`, before or after the cache starts. The reflectors feed the sink, which is the World. The
writer passes the replies to its writes to `observe`, and reads `version` for conditional patches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, TypeVar

from ovnbridge.engine.failures import Failures
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.known import HasMetadata
from ovnbridge.kube.reflector import OnMalformed, Reflector, Sink
from ovnbridge.model.resource import Resource

T = TypeVar("T", bound=HasMetadata)


class _Selection(NamedTuple):
    namespace: str = ""
    field_selector: str = ""
    label_selector: str = ""

    @property
    def name(self) -> str:
        """The object name, if the selection is by name alone."""
        field, _, value = self.field_selector.partition("=")
        return value if field == "metadata.name" and "," not in value and not self.label_selector else ""

    @property
    def by_labels(self) -> bool:
        """Whether the selection is by labels alone."""
        return bool(self.label_selector) and not (self.namespace or self.field_selector)


class _Union:
    """Merges the objects of several reflectors of one kind. If selections overlap, the first reflector counts."""

    def __init__(self, sink: Sink[Any], siblings: list[Reflector[Any]], position: int) -> None:
        self._sink = sink
        self._siblings = siblings
        self._position = position

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Pass on the listed objects together with those of the other reflectors."""
        merged: dict[str, Any] = {}
        for position, other in enumerate(self._siblings):
            merged = {**((objects or {}) if position == self._position else other.objects), **merged}
        self._sink.replace(resource, merged if objects is not None else None)

    def apply(self, resource: Resource, key: str, obj: Any | None) -> None:
        """Pass on one change. An object that leaves one selection stays while another has it."""
        found = (obj if at == self._position else other.objects.get(key) for at, other in enumerate(self._siblings))
        self._sink.apply(resource, key, next((one for one in found if one is not None), None))


class _Interest:
    """The combined requests of all roles for one kind."""

    def __init__(self, decoder: type[Any], transform: Callable[[Any], Any] | None, selection: _Selection) -> None:
        self.decoder = decoder
        self.transform = transform
        self.selections = [selection]
        self.consistent = False
        self.optional = True


class Cache:
    """Creates and runs the reflectors for the requested kinds."""

    def __init__(self, *, connection: Connection, sink: Sink[Any], on_malformed: OnMalformed | None = None) -> None:
        self.failures = Failures()
        """The objects that cannot be decoded."""
        self._connection = connection
        self._sink = sink
        self._on_malformed = on_malformed
        self._interests: dict[Resource, _Interest] = {}
        self._reflectors: dict[str, list[Reflector[Any]]] = {}
        self._tasks: asyncio.TaskGroup | None = None

    def want(
        self,
        resource: Resource,
        decoder: type[T],
        *,
        namespace: str = "",
        field_selector: str = "",
        label_selector: str = "",
        transform: Callable[[T], T | None] | None = None,
        consistent: bool = True,
        optional: bool = False,
    ) -> None:
        """Request a kind.

        If two callers use different selectors, all objects are cached, since they share one World. If all select by
        name, or all by labels, each selection gets its own watch instead. `consistent` and `optional` are as in
        `Reflector`, and the stricter caller wins.
        """
        selection = _Selection(namespace, field_selector, label_selector)
        interest = self._interests.get(resource)
        if interest is None:
            interest = self._interests[resource] = _Interest(decoder, transform, selection)
        elif interest.decoder is not decoder or interest.transform is not transform:
            raise ValueError(f"{resource.kind} is wanted in two forms")
        elif selection not in interest.selections:
            if resource.kind in self._reflectors:
                raise ValueError(f"{resource.kind} is cached already, with another selection")
            selections = [*interest.selections, selection]
            names = {one.name for one in selections}
            by_name = "" not in names and len(names) == len(selections)
            is_selective = by_name or all(selection.by_labels for selection in selections)
            interest.selections = selections if is_selective else [_Selection()]
        interest.consistent |= consistent
        interest.optional &= optional
        if self._tasks is not None and resource.kind not in self._reflectors:
            self._start(resource, self._tasks)

    async def run(self) -> None:
        """Run all reflectors until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for resource in self._interests:
                self._start(resource, tasks)
            self._tasks = tasks
            try:
                await asyncio.Event().wait()
            finally:
                self._tasks = None

    def _start(self, resource: Resource, tasks: asyncio.TaskGroup) -> None:
        for reflector in self._reflectors_of(resource):
            tasks.create_task(reflector.run(), name=f"reflector {resource.plural}")

    def reflector(self, resource: Resource) -> Reflector[Any]:
        """Return the reflector of a requested kind. Its selectors cannot change afterwards."""
        return self._reflectors_of(resource)[0]

    def _reflectors_of(self, resource: Resource) -> list[Reflector[Any]]:
        """Return a kind's reflectors, one for each selection. The first call creates them."""
        known = self._reflectors.get(resource.kind)
        if known is None:
            interest = self._interests[resource]
            known = self._reflectors[resource.kind] = []
            for position, selection in enumerate(interest.selections):
                reflector = Reflector(
                    connection=self._connection,
                    resource=resource,
                    decoder=interest.decoder,
                    sink=self._sink if len(interest.selections) == 1 else _Union(self._sink, known, position),
                    transform=interest.transform,
                    on_malformed=self._on_malformed,
                    failures=self.failures,
                    consistent=interest.consistent,
                    optional=interest.optional,
                    namespace=selection.namespace,
                    field_selector=selection.field_selector,
                    label_selector=selection.label_selector,
                )
                known.append(reflector)
        return known

    async def synced(self) -> None:
        """Wait until every kind requested so far has been listed."""
        for resource in list(self._interests):
            for reflector in self._reflectors_of(resource):
                await reflector.synced.wait()

    def unsynced(self) -> list[str]:
        """Return the kinds that have not been listed yet, for /readyz."""
        return [r.kind for r in self._interests if not all(one.synced.is_set() for one in self._reflectors_of(r))]

    def reflectors(self) -> Iterable[Reflector[Any]]:
        """Return all reflectors, for metrics."""
        return [reflector for reflectors in self._reflectors.values() for reflector in reflectors]

    def observe(self, kind: str, reply: bytes | dict[str, Any]) -> None:
        """Store the reply to a write before the watch delivers it. A selective watch ignores an unknown object."""
        for reflector in self._reflectors.get(kind, ()):
            reflector.observe(reply)

    def get(self, kind: str, key: str) -> Any | None:
        """Return a cached object, or None."""
        return next((one.objects[key] for one in self._reflectors.get(kind, ()) if key in one.objects), None)

    def version(self, kind: str, key: str) -> str:
        """Return an object's resourceVersion, or "" if it is unknown."""
        for reflector in self._reflectors.get(kind, ()):
            if key in reflector.versions:
                return str(reflector.versions[key])
        return ""

"""A list-and-watch cache for each kind, which calls the handlers of the stand-ins.

A stand-in adds the results of its own writes immediately (`observe`), so that it never acts twice on stale state.
"""

from __future__ import annotations

import asyncio
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

import structlog

from ovnbridge.model.resource import Resource
from ovnbridge_lab.client import CONNECTION_ERRORS, ApiError, Client, Object

Handler = Callable[[Object | None, Object | None], None]
"""Called with the old and the new object. One of them is None for a creation or a deletion."""

_BACK_OFF_FIRST = 0.1
_BACK_OFF_LAST = 5.0
_REFRESH_SECONDS = 5.0


def key_of(value: Object) -> str:
    metadata = value["metadata"]
    namespace = metadata.get("namespace")
    return f"{namespace}/{metadata['name']}" if namespace else str(metadata["name"])


def controller_of(value: Object) -> Object | None:
    """Return the owner reference that has `controller: true`, or None."""
    for reference in value["metadata"].get("ownerReferences") or ():
        if reference.get("controller"):
            owner: Object = reference
            return owner
    return None


class Informer:
    """A cache of all objects of one kind."""

    def __init__(self, client: Client, resource: Resource) -> None:
        self.resource = resource
        self.objects: dict[str, Object] = {}
        self.synced = asyncio.Event()
        self._client = client
        self._handlers: list[Handler] = []
        self._owned: defaultdict[str, dict[str, None]] = defaultdict(dict)
        self._gone: dict[str, int] = {}

    def subscribe(self, handler: Handler) -> None:
        """Add a handler, and call it for each cached object."""
        self._handlers.append(handler)
        for value in list(self.objects.values()):
            handler(None, value)

    def get(self, key: str) -> Object | None:
        return self.objects.get(key)

    def owned(self, uid: str) -> list[Object]:
        """Return the objects whose controller has this uid."""
        return [self.objects[key] for key in self._owned.get(uid, ())]

    def in_namespace(self, namespace: str) -> Iterator[Object]:
        return (value for value in self.objects.values() if value["metadata"].get("namespace") == namespace)

    def observe(self, value: Object) -> None:
        """Cache the response to a write before the watch delivers it."""
        key = key_of(value)
        old = self.objects.get(key)
        if old is not None and _version(old) >= _version(value):
            return
        if _version(value) > self._gone.get(value["metadata"].get("uid", ""), -1):
            self._set(key, old, value)

    def observe_deleted(self, value: Object) -> None:
        """Cache a completed deletion before the watch delivers it."""
        key = key_of(value)
        old = self.objects.get(key)
        if old is not None and old["metadata"].get("uid") == value["metadata"].get("uid"):
            self._unset(key, old)

    async def run(self) -> None:
        """List and watch until cancelled."""
        log = structlog.get_logger().bind(resource=self.resource.plural)
        delay = _BACK_OFF_FIRST
        version = ""
        while True:
            try:
                if not version:
                    version = await self._list()
                    self.synced.set()
                delay = _BACK_OFF_FIRST
                async for event, value in self._client.watch(self.resource, version):
                    version = value["metadata"]["resourceVersion"]
                    self._apply(event, value)
            except ApiError as error:
                log.info("watch_refused", error=str(error))
                version = ""
            except CONNECTION_ERRORS as error:
                log.info("watch_lost", error=repr(error))
                version = ""  # etcd may have been restored, and a resumed watch would skip events
            await asyncio.sleep(delay * random.uniform(0.5, 1.0))
            delay = min(delay * 2, _BACK_OFF_LAST)

    async def refresh(self) -> None:
        """Cache the changes that the watch has not delivered yet. Without the server's answer, the cache stays."""
        with suppress(ApiError, *CONNECTION_ERRORS):
            await asyncio.wait_for(self._list(), _REFRESH_SECONDS)

    async def _list(self) -> str:
        newest = max(map(_version, self.objects.values()), default=0)
        answer = await self._client.list(self.resource)
        found = {key_of(value): value for value in answer.get("items") or ()}
        version: str = answer["metadata"]["resourceVersion"]
        restored = int(version) < newest
        for key, old in list(self.objects.items()):
            if key not in found and (restored or _version(old) <= int(version)):
                self._unset(key, old)
        for key, value in found.items():
            # Items of a list have no kind of their own.
            value = {"apiVersion": self.resource.api_version, "kind": self.resource.kind, **value}
            known = self.objects.get(key)
            if known is None or restored or _version(known) < _version(value):
                self._set(key, known, value)
        self._gone.clear()
        return version

    def _apply(self, event: str, value: Object) -> None:
        if event == "BOOKMARK":
            return
        key = key_of(value)
        old = self.objects.get(key)
        if event == "DELETED":
            self._gone.pop(value["metadata"].get("uid", ""), None)
            if old is not None and _version(old) <= _version(value):
                self._unset(key, old)
                self._gone.pop(value["metadata"].get("uid", ""), None)
        else:
            self.observe(value)

    def _set(self, key: str, old: Object | None, value: Object) -> None:
        self._unindex(key, old)
        self.objects[key] = value
        owner = controller_of(value)
        if owner is not None:
            self._owned[owner["uid"]][key] = None
        for handler in self._handlers:
            handler(old, value)

    def _unset(self, key: str, old: Object) -> None:
        self._unindex(key, old)
        del self.objects[key]
        self._gone[old["metadata"].get("uid", "")] = 1 << 62
        for handler in self._handlers:
            handler(old, None)

    def _unindex(self, key: str, value: Object | None) -> None:
        owner = controller_of(value) if value is not None else None
        if owner is not None:
            keys = self._owned.get(owner["uid"])
            if keys is not None:
                keys.pop(key, None)
                if not keys:
                    del self._owned[owner["uid"]]


class Informers:
    """One informer for each kind, shared by all stand-ins."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self._informers: dict[Resource, Informer] = {}

    def __getitem__(self, resource: Resource) -> Informer:
        """Return the informer of a kind. Request all kinds before the informers are started."""
        if resource not in self._informers:
            self._informers[resource] = Informer(self.client, resource)
        return self._informers[resource]

    @property
    def all(self) -> Mapping[Resource, Informer]:
        return self._informers

    async def wait_synced(self) -> None:
        await asyncio.gather(*(informer.synced.wait() for informer in self._informers.values()))


def _version(value: Object) -> int:
    return int(value["metadata"].get("resourceVersion") or 0)

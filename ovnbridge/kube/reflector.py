"""Lists and watches one kind, and keeps a sink in sync with the API server.

**The problem.** The controller deletes the rows of each object that its cache lacks. A cache that has silently missed
an event therefore does damage, and stays wrong until the object changes again. Watches end all the time: by their
timeout, when an API server restarts, or when etcd has discarded the history that they need.

**The invariant.** The sink gets a complete list, and then every later change. Whenever the reflector cannot be sure of
that, it lists again, and the sink keeps its objects until the last page of the new list has arrived.

    list -> watch from the list's version -> check the server's history -> watch from the last version -> ...
     ^                 |                                  |
     +-----------------+----------------------------------+
       version expired, or unreadable event       server was unavailable, or went back in time

**Example.** The list has version 100, and the watch delivers events up to 130. Then an administrator restores etcd from
a backup at version 110. A watch from 130 would be accepted, and would skip the next twenty changes without an error.
So `_check_history` asks the server for its version first. It lists again if that is lower, and after any outage.

An object that cannot be decoded is reported and keeps its previous value, because dropping it would look like a
deletion. `known.py` orders the versions that lists, watches and the replies to writes report. Large lists and bursts of
events are processed in slices, because the same event loop renews the leader's Lease and answers probes.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import aclosing
from typing import Any, Generic, Protocol, TypeVar, runtime_checkable

import msgspec

from ovnbridge.engine.failures import DECODING, Failures
from ovnbridge.kube import permissions
from ovnbridge.kube.connection import ApiError, Connection, encode
from ovnbridge.kube.known import HasMetadata, Known, Rewound
from ovnbridge.kube.wire import (
    UNKNOWN,
    UNREADABLE,
    Head,
    decode,
    heads,
    number,
    pages,
    statuses,
    watch_events,
)
from ovnbridge.model.crd.codec import Decoder
from ovnbridge.model.resource import Resource
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

T = TypeVar("T", bound=HasMetadata)
T_contra = TypeVar("T_contra", contravariant=True)

# The longest time for which the event loop is blocked.
SLICE_SECONDS = 0.02
# The objects between two readings of the clock.
SLICE_STEP = 16
# As in client-go, each watch has a random timeout, so that watches spread over the API server's replicas.
WATCH_SECONDS = (300, 600)
# A watch that is still silent this long after its timeout has lost its connection without notice.
IDLE_MARGIN_SECONDS = 30
# A watch that lasts this long counts as successful.
STABLE_SECONDS = 1.0
# The restarts of a list after an expired continue token, before it is requested without paging.
PAGED_ATTEMPTS = 3
# The status codes after which a watch can resume from the same version.
TRANSIENT = frozenset({401, 403, 408, 429, 500, 502, 503})
# The number of consecutive watches without progress that triggers a relist.
FRUITLESS = 8
# The interval of the lists that find out whether an optional kind has been installed.
OPTIONAL_RETRY_SECONDS = 30.0
# The timeout of one page.
LIST_SECONDS = 60.0


class Sink(Protocol[T_contra]):
    """The receiver of a reflector's objects."""

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Replace all objects. The reflector keeps using the dictionary, so the sink must copy it.

        None means that the server does not serve this `optional` kind.
        """
        ...

    def apply(self, resource: Resource, key: str, obj: T_contra | None) -> None:
        """Store one added or changed object, or remove it if `obj` is None."""
        ...


@runtime_checkable
class SteppedSink(Protocol):
    """A sink that can process a complete list in steps, so that the event loop runs in between."""

    def replace_in_steps(self, resource: Resource, objects: dict[str, Any] | None) -> Iterator[None]:
        """Replace all objects in steps. `apply` may be called between steps, and `objects` reflects such changes."""
        ...


class OnMalformed(Protocol):
    """A callback for objects that cannot be decoded."""

    def __call__(self, resource: Resource, name: str, namespace: str, error: str) -> None:
        """Report an object that does not match its schema."""
        ...


class _Relist(Exception):
    """The watch cannot resume, so a new list is needed."""


class Reflector(Generic[T]):
    """Runs the list and watch loop of one kind."""

    def __init__(
        self,
        *,
        connection: Connection,
        resource: Resource,
        decoder: type[T],
        sink: Sink[T],
        namespace: str = "",
        field_selector: str = "",
        label_selector: str = "",
        page_size: int = 500,
        transform: Callable[[T], T | None] | None = None,
        on_malformed: OnMalformed | None = None,
        consistent: bool = True,
        optional: bool = False,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        random_source: random.Random | None = None,
        watch_seconds: tuple[int, int] = WATCH_SECONDS,
        failures: Failures | None = None,
    ) -> None:
        """Configure the reflector.

        - `transform` reduces an object, or drops it by returning None.
        - `consistent=False` lists from the API server's cache, which may lag; use it for roles that run on every node.
          A relist is never older than what the reflector has seen.
        - `optional` treats a kind that is not installed as empty until it is installed. That also applies to
          some kinds that the role may not list (`permissions.py`).
        - `failures` gets the objects that cannot be decoded.
        """
        self.resource = resource
        self.namespace = namespace
        self.synced = asyncio.Event()
        self.connected = False
        self.lists = self.watches = self.events = self.malformed = 0
        self._connection = connection
        self._decoder = Decoder(decoder)
        self._sink = sink
        self._selectors = {
            name: value
            for name, value in (("fieldSelector", field_selector), ("labelSelector", label_selector))
            if value
        }
        self._page_size = page_size
        self._transform = transform
        self._on_malformed = on_malformed
        self._failures = failures or Failures()
        self._undecodable: set[str] = set()
        """The keys whose latest version cannot be decoded, as of the latest list."""
        self._consistent = consistent
        self._optional = optional
        self._sleep = sleep
        self._random = random_source or random.Random()
        self._watch_seconds = watch_seconds
        self._backoff = Backoff(first=0.1, longest=30.0, random_source=self._random)
        self._known: Known[T] = Known(complete=not self._selectors)
        self._version = ""
        self._api_version = ""
        self._last_problem = ""

    @property
    def objects(self) -> dict[str, T]:
        """All objects by key. Do not modify the result."""
        return self._known.objects

    @property
    def versions(self) -> dict[str, int]:
        """The numeric resourceVersion of each object. Do not modify the result."""
        return self._known.versions

    async def run(self) -> None:
        """List and watch until cancelled."""
        try:
            while True:
                await self._list_until_done()
                try:
                    while True:
                        await self._watch_once()
                        await self._check_history()
                except (_Relist, Rewound) as reason:
                    # The connection has logged an unreachable server, once for all kinds.
                    logged = isinstance(reason.__cause__, ApiError) and reason.__cause__.unreachable
                    level = logging.DEBUG if logged else logging.INFO
                    log.log(level, "relist", resource=self._name, reason=reason)
                    await self._sleep(self._backoff.next())
        finally:
            self.connected = False

    def observe(self, reply: bytes | dict[str, Any]) -> None:
        """Store the reply to a write before the watch delivers it."""
        raw = reply if isinstance(reply, bytes) else encode(reply)
        try:
            head = decode(heads, raw)
        except UNREADABLE:
            return
        if head.kind not in ("", self.resource.kind):  # a Status
            return
        if self.namespace and head.metadata.namespace != self.namespace:
            return
        known, value = self._decode(raw, head)
        if known and self._known.observe(head.key, head.version, value):
            self._sink.apply(self.resource, head.key, self._known.objects.get(head.key))

    # ---- list

    async def _list_until_done(self) -> None:
        while True:
            try:
                await self._list()
            except ApiError as error:
                self.connected = False
                if await self._goes_without(error):
                    await self._install({}, {}, UNKNOWN, "", served=False)
                    await self._sleep(OPTIONAL_RETRY_SECONDS * self._random.uniform(0.8, 1.2))
                    continue
                self._log_failure("list", error)
                await self._sleep(max(self._backoff.next(), error.retry_after or 0.0))
            else:
                self._log_recovery()
                return

    async def _goes_without(self, error: ApiError) -> bool:
        """Return whether an optional kind counts as not installed after a failed list."""
        if not self._optional:
            return False
        if error.status != 403 or self.lists:
            return error.status == 404
        if await permissions.is_unserved(self._connection, self.resource):
            return True
        feature = permissions.FEATURES.get(self.resource.kind)
        if feature is not None and not self.synced.is_set():
            log.warning("permission is missing", resource=self._name, verbs="list,watch", feature=feature)
        return feature is not None

    async def _list(self) -> None:
        for attempt in range(PAGED_ATTEMPTS + 1):
            self._known.begin_list()
            try:
                await self._list_pages(0 if attempt == PAGED_ATTEMPTS else self._page_size)
            except ApiError as error:
                if error.status in (410, 504):
                    self._version = ""  # expired or too new: use a consistent read next
                if error.status != 410 or attempt == PAGED_ATTEMPTS:
                    raise
                log.info("list started over", resource=self._name, reason=error.reason)
            else:
                return

    async def _list_pages(self, page_size: int) -> None:
        """List all pages, and only then replace the known objects. A `page_size` of 0 sets no limit."""
        self._undecodable.clear()
        objects: dict[str, T] = {}
        versions: dict[str, int] = {}
        params: dict[str, str | int] = dict(self._selectors)
        if page_size:
            params["limit"] = page_size
        if not self._consistent and not self.lists:
            params["resourceVersion"] = "0"
        elif not self._consistent and self._version:
            # Require at least the last version seen, as another API server may lag. A limit would require an exact
            # match.
            params["resourceVersion"] = self._version
            params.pop("limit", None)
        path = self.resource.path(self.namespace)
        while True:
            body = await self._connection.request("GET", path, params=params, timeout=LIST_SECONDS)
            try:
                page = decode(pages, body)
            except UNREADABLE as error:
                raise ApiError(500, "MalformedList", str(error)) from error
            del body
            await self._decode_items(page.items or [], objects, versions)
            if not page.metadata.continue_token:
                break
            params["continue"] = page.metadata.continue_token
            params.pop("resourceVersion", None)
        version, self._api_version = page.metadata.resource_version, page.api_version
        await self._install(objects, versions, number(version), version)
        self.lists += 1

    async def _decode_items(self, items: list[msgspec.Raw], objects: dict[str, T], versions: dict[str, int]) -> None:
        """Decode a page into `objects` and `versions`, in slices that leave the event loop time for others."""
        before = self._known.objects
        started = time.perf_counter()
        for index, raw in enumerate(items):
            if index % SLICE_STEP == 0 and time.perf_counter() - started > SLICE_SECONDS:
                await asyncio.sleep(0)
                started = time.perf_counter()
            try:
                head = decode(heads, raw)
            except UNREADABLE as error:
                self._report_malformed(Head(), error)
                continue
            known, value = self._decode(raw, head)
            # shares the name string of a cluster-scoped object
            key = value.metadata.key if value is not None else head.key
            previous = before.get(key)
            if not known or (value is not None and value == previous):
                value = previous  # reuse the World's instance
            if value is not None:
                objects[key] = value
                version = head.version
                if version != UNKNOWN:
                    versions[key] = version

    async def _install(
        self, objects: dict[str, T], versions: dict[str, int], position: int, version: str, *, served: bool = True
    ) -> None:
        self._known.finish_list(position, objects, versions)
        for kind, key in list(self._failures.by_object):
            if kind == self.resource.kind and key not in self._undecodable:
                self._failures.clear(kind, key, DECODING)
        self._version = version
        complete = self._known.objects if served else None
        if isinstance(self._sink, SteppedSink):
            started = time.perf_counter()
            for step, _ in enumerate(self._sink.replace_in_steps(self.resource, complete)):
                if step % SLICE_STEP == 0 and time.perf_counter() - started > SLICE_SECONDS:
                    await asyncio.sleep(0)
                    started = time.perf_counter()
        else:
            self._sink.replace(self.resource, complete)
        self.connected = True
        self.synced.set()

    # ---- watch

    async def _watch_once(self) -> None:
        """Run one watch from the last version. Return when it should be resumed."""
        if not self._version:
            raise _Relist("no version to watch from")
        seconds = self._random.randint(*self._watch_seconds)
        params: dict[str, str | int] = {
            **self._selectors,
            "watch": "true",
            "allowWatchBookmarks": "true",
            "resourceVersion": self._version,
            "timeoutSeconds": seconds,
        }
        started = time.monotonic()
        events = self.events
        least = 0.0
        self.watches += 1
        try:
            await self._read_events(params, seconds + IDLE_MARGIN_SECONDS)
        except ApiError as error:
            least = error.retry_after or 0.0
            self.connected = False
            self._log_failure("watch", error)
            if error.status >= 400 and error.status not in TRANSIENT:
                raise _Relist(error) from error
        # Back off after a watch that failed at once without delivering an event.
        if self.events > events or time.monotonic() - started > STABLE_SECONDS:
            self._backoff.reset()
        elif self._backoff.failures >= FRUITLESS:
            raise _Relist("watch makes no progress")
        if time.monotonic() - started < STABLE_SECONDS or least:
            await self._sleep(max(self._backoff.next(), least))

    async def _check_history(self) -> None:
        """Raise _Relist or Rewound unless the server still has the history that the last watch followed.

        After a restore of etcd, the server accepts a watch from a version that it has not reached, and skips all events
        up to it. By the time this client reconnects, the server may also have passed that version with other changes.
        So equal or higher versions prove nothing after an outage, and every restore needs an outage.
        """
        params: dict[str, str | int] = {**self._selectors, "limit": 1}
        try:
            path = self.resource.path(self.namespace)
            body = await self._connection.request("GET", path, params=params)
            page = decode(pages, body)
        except ApiError as error:
            if not error.unreachable and error.status < 500:
                return  # the next watch gets the same refusal, and handles it
            self.connected = False
            raise _Relist(f"the server was unavailable: {error}") from error
        except UNREADABLE as error:
            raise _Relist("malformed list") from error
        if page.api_version != self._api_version:
            raise _Relist(f"the kind is now served as {page.api_version}")
        current = number(page.metadata.resource_version)
        if UNKNOWN < current < self._known.position:
            self._version = ""
            raise Rewound(f"the server is at version {current}, and was at {self._known.position}")

    async def _read_events(self, params: dict[str, str | int], idle_timeout: float) -> None:
        """Read one watch, which counts as connected once it has lasted STABLE_SECONDS."""
        # A watch of a kind that rarely changes delivers no line for a long time.
        stable = asyncio.get_running_loop().call_later(STABLE_SECONDS, setattr, self, "connected", True)
        try:
            await self._read_lines(params, idle_timeout)
        finally:
            stable.cancel()

    async def _read_lines(self, params: dict[str, str | int], idle_timeout: float) -> None:
        path = self.resource.path(self.namespace)
        slice_started = time.perf_counter()
        count = 0
        async with aclosing(self._connection.stream(path, params, idle_timeout=idle_timeout)) as lines:
            async for line in lines:
                self.connected = True
                self._event(line)
                count += 1
                if count % SLICE_STEP == 0:
                    if time.perf_counter() - slice_started > SLICE_SECONDS:
                        await asyncio.sleep(0)
                    slice_started = time.perf_counter()

    def _event(self, line: bytes) -> None:
        """Apply one line of a watch. Raises ApiError for an ERROR event, and _Relist for an unusable one."""
        try:
            event = decode(watch_events, line)
            if event.type == "ERROR":
                raise ApiError.of(decode(statuses, event.object))
            head = decode(heads, event.object)
        except UNREADABLE as error:
            log.warning("malformed watch event", resource=self._name, error=error, line=repr(line[:200]))
            raise _Relist("malformed event") from error
        if not head.metadata.resource_version:
            raise _Relist("event without a version")
        if event.type == "BOOKMARK":
            self._known.bookmark(head.version)
        elif event.type in ("ADDED", "MODIFIED"):
            if not self._known.echo(head.key, head.version):
                self._changed(event.object, head)
        elif event.type == "DELETED":
            self._clear_failure(head)
            if self._known.deleted(head.key, head.version, head.metadata.uid):
                self._sink.apply(self.resource, head.key, None)
        else:
            raise _Relist(f"event of unknown type {event.type[:40]!r}")
        self._version = head.metadata.resource_version
        self.events += 1
        self._log_recovery()

    # ---- objects

    def _changed(self, raw: msgspec.Raw, head: Head) -> None:
        known, value = self._decode(raw, head)
        if not known:
            self._known.bookmark(head.version)
        elif self._known.changed(head.key, head.version, value):
            self._sink.apply(self.resource, head.key, self._known.objects.get(head.key))

    def _decode(self, raw: bytes | msgspec.Raw, head: Head) -> tuple[bool, T | None]:
        """Return (True, value), where None is an object that `transform` drops, or (False, None) if decoding fails."""
        try:
            value: T | None = self._decoder.decode(raw)
            if value is not None and self._transform is not None:
                value = self._transform(value)
        except Exception as error:  # noqa: BLE001 - recorded
            self._undecodable.add(head.key)
            self._failures.record(self.resource.kind, head.key, DECODING, error)
            self._report_malformed(head, error)
            return False, None
        if self._undecodable:
            self._clear_failure(head)
        return True, value

    def _clear_failure(self, head: Head) -> None:
        self._undecodable.discard(head.key)
        self._failures.clear(self.resource.kind, head.key, DECODING)

    def _report_malformed(self, head: Head, error: Exception) -> None:
        self.malformed += 1
        meta = head.metadata
        log.warning("malformed object", resource=self._name, key=head.key, error=error)
        if self._on_malformed is not None:
            self._on_malformed(self.resource, meta.name, meta.namespace, str(error))

    @property
    def _name(self) -> str:
        return f"{self.resource.plural}.{self.resource.group}".rstrip(".")

    def _log_failure(self, verb: str, error: ApiError) -> None:
        """Log a failure once, not on every attempt. The connection already logs an unreachable server."""
        problem = f"{verb} {error.status} {error.reason}"
        if error.unreachable or problem == self._last_problem:
            level = logging.DEBUG
        else:
            level = logging.WARNING
            self._last_problem = problem
        log.log(level, f"{verb} failed", resource=self._name, error=error)

    def _log_recovery(self) -> None:
        if self._last_problem:
            log.info("works again", resource=self._name, after=self._last_problem.replace(" ", "_"))
            self._last_problem = ""

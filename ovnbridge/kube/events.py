"""Posts a Kubernetes event when an `Event` item appears, and increments its count when it reappears.

Events never delay other writes. They are sent one at a time while the writer is idle, or once a second while it is
busy. The queue is bounded, and warnings come first and displace other events. An event is dropped after a few failed
attempts.

Objects are applied and deleted in any order, so one that waits for another has not failed. A warning that only reports
such a wait is posted as a Normal event, and as a Warning only if it lasts for `WAIT_SECONDS`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Any, NamedTuple

import msgspec

from ovnbridge.engine.items import Event
from ovnbridge.former import former_names
from ovnbridge.kube.connection import PATCH_TYPES, ApiError, Connection, encode, object_path
from ovnbridge.kube.plan import timestamp
from ovnbridge.model import tenant_names
from ovnbridge.model.resource import EVENT, Resource
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

QUEUE = 1000
REMEMBERED = 4096
# The seconds after which an event is posted even though the writer is busy.
PATIENCE = 1.0
ATTEMPTS = 6
MAX_NAME_LENGTH = 253
# As in client-go, each object may have a burst of 25 events and then one every 5 minutes.
BURST = 25
REFILL_SECONDS = 300.0
# Longer than a pod's default grace period, for which the deletion of its subnet waits.
WAIT_SECONDS = 60.0


_NOTHING: Mapping[str, tuple[Event, ...]] = {}


class _Occurrence(NamedTuple):
    resource: Resource
    event: Event
    uid: str


class _Series:
    """A posted Event object, whose count the next identical event increments."""

    __slots__ = ("count", "name", "uid")

    def __init__(self, name: str, uid: str) -> None:
        self.name = name
        self.uid = uid
        self.count = 1


def reports_a_wait(event: Event, *, deleting: bool) -> bool:
    """Return whether a warning may end when other objects are created or deleted. `deleting` is about its object."""
    if event.type != "Warning" or event.kind == "Pod":  # The agent puts a pod's Warning into the error of its sandbox.
        return False
    return deleting or (bool(event.faults) and all(fault.waits for fault in event.faults))


class EventPoster:
    """A rate-limited queue of events and the task that posts them."""

    def __init__(self, *, connection: Connection, component: str, instance: str, now: Callable[[], datetime]) -> None:
        self._connection = connection
        self._component = component
        self._instance = instance
        self._now = now
        # The current events by kind and key. Nearly every pod has one, so the items are shared with the desired store.
        self._present: dict[str, dict[str, tuple[Event, ...]]] = {}
        self._series: OrderedDict[Event, _Series] = OrderedDict()
        self._spent: OrderedDict[tuple[str, str], tuple[float, float]] = OrderedDict()
        self._warnings: deque[_Occurrence] = deque()
        self._others: deque[_Occurrence] = deque()
        # The warnings that were posted as Normal events, each with the time at which it is due. The earliest is first.
        self._waits: dict[Event, tuple[float, _Occurrence]] = {}
        self._wake = asyncio.Event()
        self._free = asyncio.Event()
        self._free.set()
        self._busy = False
        self._unique = itertools.count(int(now().timestamp() * 1e9))
        self.lookup: tenant_names.Lookup | None = None
        """Finds the generated objects that a message names."""
        self.posted = 0
        self.dropped = 0
        self.on_idle: Callable[[], None] = lambda: None

    def consider(self, resource: Resource, key: str, items: Iterable[Event], actual: Any | None) -> None:
        """Queue the events of an object that were absent at the previous call."""
        present = tuple(items) if actual is not None else ()
        before = self._present.get(resource.kind, _NOTHING).get(key, ())
        if present == before:
            return
        self._remember(resource.kind, key, present)
        for event in set(before).difference(present):
            self._waits.pop(event, None)
        if actual is None:
            return
        for event in sorted(set(present).difference(before), key=lambda e: (e.type, e.reason, e.message)):
            occurrence = _Occurrence(resource, event, actual.metadata.uid)
            if reports_a_wait(event, deleting=actual.metadata.deleting):
                self._waits[event] = (time.monotonic() + WAIT_SECONDS, occurrence)
                self._wake.set()
                occurrence = occurrence._replace(event=msgspec.structs.replace(event, type="Normal"))
            if self._allowed((resource.kind, key)):
                self._enqueue(occurrence)
            else:
                self.dropped += 1

    def baseline(self, kind: str, key: str, items: Iterable[Event]) -> None:
        """Mark these events as already posted by a previous process."""
        self._remember(kind, key, tuple(items))

    def idle(self) -> bool:
        """Return whether no event is queued or being posted."""
        return not self.queued and not self._busy

    @property
    def queued(self) -> int:
        """The number of queued events."""
        return len(self._warnings) + len(self._others)

    def writer_busy(self, busy: bool) -> None:
        """Record whether the writer has objects to write, which take precedence over events."""
        if busy:
            self._free.clear()
        else:
            self._free.set()

    async def run(self) -> None:
        """Post events until cancelled."""
        while True:
            self._enqueue_long_waits()
            while self.queued:
                if not self._free.is_set():
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(PATIENCE):
                            await self._free.wait()
                self._busy = True
                try:
                    await self._post_or_drop((self._warnings or self._others).popleft())
                finally:
                    self._busy = False
            self.on_idle()
            self._wake.clear()
            next_due = next((due for due, _ in self._waits.values()), None)
            await wait_for_event(self._wake, None if next_due is None else next_due - time.monotonic())

    def _enqueue_long_waits(self) -> None:
        now = time.monotonic()
        for _, occurrence in list(itertools.takewhile(lambda wait: wait[0] <= now, self._waits.values())):
            del self._waits[occurrence.event]
            self._enqueue(occurrence)

    def _enqueue(self, occurrence: _Occurrence) -> None:
        """Queue an event. In a full queue, a warning displaces the newest other event; others are dropped."""
        warning = occurrence.event.type == "Warning"
        if self.queued >= QUEUE:
            self.dropped += 1
            if not warning or not self._others:
                return
            self._others.pop()
        (self._warnings if warning else self._others).append(occurrence)
        self._wake.set()

    def _remember(self, kind: str, key: str, present: tuple[Event, ...]) -> None:
        if present:
            self._present.setdefault(kind, {})[present[0].key] = present
        elif kind in self._present:
            self._present[kind].pop(key, None)

    def _allowed(self, place: tuple[str, str]) -> bool:
        """Take a token from the bucket of `place`. The least recently used bucket is forgotten first."""
        now = self._now().timestamp()
        tokens, at = self._spent.pop(place, (float(BURST), now))
        tokens = min(float(BURST), tokens + max(now - at, 0.0) / REFILL_SECONDS)
        allowed = tokens >= 1.0
        self._spent[place] = (tokens - 1.0 if allowed else tokens, now)
        if len(self._spent) > REMEMBERED:
            self._spent.popitem(last=False)
        return allowed

    async def _post_or_drop(self, occurrence: _Occurrence) -> None:
        backoff = Backoff(first=0.5, longest=10.0)
        while True:
            try:
                await self._post(occurrence)
            except ApiError as error:
                retry = error.status in (401, 429) or error.status >= 500
                if not error.unreachable and (not retry or backoff.failures + 1 >= ATTEMPTS):
                    self.dropped += 1
                    event = occurrence.event
                    write_log = log.debug if error.namespace_ends else log.warning
                    write_log("event dropped", kind=event.kind, key=event.key, reason=event.reason, error=error)
                    return
                await asyncio.sleep(max(backoff.next(), error.retry_after or 0.0))
            else:
                self.posted += 1
                return

    async def _post(self, occurrence: _Occurrence) -> None:
        """Raise the count of a repeated Event, or create one if it has expired or its object is new."""
        event, resource = occurrence.event, occurrence.resource
        namespace, _, name = event.key.rpartition("/")
        where = namespace or "default"
        now = timestamp(self._now())
        series = self._series.get(event)
        if series is not None and series.uid == occurrence.uid:
            self._series.move_to_end(event)
            patch = encode({"count": series.count + 1, "lastTimestamp": now})
            try:
                await self._connection.request(
                    "PATCH", object_path(EVENT, where, series.name), body=patch, content_type=PATCH_TYPES["merge"]
                )
            except ApiError as error:
                if error.status != 404:  # 404: the Event expired, an hour after its last update
                    raise
                del self._series[event]
            else:
                series.count += 1
                return
        unique = f".{next(self._unique):x}"
        series = _Series(name[: MAX_NAME_LENGTH - len(unique)] + unique, occurrence.uid)
        body = {
            **event_body(event, resource, occurrence.uid, series.name, now),
            "message": tenant_names.for_people(event.message, self.lookup),
            "source": {"component": self._component},
            "reportingComponent": self._component,
            "reportingInstance": self._instance,
        }
        await self._connection.request("POST", EVENT.path(where), body=encode(body))
        self._series[event] = series
        if len(self._series) > REMEMBERED:
            self._series.popitem(last=False)


def event_body(event: Event, resource: Resource, uid: str, event_name: str, now: str) -> dict[str, Any]:
    """Return a new Event about the object with this UID. The caller adds its source."""
    namespace, _, name = event.key.rpartition("/")
    about = {"apiVersion": resource.api_version, "kind": resource.kind, "name": name, "uid": uid}
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": event_name, "namespace": namespace or "default"},
        "involvedObject": {**about, "namespace": namespace} if namespace else about,
        "type": event.type,
        "reason": event.reason[:128],
        "message": event.message,
        "count": 1,
        "firstTimestamp": now,
        "lastTimestamp": now,
    }


former_names(__name__, LONGEST_NAME="MAX_NAME_LENGTH")

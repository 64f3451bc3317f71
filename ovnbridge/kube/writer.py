"""Reconciles Kubernetes objects with their desired state.

**The problem.** Units say what an object should have: annotations, a finalizer, a status. Users and other controllers
write the same objects, and the API server can be slow, throttle, or reject a write. A request that was prepared earlier
could undo a newer change when it is finally sent.

**The invariant.** The queue has only keys. When a worker takes one, `plan.py` compares the desired items with the
cached object as they are now, and the worker sends the difference. An object has at most one request in flight, and the
reply enters the World at once through `observe`. So the next plan starts from the result of the last one, repeated
touches merge, and a failed request loses nothing.

**Example.** A Subnet is touched three times while it is queued. One plan finds that it lacks the finalizer. A user
edits the Subnet at that moment, so the patch gets 409 Conflict. The worker reads the Subnet and plans again. After
`CONFLICTS` such rounds, the Subnet backs off and other objects go first.

Urgent objects are taken first, because a new pod cannot start without its annotations. While the API server is down,
one request at a time probes it. An object that needs the same write again and again is delayed (`repeats.py`), so that
two controllers that disagree do not flood the server.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, OrderedDict
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec

from ovnbridge.activity import Work
from ovnbridge.engine import fair_queue
from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.items import Event, Object, ObjectItem, Status
from ovnbridge.kube.connection import PATCH_TYPES, ApiError, Connection, delete_options, encode, object_path
from ovnbridge.kube.events import EventPoster
from ovnbridge.kube.lanes import Entry, Lanes, ObjectKey, Refusal
from ovnbridge.kube.plan import DesiredObjects, Objects, PlanError, Write, plan_writes, timestamp
from ovnbridge.kube.pruned import PrunedFields
from ovnbridge.kube.repeats import Repeats
from ovnbridge.kube.wire import UNREADABLE, Head, decode, heads
from ovnbridge.model.resource import Resource
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

FINALIZERS = frozenset({"kubeovn.io/kube-ovn-controller", "kube-ovn-controller"})
# The number of consecutive conflicts after which the next attempt backs off.
CONFLICTS = 2
# The extra seconds that an object waits after its request got no reply, so that others go first.
STEP_ASIDE = 0.1
# The seconds of planning after which other tasks may run.
TURN = 0.01
# The limit on plans for one object in one turn. A new plan follows each conflict and each create.
ROUNDS = 8
# The limit on deletions remembered until the watch confirms them. Beyond it, a deletion may be sent twice.
DELETED = 10_000


class Stats(msgspec.Struct):
    """The writer's counters, for metrics."""

    requests: Counter[tuple[str, str]] = msgspec.field(default_factory=Counter)
    conflicts: int = 0
    retries: int = 0
    refusals: int = 0
    throttled: int = 0
    paused_seconds: float = 0.0
    repeats: int = 0


class _Gone(Exception):
    """The object to change no longer exists."""


class Writer:
    """A pool of workers that write the touched objects."""

    def __init__(
        self,
        *,
        connection: Connection,
        resources: Mapping[str, Resource],
        desired: DesiredObjects,
        objects: Objects,
        observe: Callable[[str, bytes], None],
        now: Callable[[], datetime],
        version: Callable[[str, str], str] | None = None,
        concurrency: int = 32,
        component: str = "kube-ovn-controller",
        instance: str = "",
        on_error: Callable[[str, str, ApiError], None] | None = None,
        own_finalizers: frozenset[str] = FINALIZERS,
        status_with_object: frozenset[str] = frozenset(),  # kinds without a status subresource
        watched: Container[str] = (),
        namespace_of: Callable[[ObjectKey], str] = fair_queue.namespace_of,
    ) -> None:
        """Configure the writer.

        `version` returns an object's cached resourceVersion; without it, conditional patches read the object first.
        `on_error` is called for each attempt that the server rejects. An object of a `watched` kind is created again
        whenever it is touched and missing from `objects`. One of another kind is created once.
        `namespace_of` returns the namespace in whose turn an object is written.
        """
        self.stats = Stats()
        self.events = EventPoster(connection=connection, component=component, instance=instance, now=now)
        self.events.on_idle = self._check_settled
        self.events.lookup = objects.get
        self._connection = connection
        self._resources = resources
        self._desired = desired
        self._objects = objects
        self._observe = observe
        self._now = now
        self._version = version
        self._concurrency = concurrency
        self._on_error = on_error
        self._own_finalizers = own_finalizers
        self._status_with_object = status_with_object
        self._watched = watched
        self._lanes = Lanes(namespace_of)
        self._repeats = Repeats()
        self._pruned = PrunedFields()
        self._exists: set[ObjectKey] = set()
        self._deleted: OrderedDict[ObjectKey, str] = OrderedDict()
        self._delayed: set[ObjectKey] = set()
        """The objects whose creation has waited for `Object.delay`."""
        self._outage = Backoff(first=0.2, longest=10.0)
        self._tasks: asyncio.TaskGroup | None = None
        self._active = 0
        self._paused_until = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._settled: list[asyncio.Future[None]] = []
        self._activity = Work("writer", lambda: not self.idle())

    # ---- public interface

    def touch(self, kind: str, key: str, *, urgent: bool = False) -> None:
        """Mark an object as possibly outdated. Urgent objects are written first."""
        if self._lanes.touch((kind, key), urgent=urgent):
            self._dispatch()

    async def run(self) -> None:
        """Write until cancelled, starting with the objects that were touched earlier."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            tasks.create_task(self.events.run(), name="event poster")
            try:
                self._dispatch()
                await asyncio.Event().wait()
            finally:
                self._tasks = None
                if self._timer is not None:
                    self._timer.cancel()

    def idle(self) -> bool:
        """Return whether every touched object is written or rejected, and no event is pending."""
        return not self._lanes.unsettled and self.events.idle()

    def is_writing(self) -> bool:
        """Return whether an object is queued or in flight. Retries and events do not count."""
        return bool(self._active)

    def queues(self) -> dict[str, int]:
        """Return the number of objects in each state, including "in_flight", for metrics."""
        return {**self._lanes.lengths(), "in_flight": self._active}

    def taken(self) -> tuple[int, float]:
        """Return how many objects were taken from the queue, and their total waiting time in seconds."""
        return self._lanes.taken, self._lanes.waited

    async def settled(self) -> None:
        """Wait until `idle` is true."""
        while not self.idle():
            future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._settled.append(future)
            await future

    def baseline(self, items: Iterable[tuple[ObjectKey, Sequence[ObjectItem]]]) -> None:
        """Mark the events among these items as posted by a previous process."""
        for (kind, key), wanted in items:
            if events := [item for item in wanted if isinstance(item, Event)]:
                self.events.baseline(kind, key, events)

    # ---- workers

    def _dispatch(self) -> None:
        """Start a worker if there is work, and set the timer for the next retry."""
        if self._tasks is None:
            return
        loop = asyncio.get_running_loop()
        now = loop.time()
        if now >= self._paused_until:
            due = self._lanes.next_due()
            # During an outage, a single request probes whether the server is back.
            concurrency = 1 if self._outage.failures else self._concurrency
            if self._active < concurrency and (self._lanes.ready() or (due is not None and due <= now)):
                self._active += 1
                self.events.writer_busy(True)
                self._tasks.create_task(self._work(), name="kubernetes writer")
            wake = due
        else:
            wake = self._paused_until
        if wake is not None and wake > now and (self._timer is None or self._timer.when() != wake):
            if self._timer is not None:
                self._timer.cancel()
            self._timer = loop.call_at(wake, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._dispatch()

    async def _work(self) -> None:
        """Write queued objects until none is ready or all writes are paused."""
        loop = asyncio.get_running_loop()
        turn_ends = loop.time() + TURN
        try:
            while loop.time() >= self._paused_until:
                if loop.time() > turn_ends:  # plans without writes never yield to the event loop
                    await asyncio.sleep(0)
                    turn_ends = loop.time() + TURN
                entry = self._lanes.take(loop.time())
                if entry is None:
                    break
                if self._lanes.ready():
                    self._dispatch()  # each worker starts another while work is queued
                try:
                    await self._write(entry)
                except Exception as error:  # noqa: BLE001 - the other objects must be written
                    if entry.refusal is None:
                        log_contained(*entry.key, "writing", error)
                    self._rejected(entry, Refusal((), ""), ApiError(0, "InternalError", type(error).__name__))
        finally:
            self._active -= 1
            if not self._active and not self._lanes.ready():
                self.events.writer_busy(False)
        self._dispatch()
        self._check_settled()

    def _check_settled(self) -> None:
        """Wake the callers that wait for the writer to become idle, if it is."""
        if self._settled and self.idle():
            waiting, self._settled = self._settled, []
            for future in waiting:
                if not future.done():
                    future.set_result(None)

    async def _write(self, entry: Entry) -> None:
        """Plan and write one object, and always leave its entry in a valid next state."""
        kind, key = entry.key
        conflicts = 0
        wrote = False
        loop = asyncio.get_running_loop()
        started = loop.time()
        try:
            for attempt in range(ROUNDS):
                now = timestamp(self._now())
                writes = self._writes_to_send(entry, now, started=None if attempt else started)
                if writes is None:
                    return
                try:
                    again = False
                    for write in writes:
                        again |= await self._send(kind, key, write)
                        wrote = True
                except ApiError as error:
                    conflicts += 1
                    if await self._may_repeat(entry, Refusal(writes, now), error, conflicts):
                        continue
                    return
                if not again:
                    break
        except _Gone:
            pass
        except ApiError as error:  # from the read after a conflict
            self._failed(entry, Refusal((), ""), error)
            return
        except asyncio.CancelledError:
            self._lanes.put_back(entry)
            raise
        self._repeats.finished(entry.key, started, loop.time(), wrote=wrote)
        self._lanes.done(entry)

    async def _may_repeat(self, entry: Entry, refusal: Refusal, error: ApiError, conflicts: int) -> bool:
        """Return whether to plan again at once after a failed write. Otherwise give the entry its next state."""
        if not await self._conflict(*entry.key, refusal.writes, error):
            self._failed(entry, refusal, error)
            return False
        if conflicts >= CONFLICTS:
            self.stats.retries += 1
            self._lanes.retry(entry, asyncio.get_running_loop().time())
            return False
        return True

    def _writes_to_send(self, entry: Entry, now: str, *, started: float | None) -> tuple[Write, ...] | None:
        """Plan an object's writes. If they must not be sent now, give the entry its next state and return None.

        `started` is the time of the first attempt, or None in a later one.
        """
        kind, key = entry.key
        if started is not None and kind in self._watched:
            # The watch may have delivered both the creation and the deletion since the last request.
            self._exists.discard(entry.key)
        try:
            writes = self._plan(kind, key, now)
            if entry.refusal is not None and entry.due is not None:  # touched before its retry is due
                refusal = entry.refusal
                if self._plan(kind, key, refusal.now) == refusal.writes:
                    self._lanes.still_refused(entry, asyncio.get_running_loop().time())
                    return None
            if started is not None and self._creation_is_delayed(entry, writes, started):
                return None
            if writes and started is not None and self._postponed(entry, started):
                return None
        except PlanError as error:
            self._rejected(entry, Refusal((), now), ApiError(0, "PlanFailed", str(error)))
            return None
        return writes

    def _creation_is_delayed(self, entry: Entry, writes: Sequence[Write], now: float) -> bool:
        """Postpone the creation of an object with a `delay` once, and return whether it was postponed."""
        if entry.key in self._delayed:
            self._delayed.remove(entry.key)
            return False
        if not writes or writes[0].verb != "create":
            return False
        delay = max((item.delay for item in self._desired.items(*entry.key) if isinstance(item, Object)), default=0)
        if delay:
            self._delayed.add(entry.key)
            self._lanes.postpone(entry, now + delay)
        return bool(delay)

    def _postponed(self, entry: Entry, now: float) -> bool:
        """Postpone the object if its writes repeat (`repeats.py`), and return whether it was postponed."""
        kind, key = entry.key
        delay = self._repeats.delay(entry.key, now, lambda: self._plan(kind, key, ""))
        if delay:
            self.stats.repeats += 1
            log.warning("write repeats", kind=kind, key=key, retry=round(delay, 2))
            self._lanes.postpone(entry, now + delay)
        return bool(delay)

    def _plan(self, kind: str, key: str, now: str) -> tuple[Write, ...]:
        """Return an object's writes, without those that the server has already ignored for this version."""
        actual = self._objects.get(kind, key)
        items = self._desired.items(kind, key)
        body = self._desired.lease_body(kind, key)
        place = (kind, key)
        if place in self._exists:
            # For an uncached kind, only the object's existence is known. IP objects are cached, so a missing one was
            # deleted before the reply to its creation arrived.
            if actual is None and body is None:
                return ()
            self._exists.discard(place)
        unwanted = False
        if actual is None:
            self._deleted.pop(place, None)
            self._pruned.forget(place)
        else:
            unwanted = body is None and self._desired.owned(kind, key, actual)
            deleted = self._deleted.get(place)
            if deleted is not None:
                if deleted == actual.metadata.uid and not actual.metadata.deleting:
                    return ()  # The watch has not delivered the deletion yet.
                del self._deleted[place]
        resource = self._resources[kind]
        self.events.consider(resource, key, (i for i in items if isinstance(i, Event)), actual)
        waits = any(isinstance(item, Status) and item.after_commit for item in items)
        writes = plan_writes(
            items,
            actual,
            body=body,
            unwanted=unwanted,
            blocked=waits and self._desired.blocked(kind, key),
            now=now,
            own_finalizers=self._own_finalizers,
            status_with_object=kind in self._status_with_object,
        )
        if not writes or self._version is None:
            return writes
        version = self._version(kind, key)
        return tuple(write for write in writes if not self._pruned.is_futile(place, write, version))

    # ---- requests

    async def _send(self, kind: str, key: str, write: Write) -> bool:
        """Send one write, and return whether the object needs another plan."""
        resource = self._resources[kind]
        namespace, _, name = key.rpartition("/")
        self.stats.requests[(write.verb, kind)] += 1
        if write.verb == "create":
            body = {"apiVersion": resource.api_version, "kind": kind, **write.body}
            reply = await self._connection.request("POST", resource.path(namespace), body=encode(body))
            self._accept(kind, reply)
            if self._objects.get(kind, key) is None:
                self._exists.add((kind, key))
                return False
            return True
        path = object_path(resource, namespace, name, write.subresource)
        if write.verb == "patch":
            body = await self._guarded(kind, key, write) if write.guarded else write.body
            reply = await self._connection.request("PATCH", path, body=encode(body), content_type=PATCH_TYPES["merge"])
            if resource.group in ("kubeovn.io", "ovnbridge.io"):
                self._pruned.compare((kind, key), write, reply)
            self._accept(kind, reply)
            return False
        actual = self._objects.get(kind, key)
        uid = actual.metadata.uid if actual is not None else ""
        reply = await self._connection.request("DELETE", path, body=encode(delete_options(uid=uid)))
        self._accept(kind, reply)
        if uid:
            self._deleted[(kind, key)] = uid
            if len(self._deleted) > DELETED:
                self._deleted.popitem(last=False)
        return False

    async def _guarded(self, kind: str, key: str, write: Write) -> dict[str, Any]:
        """Add the resourceVersion to a conditional patch. Raises 409 if the object has changed since the plan."""
        metadata = write.body.get("metadata", {})
        before = self._objects.get(kind, key)
        version = self._version(kind, key) if self._version is not None else ""
        if not version:
            version = (await self._read(kind, key)).metadata.resource_version
        after = self._objects.get(kind, key)
        if before is None or after is None or before.metadata.finalizers != after.metadata.finalizers:
            raise ApiError(409, "Conflict", "changed since it was read")
        if after.metadata.uid != metadata.get("uid", ""):
            raise ApiError(409, "Conflict", "replaced by another object of the same name")
        return {**write.body, "metadata": {**metadata, "resourceVersion": version}}

    def _accept(self, kind: str, reply: bytes) -> None:
        """Handle the reply to a successful write, which also ends an outage."""
        if self._outage.failures:
            log.info("writes resumed")
            self._outage.reset()
        self._observe(kind, reply)

    async def _read(self, kind: str, key: str) -> Head:
        """Read the object into the World. Raises _Gone if it does not exist."""
        namespace, _, name = key.rpartition("/")
        self.stats.requests[("get", kind)] += 1
        try:
            path = object_path(self._resources[kind], namespace, name)
            reply = await self._connection.request("GET", path)
        except ApiError as error:
            if error.status == 404:
                raise _Gone from error
            raise
        self._accept(kind, reply)
        try:
            return decode(heads, reply)
        except UNREADABLE as error:
            raise ApiError(500, "Malformed", str(error)) from error

    # ---- failures

    async def _conflict(self, kind: str, key: str, writes: tuple[Write, ...], error: ApiError) -> bool:
        """Return whether the failure was caused by a stale cache. If so, the object has been read again."""
        creating = writes[0].verb == "create"
        if error.status == 404 and not creating:
            raise _Gone from error
        if error.status not in (409, 422):
            return False
        if error.status == 422:
            uid = "" if creating else writes[0].body.get("metadata", {}).get("uid", "")
            if not uid or (await self._read(kind, key)).metadata.uid == uid:
                return False
        else:
            try:
                await self._read(kind, key)
            except _Gone:
                if not creating:  # if it was created and deleted meanwhile, create it again
                    raise
            else:
                if creating and self._objects.get(kind, key) is None:
                    self._exists.add((kind, key))
        self.stats.conflicts += 1
        return True

    def _failed(self, entry: Entry, refusal: Refusal, error: ApiError) -> None:
        """Pause all writes for an outage, retry this object for a transient error, or else record the rejection."""
        loop = asyncio.get_running_loop()
        kind, key = entry.key
        if error.status in (0, 401, 429, 503):
            # The failure is not specific to this object, so pause all writes. Concurrent failures count as one.
            self.stats.throttled += 1
            delay = error.retry_after or 0.0
            if loop.time() >= self._paused_until:
                delay = max(self._outage.next(), delay)
                self.stats.paused_seconds += delay
                level = logging.WARNING if self._outage.failures == 1 else logging.DEBUG
                log.log(level, "writes paused", seconds=round(delay, 1), kind=kind, key=key, error=error)
            self._paused_until = max(self._paused_until, loop.time() + delay)
            if error.status == 429:
                self._lanes.put_back(entry)
            else:  # this object may be the cause, so let another go first
                now = loop.time()
                self._lanes.retry(entry, now, least=max(self._paused_until - now, 0.0) + STEP_ASIDE)
        elif error.status >= 500 or error.status in (408, 409):
            self.stats.retries += 1
            delay = self._lanes.retry(entry, loop.time(), least=error.retry_after or 0.0)
            log.warning("write failed", kind=kind, key=key, retry=round(delay, 1), error=error)
        else:
            self._rejected(entry, refusal, error)

    def _rejected(self, entry: Entry, refusal: Refusal, error: ApiError) -> None:
        kind, key = entry.key
        self.stats.refusals += 1
        delay = self._lanes.refuse(entry, asyncio.get_running_loop().time(), refusal)
        log.warning("write rejected", kind=kind, key=key, retry=round(delay), error=error)
        if self._on_error is not None:
            self._on_error(kind, key, error)

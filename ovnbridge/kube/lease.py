"""Leader election with a coordination.k8s.io Lease and a fencing epoch.

**The problem.** Two controllers that allocate at once could give one address to two pods. A leader that cannot reach
the API server cannot be told that it was replaced, and the clocks of two hosts may differ by any amount.

**The invariant.** A leader stops before any candidate can take over, and each measures that on its own clock. The
leader stops `renew_deadline` after the start of its last successful request. A candidate takes over only after it has
seen the Lease unchanged for `duration`, which is longer. It cannot have seen a renewal before that request started.

**Example**, with the default times and a leader that is cut off at second 1:

     0 s  the leader sends its last successful renewal, and the candidate sees it
     6 s  the next renewal fails; the leader keeps trying
    20 s  the leader cancels its work
    30 s  the candidate writes its own name into the Lease

A reply that names another holder ends the term at once. A process that was suspended may still send a write after its
deadline. So each term has an epoch, by which OVN's databases reject such writes (`ovsdb/commit/fence.py`).

`Elector.run` is one term. At a shutdown, it keeps renewing until the leader's coroutine has ended. It then releases the
Lease, and the other candidates, which watch it, take over without waiting for `duration`.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from datetime import UTC, datetime
from typing import Any

import msgspec

from ovnbridge.kube.connection import ApiError, Connection, object_path
from ovnbridge.kube.plan import micro_timestamp
from ovnbridge.kube.wire import UNREADABLE, decode
from ovnbridge.model.resource import LEASE
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

RELEASE_SECONDS = 2.0
WATCH_SECONDS = 120
# A watch that ends sooner than this counts as failed and is not restarted at once.
STABLE_SECONDS = 1.0
# The interval of the leader's clock checks, which bounds how late it notices a suspended host.
TICK_SECONDS = 1.0


class _Spec(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    holder_identity: str | None = None
    lease_duration_seconds: int | None = None
    acquire_time: str | None = None
    renew_time: str | None = None
    lease_transitions: int | None = None


class _Lease(msgspec.Struct, frozen=True, gc=False):
    spec: _Spec = _Spec()
    metadata: dict[str, Any] = {}


class _WatchEvent(msgspec.Struct, frozen=True, gc=False):
    type: str
    object: _Lease = _Lease()


_leases = msgspec.json.Decoder(_Lease)
_watch_events = msgspec.json.Decoder(_WatchEvent)


def boot_time() -> float:
    """Return the seconds of a clock that, unlike `time.monotonic`, keeps running while the host is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Leadership:
    """One leadership term. Terms of different holders have different values of `epoch`."""

    def __init__(self, epoch: str, deadline: Callable[[], float], clock: Callable[[], float]) -> None:
        self.epoch = epoch
        self._deadline = deadline
        self._clock = clock

    def valid(self) -> bool:
        """Return whether this process is certain to still hold the Lease."""
        return self._clock() < self._deadline()


class Elector:
    """One candidate in the election. All times are in seconds."""

    def __init__(
        self,
        connection: Connection,
        namespace: str,
        name: str,
        identity: str,
        *,
        duration: float = 30.0,
        renew_deadline: float = 20.0,
        retry: float = 6.0,
        clock: Callable[[], float] = boot_time,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
        random_source: random.Random | None = None,
    ) -> None:
        if not duration > renew_deadline > 1.2 * retry > 0:
            raise ValueError("lease duration > renew deadline > 1.2 x retry period does not hold")
        if not identity:
            raise ValueError("a candidate needs an identity")
        self._connection = connection
        self._namespace = namespace
        self._name = name
        self._identity = identity
        self._duration = duration
        self._renew_deadline = renew_deadline
        self._retry = retry
        self._clock = clock
        self._now = now
        self._random = random_source or random.Random()
        self._free = asyncio.Event()
        self._mine: _Lease | None = None
        self._seen: _Spec | None = None
        self._seen_at = 0.0
        self._renewed = -math.inf
        self._transitions = 0
        self._problem = ""

    async def run(self, lead: Callable[[Leadership], Awaitable[None]]) -> None:
        """Acquire the Lease, run `lead` while it is held, and return when the term ends.

        An exception from `lead` is raised after the Lease is released.
        """
        await self._acquire()
        leadership = Leadership(f"{self._transitions}-{self._identity}", self._deadline, self._clock)
        log.info("leadership acquired", lease=self._place, epoch=leadership.epoch)
        leading = asyncio.ensure_future(lead(leadership))
        renewing = asyncio.ensure_future(self._renew())
        cancelled = False
        try:
            await asyncio.wait((leading, renewing), return_when=asyncio.FIRST_COMPLETED)
        finally:
            leading.cancel()
            cancelled |= await _ended(leading)
            renewing.cancel()
            cancelled |= await _ended(renewing)
            releasing = asyncio.ensure_future(self._release())
            cancelled |= await _ended(releasing)
            log.info("leadership ended", lease=self._place, epoch=leadership.epoch)
        if cancelled:
            raise asyncio.CancelledError
        for task in (leading, renewing, releasing):
            if not task.cancelled():
                task.result()

    @property
    def _place(self) -> str:
        return f"{self._namespace}/{self._name}"

    def _deadline(self) -> float:
        return self._renewed + self._renew_deadline

    # ---- candidate

    async def _acquire(self) -> None:
        """Return when this process holds the Lease. A release by its holder ends the wait for the next try."""
        watching = asyncio.ensure_future(self._watch())
        backoff = Backoff(first=0.2, longest=self._retry, random_source=self._random)
        try:
            while True:
                self._free.clear()
                try:
                    async with asyncio.timeout(self._retry):
                        if await self._acquire_or_renew():
                            return
                    backoff.reset()
                    self._problem = ""
                    jittered = self._retry * self._random.uniform(0.8, 1.2)
                    wait = min(jittered, self._rival_until() - self._clock())
                except (ApiError, TimeoutError) as error:
                    level = logging.DEBUG if repr(error) == self._problem else logging.WARNING
                    self._problem = repr(error)
                    log.log(level, "lease not acquired", lease=self._place, error=repr(error))
                    wait = backoff.next()
                try:
                    async with asyncio.timeout(max(wait, 0.01)):
                        await self._free.wait()
                except TimeoutError:
                    pass
        finally:
            watching.cancel()
            await asyncio.wait((watching,))

    async def _watch(self) -> None:
        """Watch the Lease, in addition to polling, so that a release is noticed at once."""
        path = LEASE.path(self._namespace)
        params: dict[str, str | int] = {
            "watch": "true",
            "fieldSelector": f"metadata.name={self._name}",
            "timeoutSeconds": WATCH_SECONDS,
        }
        while True:
            started = self._clock()
            try:
                async with aclosing(self._connection.stream(path, params, idle_timeout=WATCH_SECONDS + 10)) as lines:
                    async for line in lines:
                        event = decode(_watch_events, line)
                        # Ignore ERROR and DELETED: deleting the Lease does not stop its holder.
                        if event.type in ("ADDED", "MODIFIED"):
                            self._see(event.object.spec)
                            if not event.object.spec.holder_identity:
                                self._free.set()
            except (ApiError, *UNREADABLE) as error:
                log.debug("lease watch failed", lease=self._place, error=error)
            if self._clock() - started < STABLE_SECONDS:
                await asyncio.sleep(self._retry * self._random.uniform(0.8, 1.2))

    def _see(self, spec: _Spec) -> None:
        """Record when the Lease last changed, by the local clock, and log a new holder."""
        if spec != self._seen:
            holder = spec.holder_identity
            if holder and holder != self._identity and (self._seen is None or holder != self._seen.holder_identity):
                log.info("the lease is held", lease=self._place, holder=holder)
            self._seen, self._seen_at = spec, self._clock()

    def _rival_until(self) -> float:
        """Return when the other holder's Lease expires unless it is renewed."""
        if self._seen is None or not self._seen.holder_identity or self._seen.holder_identity == self._identity:
            return -math.inf
        lifetime = self._seen.lease_duration_seconds
        return self._seen_at + (self._duration if lifetime is None else lifetime)

    # ---- leader

    async def _renew(self) -> None:
        """Renew the Lease periodically. Return when it is lost or the renew deadline passes."""
        due = self._clock() + self._retry
        while (now := self._clock()) < self._deadline():
            if now < due:
                await asyncio.sleep(min(due - now, self._deadline() - now, TICK_SECONDS))
                continue
            try:
                async with asyncio.timeout(min(self._deadline() - now, self._retry)):
                    if not await self._acquire_or_renew(leading=True):
                        log.warning("leadership lost", lease=self._place)
                        self._renewed = -math.inf
                        return
                due = self._clock() + self._retry
            except (ApiError, TimeoutError) as error:
                log.warning("lease not renewed", lease=self._place, error=repr(error))
                due = self._clock() + self._retry / 3
        log.error("leadership ended: the renew deadline has passed", lease=self._place)

    async def _acquire_or_renew(self, *, leading: bool = False, attempts: int = 2) -> bool:
        """Acquire or renew the Lease. Return False if another candidate holds it. Raises ApiError if unknown."""
        started = self._clock()
        lease, self._mine = self._mine, None
        try:
            if lease is None:
                lease = await self._read()
                if started < self._rival_until():  # applies even if the Lease was deleted
                    return False
            if lease is None:
                before = self._seen or _Spec()
                method, metadata = "POST", {}
            else:
                before = lease.spec
                method, metadata = "PUT", lease.metadata
            mine = before.holder_identity == self._identity
            if leading and not mine:
                return False
            transitions = before.lease_transitions or 0
            if before != _Spec() and not mine:
                transitions += 1
            body = self._body(metadata, transitions, before.acquire_time if mine else None)
            started = self._clock()
            self._take(await self._request(method, body), started)
        except ApiError as error:
            if error.status not in (404, 409) or attempts == 1:
                raise
            # Another candidate changed the Lease, so read it again.
            return await self._acquire_or_renew(leading=leading, attempts=attempts - 1)
        return True

    async def _read(self) -> _Lease | None:
        """Fetch the Lease and record its spec. Return None if it does not exist."""
        try:
            lease = decode(_leases, await self._request("GET"))
        except ApiError as error:
            if error.status != 404:
                raise
            return None
        self._see(lease.spec)
        return lease

    def _take(self, reply: bytes, started: float) -> None:
        """Record a successful write. The renewal counts from `started`, not from the reply's arrival."""
        self._mine = decode(_leases, reply)
        self._transitions = self._mine.spec.lease_transitions or 0
        self._renewed = started
        self._see(self._mine.spec)

    async def _release(self) -> None:
        """Release the Lease if this process still holds it, so that others need not wait for it to expire."""
        released = self._renewed, self._mine
        self._renewed, self._mine = -math.inf, None
        try:
            async with asyncio.timeout(RELEASE_SECONDS):
                lease = released[1] or decode(_leases, await self._request("GET"))
                if lease.spec.holder_identity == self._identity:
                    transitions = lease.spec.lease_transitions or 0
                    body = self._body(lease.metadata, transitions, lease.spec.acquire_time)
                    body["spec"] |= {"holderIdentity": "", "leaseDurationSeconds": 1}
                    await self._request("PUT", body)
        except (ApiError, TimeoutError, *UNREADABLE) as error:
            log.warning("lease not released", lease=self._place, error=repr(error))

    # ---- requests

    async def _request(self, method: str, body: dict[str, Any] | None = None) -> bytes:
        """Send a request that times out after one retry period. A reply that is no Lease raises ApiError."""
        path = LEASE.path(self._namespace) if method == "POST" else object_path(LEASE, self._namespace, self._name)
        reply = await self._connection.request(
            method, path, body=None if body is None else msgspec.json.encode(body), timeout=self._retry
        )
        try:
            decode(_leases, reply)
        except UNREADABLE as error:
            raise ApiError(0, "Malformed", str(error)) from error
        return reply

    def _body(self, metadata: dict[str, Any], transitions: int, acquired: str | None) -> dict[str, Any]:
        now = micro_timestamp(self._now())
        kept = {name: metadata[name] for name in KEPT if name in metadata}
        return {
            "apiVersion": LEASE.api_version,
            "kind": LEASE.kind,
            "metadata": {**kept, "name": self._name, "namespace": self._namespace},
            "spec": {
                "holderIdentity": self._identity,
                "leaseDurationSeconds": math.ceil(self._duration),
                "acquireTime": acquired or now,
                "renewTime": now,
                "leaseTransitions": transitions,
            },
        }


# The metadata fields that an update must repeat to preserve them.
KEPT = ("resourceVersion", "uid", "labels", "annotations", "finalizers", "ownerReferences")


async def _ended(task: asyncio.Future[Any]) -> bool:
    """Wait for a task, ignoring cancellation. Return whether the caller was cancelled meanwhile."""
    cancelled = False
    while not task.done():
        try:
            await asyncio.wait((task,))
        except asyncio.CancelledError:
            cancelled = True
    return cancelled

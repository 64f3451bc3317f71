"""The writer's work queue: two priority lanes and timed retries. No I/O.

A tracked object is queued in one lane, being written, or waiting for a retry. In each lane, namespaces take turns.
"""

from __future__ import annotations

import heapq
import itertools
import time
from collections.abc import Callable
from typing import NamedTuple, TypeAlias

from ovnbridge.engine.fair_queue import FairQueue, namespace_of
from ovnbridge.kube.plan import Write
from ovnbridge.retry import Backoff

ObjectKey: TypeAlias = tuple[str, str]

URGENT, NORMAL = 0, 1


class Refusal(NamedTuple):
    """The writes that the server rejected, and the timestamp that they were planned with."""

    writes: tuple[Write, ...]
    now: str


class Entry:
    """The queue state of one object."""

    __slots__ = ("backoff", "due", "key", "lane", "refusal", "running", "since", "touched", "urgent")

    def __init__(self, key: ObjectKey) -> None:
        self.key = key
        self.lane: int | None = None
        self.running = False
        self.since = 0.0
        self.touched = False
        self.urgent = False
        self.due: float | None = None
        self.backoff: Backoff | None = None
        self.refusal: Refusal | None = None


class Lanes:
    """The work queue. All times are on the caller's monotonic clock."""

    def __init__(self, group_of: Callable[[ObjectKey], str] = namespace_of) -> None:
        self._entries: dict[ObjectKey, Entry] = {}
        self._lanes = (FairQueue(group_of), FairQueue(group_of))
        self._retries: list[tuple[float, int, Entry]] = []
        self._order = itertools.count()
        self._rejected = 0
        self.taken, self.waited = 0, 0.0
        """The number of objects taken from the queue, and their total waiting time in seconds."""

    def touch(self, key: ObjectKey, *, urgent: bool) -> bool:
        """Queue an object that may be outdated. Return whether a worker can start on it now."""
        entry = self._entries.get(key)
        if entry is None:
            entry = self._entries[key] = Entry(key)
        entry.urgent |= urgent
        if entry.running:
            entry.touched = True
            return False
        if entry.due is not None and entry.refusal is None:
            return False  # the pending retry will compute a new plan anyway
        self._queue(entry)
        return True

    def _queue(self, entry: Entry, *, front: bool = False) -> None:
        """Put an entry in the lane of its urgency. A change of lane does not restart its waiting time."""
        lane = URGENT if entry.urgent else NORMAL
        if entry.lane == lane:
            return
        if entry.lane is None:
            entry.since = time.monotonic()
        else:
            del self._lanes[entry.lane][entry.key]
        entry.lane = lane
        self._lanes[lane].add(entry.key, front=front)

    def take(self, now: float) -> Entry | None:
        """Return the next object to write. It is running until `done`, `retry`, `postpone`, `refuse` or `put_back`."""
        while self._retries and self._retries[0][0] <= now:
            due, _, entry = heapq.heappop(self._retries)
            if entry.due == due and not entry.running and self._entries.get(entry.key) is entry:
                entry.due = None
                self._queue(entry)
        lane = self._lanes[URGENT] or self._lanes[NORMAL]
        if not lane:
            for emptied in self._lanes:
                emptied.clear()
            return None
        entry = self._entries[lane.take()]
        entry.lane = None
        entry.running = True
        entry.touched = False
        self.taken += 1
        self.waited += time.monotonic() - entry.since
        return entry

    def done(self, entry: Entry) -> None:
        """Finish an object that is up to date or gone. Requeue it if it was touched meanwhile."""
        entry.running = False
        entry.due = None
        entry.backoff = None
        self._clear_rejection(entry)
        entry.urgent = False
        if entry.touched:
            self._queue(entry)
        else:
            del self._entries[entry.key]

    def put_back(self, entry: Entry) -> None:
        """Return an object to the front of its lane without counting a failure."""
        entry.running = False
        self._queue(entry, front=True)

    def retry(self, entry: Entry, now: float, *, least: float = 0.0) -> float:
        """Schedule a retry with backoff after a transient failure, and return the delay."""
        self._clear_rejection(entry)
        return self._delay(entry, now, Backoff(first=0.2, longest=30.0), least)

    def postpone(self, entry: Entry, due: float) -> None:
        """Delay an object until `due`, even if it is touched before then."""
        self._clear_rejection(entry)
        entry.running = False
        entry.due = due
        heapq.heappush(self._retries, (due, next(self._order), entry))

    def refuse(self, entry: Entry, now: float, refusal: Refusal) -> float:
        """Record a rejected write, and return the delay.

        It is retried when its content changes, or after that delay.
        """
        if entry.refusal is None:
            self._rejected += 1
            entry.backoff = None
        entry.refusal = refusal
        return self._delay(entry, now, Backoff(first=2.0, longest=300.0), 0.0)

    def still_refused(self, entry: Entry, now: float) -> None:
        """Keep an object waiting whose new plan equals the rejected one."""
        entry.running = False
        if entry.due is not None and entry.due <= now:  # its retry became due while it was being planned
            entry.due = None
        if entry.touched or entry.due is None:
            self._queue(entry)

    def _delay(self, entry: Entry, now: float, fresh: Backoff, least: float) -> float:
        """Schedule a retry and return its delay in seconds. `fresh` applies only if the entry has no backoff."""
        if entry.backoff is None:
            entry.backoff = fresh
        delay = max(entry.backoff.next(), least)
        entry.running = False
        entry.due = now + delay
        heapq.heappush(self._retries, (entry.due, next(self._order), entry))
        if entry.touched and entry.refusal is not None:
            self._queue(entry)
        return delay

    def _clear_rejection(self, entry: Entry) -> None:
        if entry.refusal is not None:
            entry.refusal = None
            entry.backoff = None
            self._rejected -= 1

    def next_due(self) -> float | None:
        """Return the time of the next retry, or None."""
        return self._retries[0][0] if self._retries else None

    def ready(self) -> bool:
        """Return whether an object is queued."""
        return bool(self._lanes[URGENT] or self._lanes[NORMAL])

    def objects(self) -> list[ObjectKey]:
        """Return the keys of all tracked objects."""
        return list(self._entries)

    def lengths(self) -> dict[str, int]:
        """Return the number of objects in each state, for metrics."""
        urgent, normal = (len(lane) for lane in self._lanes)
        return {"urgent": urgent, "normal": normal, "retry": len(self._retries), "refused": self._rejected}

    @property
    def unsettled(self) -> int:
        """The number of tracked objects, excluding those whose writes the server rejects."""
        return len(self._entries) - self._rejected

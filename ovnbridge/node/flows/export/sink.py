"""Hands batches of records to a destination in a thread of its own, so that a slow one never blocks the agent."""

from __future__ import annotations

import threading
from collections import deque
from typing import Final, Protocol

from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

QUEUE_BYTES: Final = 16 << 20
"""A batch is lost if this much already waits for its destination."""
_FIRST_RETRY: Final = 1.0
_MAX_RETRY_SECONDS: Final = 30.0


class Unavailable(Exception):
    """The destination may take a batch later, but not within `seconds`. It lacks `records` of it, or else all."""

    def __init__(self, reason: str, seconds: float = 0.0) -> None:
        super().__init__(reason)
        self.seconds = seconds
        self.records: int | None = None


class Refused(Exception):
    """The destination will never take a batch, or the given number of its records."""

    def __init__(self, reason: str, records: int | None = None) -> None:
        super().__init__(reason)
        self.records = records


class Destination(Protocol):
    """A file, a stream or a receiver."""

    def write(self, batch: bytes) -> None:
        """Deliver a batch. It may block. Raises Unavailable and Refused."""


class Sink:
    """A bounded queue of batches, and the thread that delivers them in order."""

    def __init__(self, name: str, destination: Destination) -> None:
        self.name = name
        self.written = 0
        self.lost = 0
        self._destination = destination
        self._queue: deque[tuple[bytes, int]] = deque()
        self._queued_bytes = 0
        self._changed = threading.Condition()
        self._closing = threading.Event()
        self._failing = False
        # A write to a full pipe cannot be interrupted, so the thread must not keep the process from ending.
        self._thread = threading.Thread(target=self._deliver_all, name=f"flow export to {name}", daemon=True)
        self._thread.start()

    def offer(self, batch: bytes, records: int) -> None:
        """Queue a batch, or count its records as lost."""
        with self._changed:
            if self._queued_bytes >= QUEUE_BYTES:
                self.lost += records
                return
            self._queue.append((batch, records))
            self._queued_bytes += len(batch)
            self._changed.notify()

    def close(self, seconds: float) -> None:
        """Deliver what is queued without retries, and wait for that at most this long."""
        with self._changed:
            self._closing.set()
            self._changed.notify()
        self._thread.join(seconds)

    def _deliver_all(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self._closing.is_set())
                if not self._queue:
                    return
                batch, records = self._queue.popleft()
            lost = self._deliver(batch, records)
            with self._changed:
                self._queued_bytes -= len(batch)
                self.written += records - lost
                self.lost += lost

    def _deliver(self, batch: bytes, records: int) -> int:
        """Write one batch, and return the number of its records that are lost."""
        backoff = Backoff(first=_FIRST_RETRY, longest=_MAX_RETRY_SECONDS)
        while True:
            try:
                self._destination.write(batch)
            except Refused as error:
                self._report(error)
                return _lost(error, records)
            except Unavailable as error:
                self._report(error)
                if self._closing.wait(max(backoff.next(), error.seconds)):
                    return _lost(error, records)
            else:
                self._report(None)
                return 0

    def _report(self, error: Exception | None) -> None:
        """Log the first failure, and the first success after it."""
        if error is not None and not self._failing:
            log.warning("flow export fails", destination=self.name, error=str(error))
        elif error is None and self._failing:
            log.info("flow export works again", destination=self.name)
        self._failing = error is not None


def _lost(error: Refused | Unavailable, records: int) -> int:
    return records if error.records is None else min(error.records, records)

"""Reports the failures of a process (`engine/failures.py`) as Warning events, as a metric, and to `doctor`."""

from __future__ import annotations

import asyncio
import hashlib
import socket
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final

from ovnbridge.engine.failures import Failure, Failures
from ovnbridge.engine.items import Event
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.events import event_body
from ovnbridge.kube.plan import timestamp
from ovnbridge.model.resource import EVENT, Resource
from ovnbridge.observe.collectors import Sample
from ovnbridge.observe.http import Observation
from ovnbridge.observe.log import logger

log = logger(__name__)

REASON: Final = "InternalError"
_ADVICE: Final = "Undo its last change, and ask the cluster's administrator to run `kubectl ko doctor`"
_PAUSE_SECONDS: Final = 0.2
"""One bug can fail thousands of objects, in every process."""
_RETRY_SECONDS: Final = 10.0


class FailureReports:
    """Follows the failures of the informer cache and of each role's World."""

    def __init__(self) -> None:
        self.host = socket.gethostname()
        """The source of the events. The chart admits an agent's event only with the name of its Node."""
        self._sources: list[Failures] = []
        self._unsent: dict[tuple[str, str], Failure] = {}
        self._changed = asyncio.Event()

    def watch(self, failures: Failures) -> None:
        """Report these failures too."""
        self._sources.append(failures)
        failures.subscribe(self._queue)

    def samples(self) -> Iterator[Sample]:
        """Yield the metric. The events name the objects."""
        count = len({key for failures in self._sources for key in failures.by_object})
        yield Sample("ovnbridge_failed_objects", "Objects that the process cannot decode or compile", count)

    async def observations(self) -> list[Observation]:
        """Return the failures for `GET /observed`. That needs no credentials, so it names no object."""
        texts = {f"{failure.step} fails for a {failure.kind}" for failures in self._sources for failure in failures}
        return [Observation("failure", text) for text in sorted(texts)]

    async def run(self, connection: Connection, cache: Cache) -> None:
        """Post an event for each object that begins to fail, until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            resources = {reflector.resource.kind: reflector.resource for reflector in cache.reflectors()}
            while self._unsent:
                failure = self._unsent.pop(next(iter(self._unsent)))
                if failure.key and failure.kind in resources:
                    await self._post(connection, cache, resources[failure.kind], failure)
                    await asyncio.sleep(_PAUSE_SECONDS)

    def _queue(self, failure: Failure) -> None:
        self._unsent.setdefault((failure.kind, failure.key), failure)
        self._changed.set()

    async def _post(self, connection: Connection, cache: Cache, resource: Resource, failure: Failure) -> None:
        namespace, _, name = failure.key.rpartition("/")
        try:
            if (cached := cache.get(failure.kind, failure.key)) is not None:
                uid = cached.metadata.uid
            else:
                uid = (await connection.get(resource, namespace, name))["metadata"]["uid"]
            await connection.create(EVENT, namespace or "default", _event(resource, uid, failure, self.host))
        except ApiError as error:
            if error.unreachable or error.status >= 429:
                self._queue(failure)
                await asyncio.sleep(_RETRY_SECONDS)
            elif error.status not in (404, 409):
                log.warning("cannot post the event of a failed object", subject=failure.subject, error=error)


def _event(resource: Resource, uid: str, failure: Failure, host: str) -> dict[str, Any]:
    """Return an event whose name is the same in every process, so that a thousand agents create only one."""
    name = failure.key.rpartition("/")[2]
    digest = hashlib.blake2s(f"{uid} {failure}".encode(), digest_size=8).hexdigest()
    event = Event(failure.kind, failure.key, "Warning", REASON, f"{failure.message}. {_ADVICE}")
    body = event_body(event, resource, uid, f"{name[:220].rstrip('.-')}.{digest}", timestamp(datetime.now(UTC)))
    return {**body, "source": {"component": "ovnbridge", "host": host}}

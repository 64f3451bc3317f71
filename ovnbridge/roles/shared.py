"""The resources that the roles of one process share: the Kubernetes connection and cache, and the HTTP server."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator
from functools import partial
from typing import Any

from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.metrics import watch_state_samples
from ovnbridge.kube.reflector import Sink, SteppedSink
from ovnbridge.model.resource import Resource
from ovnbridge.observe.collectors import expose
from ovnbridge.observe.http import HealthServer
from ovnbridge.observe.kubernetes import request_observer
from ovnbridge.observe.log import logger
from ovnbridge.observe.process import CountedLines, figures
from ovnbridge.roles.failure_reports import FailureReports
from ovnbridge.settings import Unusable

log = logger(__name__)


class FanOut:
    """The cache's sink, which forwards every object to the sink of each role."""

    def __init__(self) -> None:
        self._sinks: list[Sink[Any]] = []
        self._objects: dict[Resource, dict[str, Any] | None] = {}

    def subscribe(self, sink: Sink[Any]) -> None:
        """Add a role's sink, and pass it the objects that are already listed."""
        self._sinks.append(sink)
        for resource, objects in self._objects.items():
            sink.replace(resource, objects)

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Pass a complete list to all sinks."""
        for _ in self.replace_in_steps(resource, objects):
            pass

    def replace_in_steps(self, resource: Resource, objects: dict[str, Any] | None) -> Iterator[None]:
        """Pass a complete list to all sinks, yielding between steps so that the event loop can run."""
        self._objects[resource] = objects  # the reflector keeps this dict current until the next list
        for sink in self._sinks:
            if isinstance(sink, SteppedSink):
                yield from sink.replace_in_steps(resource, objects)
            else:
                sink.replace(resource, objects)
                yield

    def apply(self, resource: Resource, key: str, obj: Any | None) -> None:
        """Pass one watch event to all sinks."""
        for sink in self._sinks:
            sink.apply(resource, key, obj)


class Shared:
    """Process-wide resources, which are opened on first use and closed by `cli` at exit."""

    def __init__(self, *, kubeconfig: str = "") -> None:
        lines = CountedLines()
        logging.getLogger().addHandler(lines)
        self._kubeconfig = kubeconfig
        self._connection: Connection | None = None
        self._cache: Cache | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._lock = asyncio.Lock()
        self.objects = FanOut()
        """Roles subscribe their sinks here before they request kinds with `Cache.want`."""
        self.health = HealthServer()
        """The HTTP server for readiness, liveness and metrics."""
        self.health.before_scrape(expose(self.health.metrics, lambda: figures(lines)))
        self.failures = FailureReports()
        """Each role with a World has its failures reported here."""

    async def connection(self) -> Connection:
        """Return the Kubernetes connection, from --kubeconfig, $KUBECONFIG or the pod's account. Raises Unusable."""
        async with self._lock:
            if self._connection is None:
                try:
                    self._connection = await Connection.open(
                        kubeconfig=self._kubeconfig or None, on_request=request_observer(self.health.metrics)
                    )
                except ApiError as error:
                    raise Unusable(error.message) from error
            return self._connection

    async def cache(self) -> Cache:
        """Return the running informer cache. It has one reflector for each resource, shared by all roles."""
        connection = await self.connection()
        if self._cache is None:
            self._cache = Cache(connection=connection, sink=self.objects, on_malformed=_malformed)
            self.failures.watch(self._cache.failures)
            self._tasks = [
                asyncio.create_task(self._cache.run(), name="informer cache"),
                asyncio.create_task(self.failures.run(connection, self._cache), name="failure reports"),
            ]
            self.health.observer(self.failures.observations)
            self.health.before_scrape(expose(self.health.metrics, self.failures.samples))
            watch_states = partial(watch_state_samples, self._cache)
            self.health.before_scrape(expose(self.health.metrics, watch_states))
        return self._cache

    async def close(self) -> None:
        """Stop the reflectors and the servers, and close the connection."""
        for task in self._tasks:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
        await self.health.close()
        if self._connection is not None:
            await self._connection.close()


def _malformed(resource: Resource, name: str, namespace: str, error: str) -> None:
    log.error("object cannot be read", kind=resource.kind, namespace=namespace, name=name, error=error)

"""Runs the source's or the target's part of the handover for each launcher that the controller has annotated."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import MIGRATED_TO, MIGRATES_FROM, MIGRATES_TO
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.compile.pod_interfaces import Interface, of_port
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.handover import entries, host, resets
from ovnbridge.node.handover.host import MAX_CONNECTIONS
from ovnbridge.node.handover.peers import Peers
from ovnbridge.node.handover.zone import Zone
from ovnbridge.node.names import has_finished, machines_of, pod_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

_PAUSE_SECONDS: Final = 0.2
_RETRY_SECONDS: Final = 0.5
_FIRST_COPY_SECONDS: Final = 10.0
"""The target's sandbox waits this long for the first copy. The source may run an agent that has no handover."""


class _Part(NamedTuple):
    """A launcher, its annotation `MIGRATES_FROM` or `MIGRATES_TO`, and the node that it names."""

    pod: str
    annotation: str
    peer: str


class Handover:
    """Follows the launchers of this node."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        ports: PodPorts,
        reporter: Reporter,
        engine: Engine,
    ) -> None:
        self._engine = engine
        self._sources: dict[_Part, host.Source] = {}
        self._targets: dict[_Part, host.Target] = {}
        self._cluster = cluster
        self._switch = switch
        self._ports = ports
        self._reporter = reporter
        self._peers = Peers(cluster, reporter, self._answer)
        self._tasks: dict[_Part, asyncio.Task[None]] = {}
        self._copied: dict[str, asyncio.Event] = {}
        """The pods whose CNI request waits for a copy."""
        self._changed = asyncio.Event()
        cluster.subscribe(self._object_changed)

    def _object_changed(self, plural: str, key: str) -> None:
        if plural == PODS and (self._tasks or not key or _parts(self._cluster.pods.get(key))):
            self._changed.set()

    async def run(self) -> None:
        """Keep one task for each annotated launcher, until cancelled."""
        self._tasks = {}
        with contextlib.closing(self._peers):
            async with asyncio.TaskGroup() as group:
                while True:
                    self._changed.clear()
                    parts = {part for pod in self._cluster.pods.values() for part in _parts(pod)}
                    for part in self._tasks.keys() - parts:
                        self._tasks.pop(part).cancel()
                        group.create_task(self._finish(part), name=f"end of the handover of {part.pod}")
                    for part in parts - self._tasks.keys():
                        self._tasks[part] = group.create_task(self._take_part(part), name=f"handover of {part.pod}")
                    if not parts:
                        self._peers.close()
                    await self._changed.wait()

    async def _finish(self, part: _Part) -> None:
        """Change the host's entries if the guest has moved. After a cancelled migration, it has not."""
        source, target = self._sources.pop(part, None), self._targets.pop(part, None)
        pod = self._cluster.pods.get(part.pod)
        has_moved = pod is not None and bool(pod.metadata.annotation(MIGRATED_TO))
        try:
            if source is not None and (has_moved or pod is None or has_finished(pod)):
                await source.leave(part.peer)
            elif target is not None and pod is not None and has_moved:
                await target.arrive()
                await resets.provoke_guest(target.copies, partial(self._plugged, pod))
            elif target is not None:
                await target.discard()
        except OSError as error:
            log.warning("connections of a migrated machine not handed over", pod=part.pod, error=str(error))

    def _plugged(self, pod: Pod) -> dict[int, Interface]:
        """Return a launcher's interfaces by their OpenFlow ports."""
        plugged = {}
        for link, port in self._ports.of(pod).items():
            row = self._switch.interface(link)
            if row is not None and (row["ofport"] or 0) > 0:
                plugged[row["ofport"]] = of_port(Reader(self._engine), pod, link, port.ids)
        return plugged

    async def connected(self, key: str) -> None:
        """Wait until a target's ports have the source's entries, so that the guest cannot arrive before them."""
        sources = [part.peer for part in _parts(self._cluster.pods.get(key)) if part.annotation == MIGRATES_FROM]
        if not sources or not self._runs_machine(key):
            return
        copied = self._copied[key] = asyncio.Event()
        try:
            async with asyncio.timeout(_FIRST_COPY_SECONDS):
                await copied.wait()
        except TimeoutError:
            self._warn(
                key, f"the conntrack entries of node {sources[0]} have not arrived: see the log of this node's agent"
            )
        finally:
            self._copied.pop(key, None)

    def _runs_machine(self, key: str) -> bool:
        """Return whether a pod has a machine's port. Unlike annotations, a port was checked against its IP object."""
        pod = self._cluster.pods.get(key)
        return pod is not None and any(pod_of(port.ids) != key for port in self._ports.of(pod).values())

    async def _take_part(self, part: _Part) -> None:
        while not self._runs_machine(part.pod):
            await asyncio.sleep(_PAUSE_SECONDS)
        await (self._receive(part) if part.annotation == MIGRATES_FROM else self._offer(part))

    def _addresses_by_port(self, key: str) -> dict[str, list[str]]:
        pod = self._cluster.pods.get(key)
        ports = self._ports.of(pod).values() if pod else ()
        return {port.ids["iface-id"]: port.ids.get("ip", "").split(",") for port in ports if "iface-id" in port.ids}

    async def _offer(self, part: _Part) -> None:
        """Keep trusting the target's agent, which has a new certificate after a restart. It reports any failure."""
        source = self._sources[part] = host.Source(self._engine, part.pod)
        while True:
            source.observe()
            with contextlib.suppress(OSError):
                await self._peers.expect(part.peer)
            await asyncio.sleep(_RETRY_SECONDS)

    async def _answer(self, node: str, question: str) -> list[str]:
        """Return the entries of a port or an address, if its machine migrates to the node."""
        parts = [part for part in self._tasks if part.annotation == MIGRATES_TO and part.peer == node]
        if any(question in self._addresses_by_port(part.pod) for part in parts):
            return entries.open_lines(await Zone(self._switch, question).listing())[: MAX_CONNECTIONS + 1]
        for part in parts:
            if part in self._sources and self._sources[part].has(question):
                lines = await self._sources[part].answer(question)
                return lines if part in self._tasks else []  # `leave` may have changed the entries meanwhile.
        if not parts:
            raise PermissionError
        return []  # A hot-plugged port exists only on the target.

    async def _receive(self, part: _Part) -> None:
        problem = ""
        target = self._targets[part] = host.Target(self._engine, part.pod)
        while True:
            try:
                async with self._peers.connected(part.peer) as ask:
                    await self._keep_copying(part.pod, target, ask)
            except OSError as error:
                if repr(error) != problem:
                    log.info("waiting for conntrack entries", pod=part.pod, source=part.peer, reason=repr(error))
                problem = repr(error)
            await asyncio.sleep(_RETRY_SECONDS)

    async def _keep_copying(self, pod: str, target: host.Target, ask: Callable[[str], Awaitable[list[str]]]) -> None:
        """Pause for longer than a copy takes, so that a machine with many connections does not occupy the agents."""
        has_warned = False
        while True:
            started = time.monotonic()
            copied = self._copied.get(pod)
            # The host's entries come first, because a zone's can take many times as long.
            crowded = [f"address {address}" for address in await target.copy(ask)]
            for port, addresses in self._addresses_by_port(pod).items():
                lines = await ask(port)
                if len(lines) > MAX_CONNECTIONS:
                    crowded.append(f"port {port}")
                await self._copy(port, addresses, lines[:MAX_CONNECTIONS])
            if crowded and not has_warned:
                self._warn(pod, f"{crowded[0]} has more than {MAX_CONNECTIONS:,} connections, and keeps only those")
                has_warned = True
            if copied is not None:
                copied.set()
            await asyncio.sleep(max(_PAUSE_SECONDS, 2 * (time.monotonic() - started)))

    async def _copy(self, port: str, addresses: list[str], lines: list[str]) -> None:
        if lines:
            zone = Zone(self._switch, port)
            present = entries.parsed((await zone.listing()).splitlines())
            missing = entries.missing(entries.parsed(lines), present, addresses)
            await zone.add(await asyncio.to_thread(lambda: list(missing)))

    def _warn(self, key: str, cause: str) -> None:
        if pod := self._cluster.pods.get(key):
            meta = pod.metadata
            message = f"the migration may end connections of the guest, because {cause}"
            self._reporter.pod_event(
                meta.namespace, meta.name, meta.uid, kind="Warning", reason="ConnectionsNotCopied", message=message
            )


def _parts(pod: Pod | None) -> list[_Part]:
    if pod is None or has_finished(pod):
        return []
    parts = [_Part(pod.metadata.key, name, pod.metadata.annotation(name)) for name in (MIGRATES_FROM, MIGRATES_TO)]
    return [part for part in parts if part.peer and machines_of(pod)]

"""Takes snapshots of the cluster on demand, and runs the computations on them in one worker thread.

A snapshot lists the cluster again, because the dry run behind the findings changes the state that it runs on. So it is
reused for a multiple of the time that it took, which bounds the load on the API server for a cluster of any size.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final, TypeVar

import msgspec

from ovnbridge.console.access import Rejected
from ovnbridge.console.graph import Graph, graph
from ovnbridge.console.viewer import Viewer
from ovnbridge.controller import ControllerState
from ovnbridge.operations import doctor, loading, status
from ovnbridge.operations.findings import Finding, Observer
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import Notes
from ovnbridge.operations.sources.servers import ThroughPods
from ovnbridge.operations.tracing import ovn_trace

T = TypeVar("T")
_MAX_WAITING: Final = 8
_PER_VIEWER: Final = 2
_WITHOUT_NB: Final = "OVN NB does not answer, so this shows only Kubernetes objects."
_CHECK_DATABASE: Final = "Check the pods of ovn-central, and run `kubectl ko nb status`."


@dataclass(frozen=True)
class Freshness:
    """How long a snapshot serves a kind of request: `seconds`, or `factor` times the time that it took if longer."""

    seconds: float
    factor: float


FOR_VIEWS: Final = Freshness(10.0, 10.0)
FOR_QUESTIONS: Final = Freshness(1.0, 3.0)
"""A trace or a what-if often follows a change that the user has just made."""


@dataclass(frozen=True, kw_only=True)
class Snapshot:
    """The cluster at one moment. Only the worker thread may use `state`.

    `limits` says what the snapshot lacks. `ovn_trace` is None if the program or OVN's databases are out of reach.
    """

    taken: datetime
    state: ControllerState
    status: status.Status
    graph: Graph
    limits: tuple[str, ...]
    cluster_policies: bool
    ovn_trace: Callable[[ovn_trace.Packet], str] | None
    inputs: argparse.Namespace = field(default_factory=argparse.Namespace)
    """The options that name the cluster or the files, for a question that must read more of them."""
    agents: tuple[Observer, ...] = ()


async def take(values: argparse.Namespace) -> Snapshot:
    """Read the inputs that the options of `loading.add_options` name. Raises InputError."""
    read: list[tuple[ControllerState, Notes, argparse.Namespace]] = []

    async def read_state(
        values: argparse.Namespace, columns: Mapping[str, Sequence[str]]
    ) -> tuple[ControllerState, Notes, argparse.Namespace]:
        read.append(await loading.read_state(values, columns, nb_needed=False))
        return read[0]

    facts, notes, findings = await doctor.look(values, read_state)
    state, _, settings = read[0]
    if notes.nb_problem and not any(finding.check == "database-unreachable" for finding in findings):
        unreachable = Finding("database-unreachable", "error", (), notes.nb_problem, _CHECK_DATABASE)
        findings.append(unreachable)
    findings.sort(key=lambda finding: ("error", "warning", "note").index(finding.severity))
    daemons: list[status.Daemon] = []
    warnings: list[status.Happened] = []
    has_nb = bool(values.nb)
    run = None
    if values.from_dir is None:
        async with api_server.of(values).connected() as connection:
            daemons, warnings = await status.read(connection, values.namespace)
        servers = loading.servers_of(values, settings)
        has_nb = bool(servers.nb)
        has_program = isinstance(servers, ThroughPods) or shutil.which("ovn-trace")
        if has_nb and not notes.nb_problem and state.southbound is not None and has_program:
            run = ovn_trace.runner(servers)
    limits = []
    if not has_nb:
        limits.append("OVN NB was not read, so only Kubernetes objects are examined. Give --nb.")
    warnings_of_graph = (_WITHOUT_NB,) if notes.nb_problem else ()
    limits += warnings_of_graph
    if notes.unseen:
        limits.append(f"OVN SB was not read, so ports and chassis are not examined: {notes.unseen}.")
    return Snapshot(
        taken=datetime.now(UTC),
        state=state,
        status=status.summary(facts, daemons, warnings, findings),
        graph=msgspec.structs.replace(graph(Topology(state), facts, findings), warnings=warnings_of_graph),
        limits=tuple(limits),
        cluster_policies=settings.enable_anp,
        ovn_trace=run,
        inputs=values,
        agents=tuple(observer for observer in facts.observers if observer.role == "agent"),
    )


class Snapshots:
    """Keeps the latest snapshot. Files are read once."""

    def __init__(self, values: argparse.Namespace) -> None:
        self._values = values
        self._worker = ThreadPoolExecutor(1, "console")
        self._lock = asyncio.Lock()
        self._latest: Snapshot | None = None
        self._finished = self._cost = 0.0
        self._waiting: list[str] = []

    def lookup(self, kind: str, name: str) -> Any:
        """Return an object of the latest snapshot, or None."""
        return self._latest.state.world.get(kind, name) if self._latest is not None else None

    @property
    def live(self) -> bool:
        """Whether the source is a running cluster."""
        return self._values.from_dir is None

    async def get(self, freshness: Freshness = FOR_VIEWS) -> Snapshot:
        """Return a snapshot that is fresh enough, taking one if necessary. Raises InputError."""
        snapshot = self._latest_if_fresh(freshness)
        if snapshot is not None:
            return snapshot
        async with self._lock:
            snapshot = self._latest_if_fresh(freshness)  # Another request may have taken one meanwhile.
            if snapshot is None:
                snapshot = await asyncio.get_running_loop().run_in_executor(self._worker, self._take)
        return snapshot

    async def compute(self, viewer: Viewer, work: Callable[[Snapshot], T]) -> T:
        """Run a trace, a what-if or a suggestion, in turn. Raises Rejected if too many wait, and InputError."""
        if len(self._waiting) >= _MAX_WAITING or self._waiting.count(viewer.name) >= _PER_VIEWER:
            raise Rejected(429, "The console is busy with other questions. Try again in a moment.")
        self._waiting.append(viewer.name)
        try:
            snapshot = await self.get(FOR_QUESTIONS)
            return await asyncio.get_running_loop().run_in_executor(self._worker, work, snapshot)
        finally:
            self._waiting.remove(viewer.name)

    def close(self) -> None:
        """Drop the computations that have not begun."""
        self._worker.shutdown(wait=False, cancel_futures=True)

    def _latest_if_fresh(self, freshness: Freshness) -> Snapshot | None:
        fresh = time.monotonic() - self._finished < max(freshness.seconds, freshness.factor * self._cost)
        return self._latest if fresh or not self.live else None

    def _take(self) -> Snapshot:
        began = time.monotonic()
        self._latest = asyncio.run(take(self._values))
        self._finished = time.monotonic()
        self._cost = self._finished - began
        return self._latest

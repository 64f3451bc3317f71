"""The one source from which `flows`, `policy suggest`, `policy diff` and the console take their flows.

The agents and a sysdump have a bounded number of flows, which a `FlowReader` returns as a page. An export can be larger
than memory. So a source returns no flows: it passes them to a function one by one, and then says what they cover.

    async with open_source(values, scope) as source:
        extent = await source.read_new(tally.add, wanted)
"""

from __future__ import annotations

import argparse
import heapq
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.engine.world import World
from ovnbridge.model.flows.flow import Flow
from ovnbridge.model.flows.wire import Ring
from ovnbridge.operations import loading
from ovnbridge.operations.flows.agents import AGENT_PORT
from ovnbridge.operations.flows.coverage import note_left_out, shortened, with_absent
from ovnbridge.operations.flows.files import ExportedFiles
from ovnbridge.operations.flows.flow import FlowFilter, FlowReader, NodeRecords
from ovnbridge.operations.flows.reader import Scope, archived_flows, cluster_flows
from ovnbridge.operations.flows.text import shortcomings
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.roles.controller_flags import compile_options

_WHOLE_PAGE: Final = 1_000_000
"""More flows than the `Scope` of any reader keeps."""


class Extent(NamedTuple):
    """What the flows of one read cover.

    `omitted` counts the older flows that were not passed on. `warnings` say what limits exported files as a whole.
    """

    nodes: tuple[NodeRecords, ...]
    omitted: int = 0
    warnings: tuple[str, ...] = ()


class FlowSource(ABC):
    """The flows of the agents, of a sysdump or of an export, for one consumer."""

    is_export = False

    @abstractmethod
    async def read_new(self, take: Callable[[Flow], None], wanted: FlowFilter, newest: int | None = None) -> Extent:
        """Pass on the wanted flows that have arrived since the last call. Raises InputError.

        With `newest`, `take` gets at most that many, oldest first. Without it, `take` gets all, in any order.
        """


class ReaderSource(FlowSource):
    """The flows of the agents or of a sysdump."""

    def __init__(self, reader: FlowReader) -> None:
        self._reader = reader
        self._cursor = 0

    async def read_new(self, take: Callable[[Flow], None], wanted: FlowFilter, newest: int | None = None) -> Extent:
        """Implement `FlowSource.read_new`."""
        page = await self._reader.read(self._cursor, wanted, _WHOLE_PAGE if newest is None else newest)
        self._cursor = page.cursor
        for flow in page.flows:
            take(flow)
        return Extent(page.nodes, page.omitted)


class _ExportSource(FlowSource):
    """The flows of exported files. The first call reads them all, because standard input can be read only once."""

    is_export = True

    def __init__(self, paths: Iterable[Path], world: World) -> None:
        self._unread: tuple[ExportedFiles, World] | None = (ExportedFiles(paths), world)
        self._extent = Extent(())

    async def read_new(self, take: Callable[[Flow], None], wanted: FlowFilter, newest: int | None = None) -> Extent:
        if self._unread is None:
            return self._extent._replace(omitted=0)
        files, world = self._unread
        self._unread = None
        flows: Iterable[Flow] = filter(wanted.matches, files.flows())
        left_out: dict[Ring, datetime] = {}
        omitted = 0
        if newest is not None:
            flows, omitted = _newest(flows, newest, left_out)
        for flow in flows:
            take(flow)
        nodes = [shortened(node, left_out) for node in files.nodes()]
        self._extent = Extent(with_absent(nodes, world), omitted, tuple(files.warnings()))
        return self._extent


def _newest(flows: Iterable[Flow], limit: int, left_out: dict[Ring, datetime]) -> tuple[list[Flow], int]:
    """Return the newest flows, oldest first, and the number of the others. `left_out` gets the times of those."""
    kept: list[tuple[datetime, int, Flow]] = []
    count = 0
    for count, flow in enumerate(flows, 1):
        heapq.heappush(kept, (flow.time, count, flow))
        if len(kept) > limit:
            _, _, oldest = heapq.heappop(kept)
            note_left_out(left_out, [oldest])
    return [flow for _, _, flow in sorted(kept)], count - len(kept)


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add `--flows`."""
    about = "read exported flows in place of the agents: a file, a directory, or - for standard input; can be repeated"
    parser.add_argument("--flows", type=Path, action="append", metavar="PATH", help=about)


def given(values: argparse.Namespace) -> list[Path]:
    """Return the paths of `--flows`."""
    paths = getattr(values, "flows", None) or []
    return [paths] if isinstance(paths, Path) else list(paths)


@asynccontextmanager
async def open_source(
    values: argparse.Namespace, scope: Scope, world: World | None = None
) -> AsyncIterator[FlowSource]:
    """Open the flows that a command line names. Raises InputError.

    `scope` limits what is collected from the agents. With a `world`, an export also reports the nodes that it lacks.
    """
    if paths := given(values):
        yield _ExportSource(paths, World() if world is None else world)
    else:
        async with open_reader(values, scope) as reader:
            yield ReaderSource(reader)


@asynccontextmanager
async def open_reader(values: argparse.Namespace, scope: Scope) -> AsyncIterator[FlowReader]:
    """Open the flows of the sysdump or of the cluster that a command line names. Raises InputError."""
    options = compile_options(await loading.find_installation(values))
    if values.from_dir is not None:
        yield archived_flows(values.from_dir)
        return
    port = getattr(values, "agent_port", AGENT_PORT)
    async with (
        api_server.of(values).connected() as connection,
        cluster_flows(connection, options, scope=scope, agent_port=port) as reader,
    ):
        values.lookup = getattr(values, "lookup", None) or getattr(reader, "lookup", None)
        yield reader


def require_recording(nodes: Sequence[NodeRecords]) -> None:
    """Raise InputError if no node records flows."""
    if not any(node.state in ("recording", "paused") for node in nodes):
        reasons = {node.reason for node in nodes} or {"No node has an agent."}
        raise InputError(reasons.pop() if len(reasons) == 1 else " ".join(shortcomings(nodes)))

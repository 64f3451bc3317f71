"""Starts the parts of a console, for the command and for the role."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from aiohttp import web

from ovnbridge.console.access import Access
from ovnbridge.console.connections import Connections
from ovnbridge.console.server import Console
from ovnbridge.console.snapshot import Snapshots
from ovnbridge.operations import loading
from ovnbridge.operations.flows.flow import FlowPage, NodeRecords
from ovnbridge.operations.flows.reader import FixedFlows, Scope
from ovnbridge.operations.flows.source import FlowSource, ReaderSource, given, open_source
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import remark

_SCOPE: Final = Scope(shared_backlog=200_000, keep=40_000, per_ring=True)
"""With up to ten nodes, a new console reads the whole rings of the default size."""


@asynccontextmanager
async def started(
    values: argparse.Namespace, access: Access, *, local: bool
) -> AsyncIterator[tuple[web.AppRunner, Snapshots]]:
    """Provide a console that still needs a site to listen on. `values` has the command's options. Raises InputError."""
    if values.from_dir is None:
        values.installation = values.namespace
        values.namespace = (await loading.find_installation(values)).pod_namespace
    async with AsyncExitStack() as stack:
        snapshots = Snapshots(values)
        stack.callback(snapshots.close)
        connections = Connections(await _flow_source(values, snapshots, stack))
        if connections.is_export:  # a wrong file is reported here, and not in the browser
            remark("reading the exported flows")
            await connections.refresh()
        console = Console(access, snapshots, connections, local=local)
        runner = web.AppRunner(console.application(), access_log=None, shutdown_timeout=1)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        yield runner, snapshots


async def _flow_source(values: argparse.Namespace, snapshots: Snapshots, stack: AsyncExitStack) -> FlowSource:
    """Open the flows. The other views also work for files of objects that have no flows. Raises InputError."""
    world = (await snapshots.get()).state.world if given(values) else None
    try:
        return await stack.enter_async_context(open_source(values, _SCOPE, world))
    except InputError as error:
        if values.from_dir is None or given(values):
            raise
        without_records = NodeRecords(node="the files", state="off", reason=str(error))
        return ReaderSource(FixedFlows(FlowPage(flows=(), cursor=0, nodes=(without_records,))))

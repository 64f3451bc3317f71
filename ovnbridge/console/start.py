"""Starts the parts of a console, for the command and for the role."""

from __future__ import annotations

import argparse
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from aiohttp import web

from ovnbridge.console.access import Access
from ovnbridge.console.connections import Connections
from ovnbridge.console.server import Console
from ovnbridge.console.snapshot import Snapshots
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import DEPLOYMENT
from ovnbridge.operations import loading
from ovnbridge.operations.flows.flow import FlowPage, NodeRecords
from ovnbridge.operations.flows.reader import FixedFlows, Scope
from ovnbridge.operations.flows.source import FlowSource, ReaderSource, given, open_source
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.output import remark
from ovnbridge.roles.controller_flags import flags_of

_SCOPE: Final = Scope(shared_backlog=200_000, keep=40_000, per_ring=True)
"""With up to ten nodes, a new console reads the whole rings of the default size."""


@asynccontextmanager
async def started(
    values: argparse.Namespace, access: Access, *, local: bool
) -> AsyncIterator[tuple[web.AppRunner, Snapshots]]:
    """Provide a console that still needs a site to listen on. `values` has the command's options. Raises InputError."""
    if values.from_dir is None:
        values.namespace = (
            values.namespace or os.environ.get("KUBE_OVN_NS") or os.environ.get("POD_NAMESPACE") or "kube-system"
        )
        if loading.given_flags(values) == values.rest:
            values.rest = [*await _running_flags(values), *values.rest]
        values.rest = [f"--pod-namespace={values.namespace}", *values.rest]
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


async def _running_flags(values: argparse.Namespace) -> list[str]:
    """Return the flags in the controller's Deployment, so that the user need not repeat them. Raises InputError."""
    connection = await open_connection(values.kubeconfig)
    try:
        deployment = await connection.get(DEPLOYMENT, values.namespace, "kube-ovn-controller")
    except ApiError as error:
        if error.status != 404:
            raise InputError(f"cannot read the controller's Deployment: {error.message}") from error
        remark(f"namespace {values.namespace} has no Deployment kube-ovn-controller: using the given flags alone")
        return []
    finally:
        await connection.close()
    flags = []
    for container in deployment["spec"]["template"]["spec"]["containers"]:
        flags += flags_of([*container.get("command", ()), *container.get("args", ())])
    return flags

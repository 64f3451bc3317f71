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
from ovnbridge.operations.flows.command import opened
from ovnbridge.operations.flows.coverage import with_absent
from ovnbridge.operations.flows.files import ExportedFiles, given
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowFilter, FlowPage, NodeRecords
from ovnbridge.operations.flows.reader import Scope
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
        if given(values):
            connections = await _of_export(values, snapshots)
        else:
            connections = await _of_source(values, stack)
        console = Console(access, snapshots, connections, local=local)
        runner = web.AppRunner(console.application(), access_log=None, shutdown_timeout=1)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        yield runner, snapshots


async def _of_source(values: argparse.Namespace, stack: AsyncExitStack) -> Connections:
    """Open the flows of the agents, or of a sysdump. Raises InputError."""
    try:
        return Connections(await stack.enter_async_context(opened(values, _SCOPE)))
    except InputError as error:
        if values.from_dir is None:
            raise
        reader = _OnlyNodes()
        reader.nodes = (NodeRecords(node="the files", state="off", reason=str(error)),)
        return Connections(reader)


async def _of_export(values: argparse.Namespace, snapshots: Snapshots) -> Connections:
    """Read exported files once. Raises InputError."""
    files = ExportedFiles(given(values))
    reader = _OnlyNodes()
    world = (await snapshots.get()).state.world
    connections = Connections(reader)
    remark("reading the exported flows")
    connections._take(files.flows())
    connections._from_export = True
    connections._warnings = tuple(files.warnings())
    reader.nodes = with_absent(files.nodes(), world)
    return connections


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


class _OnlyNodes:
    """A `FlowReader` that has the state of some nodes, and no flows."""

    def __init__(self) -> None:
        self.nodes: tuple[NodeRecords, ...] = ()

    async def read(self, after: int = 0, wanted: FlowFilter = EVERY_FLOW, limit: int = 1000) -> FlowPage:
        return FlowPage(flows=(), cursor=0, nodes=self.nodes)

"""Starts the parts of a console, for the command and for the role."""

from __future__ import annotations

import argparse
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from aiohttp import web

from ovnbridge.console.access import Access
from ovnbridge.console.connections import Connections
from ovnbridge.console.server import Console
from ovnbridge.console.snapshot import Snapshots
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import DEPLOYMENT
from ovnbridge.operations import loading
from ovnbridge.operations.flows.command import opened
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowFilter, FlowPage, FlowReader, NodeRecords
from ovnbridge.operations.flows.reader import Scope
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.output import remark
from ovnbridge.roles.controller_flags import flags_of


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
        reader: FlowReader
        try:
            reader = await stack.enter_async_context(opened(values, Scope()))
        except InputError as error:
            if values.from_dir is None:
                raise
            reader = _NoFlows(str(error))
        snapshots = Snapshots(values)
        stack.callback(snapshots.close)
        console = Console(access, snapshots, Connections(reader), local=local)
        runner = web.AppRunner(console.application(), access_log=None, shutdown_timeout=1)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        yield runner, snapshots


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
    containers = deployment["spec"]["template"]["spec"]["containers"]
    return [flag for one in containers for flag in flags_of([*one.get("command", ()), *one.get("args", ())])]


class _NoFlows:
    """The reader of files that have no flow records."""

    def __init__(self, reason: str) -> None:
        self._page = FlowPage(flows=(), cursor=0, nodes=(NodeRecords(node="the files", state="off", reason=reason),))

    async def read(self, after: int = 0, wanted: FlowFilter = EVERY_FLOW, limit: int = 1000) -> FlowPage:
        return self._page

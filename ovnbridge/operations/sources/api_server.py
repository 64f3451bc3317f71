"""The one way in which a command names a cluster: `--kubeconfig` and `--context`, with kubectl's defaults."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.credentials import Credentials
from ovnbridge.operations.sources.files import InputError


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add `--kubeconfig` and `--context`."""
    about = "kubeconfig of the cluster (default: $KUBECONFIG or ~/.kube/config)"
    parser.add_argument("--kubeconfig", default="", metavar="FILE", help=about)
    parser.add_argument("--context", default="", help="the kubeconfig's context (default: its current one)")


async def open_connection(kubeconfig: str, *, context: str = "", kind: type[Connection] = Connection) -> Connection:
    """Connect to the API server. Raises InputError."""
    try:
        return await kind.open(kubeconfig=kubeconfig or None, context=context or None)
    except (ApiError, OSError, ValueError) as error:
        raise InputError(f"no Kubernetes API: {getattr(error, 'message', error)}") from error


class ApiServer:
    """Opens connections in any event loop. It logs in once, because a login plug-in can be slow or ask the user."""

    def __init__(self, kubeconfig: str, context: str = "") -> None:
        self.kubeconfig = kubeconfig
        self.context = context
        self._credentials: Credentials | None = None

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[Connection]:
        """Provide a connection during the block. Raises InputError."""
        if self._credentials is None:
            connection = await open_connection(self.kubeconfig, context=self.context)
            self._credentials = connection.credentials
        else:
            connection = Connection(credentials=self._credentials)
        try:
            yield connection
        finally:
            await connection.close()


def of(values: argparse.Namespace) -> ApiServer:
    """Return the API server that a command line names."""
    if not hasattr(values, "api_server"):
        values.api_server = ApiServer(values.kubeconfig, getattr(values, "context", ""))
    server: ApiServer = values.api_server
    return server


def cluster_line(connection: Connection) -> str:
    """Return the line with which a command begins if it may change the cluster."""
    context = connection.credentials.context
    return f"the cluster is {connection.url}" + (f" (context {context})" if context else "")

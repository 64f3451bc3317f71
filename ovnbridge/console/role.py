"""The console role: serves the console in the cluster, over TLS, to Kubernetes users."""

from __future__ import annotations

import argparse
import asyncio
import ssl
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from aiohttp import web

from ovnbridge.console.access import KubernetesAccess
from ovnbridge.console.command import PORT
from ovnbridge.console.start import started
from ovnbridge.observe.log import logger
from ovnbridge.operations.plans.node import AGENT_PORT
from ovnbridge.operations.sources.files import InputError
from ovnbridge.pki.openssl import CertificateError
from ovnbridge.pki.serving import KeyPair, load_key_pair, make_key_pair, read_key_pair
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, Unusable

log = logger(__name__)

_RELOAD_SECONDS: Final = 30.0
FLAGS: Final = (
    Flag("console-port", PORT, "port of the console (HTTPS)", int),
    Flag("console-address", "", "address to listen on; all addresses when empty"),
    Flag("console-cert-dir", "", "directory of tls.crt and tls.key; without it, the certificate is self-signed"),
    Flag("console-namespace", "kube-system", "namespace in which ovnbridge is installed", env="POD_NAMESPACE"),
    Flag("agent-port", AGENT_PORT, "port of node agents whose pods specify none", int),
)


class _Role:
    name = "console"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the port."""
        if not 0 < settings.console_port < 65536:
            yield f"--console-port {settings.console_port}: a port is a number from 1 to 65535"

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Serve until cancelled. OVN's addresses come from the environment, as for the operator commands."""
        values = argparse.Namespace(
            command="console",
            from_dir=None,
            nb=None,
            sb="",
            rest=[],
            kubeconfig=settings.kubeconfig,
            namespace=settings.console_namespace,
            agent_port=settings.agent_port,
        )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        directory = settings.console_cert_dir
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        try:
            names = (f"ovnbridge-console.{values.namespace}.svc", "localhost")
            pair = read_key_pair(Path(directory)) if directory else await make_key_pair(names)
            load_key_pair(context, pair)
        except CertificateError as error:
            raise Unusable(f"--console-cert-dir: {error}") from error
        try:
            async with started(values, KubernetesAccess(await shared.connection()), local=False) as (runner, _):
                await web.TCPSite(runner, settings.console_address, settings.console_port, ssl_context=context).start()
                log.info("console listening", port=settings.console_port)
                if directory:
                    await _reload(context, Path(directory), pair)
                else:
                    await asyncio.Event().wait()
        except InputError as error:
            raise Unusable(str(error)) from error


async def _reload(context: ssl.SSLContext, directory: Path, known: KeyPair) -> None:
    """Load a renewed certificate, until cancelled."""
    while True:
        await asyncio.sleep(_RELOAD_SECONDS)
        try:
            current = read_key_pair(directory)
            if current != known:
                load_key_pair(context, current)
                known = current
        except CertificateError as error:
            log.warning("certificate not loaded", directory=directory, error=error)


role = _Role()

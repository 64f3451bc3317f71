"""Starts the webhook's server once it has a certificate, and keeps the certificate and the caBundle current.

The certificate comes from `--cert-dir`, which is reloaded when it changes. Without one, the replicas share a
self-signed certificate through a Secret and inject it as the caBundle, so cert-manager is not needed.
"""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from typing import Final

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.observe.log import logger
from ovnbridge.pki.openssl import CertificateError
from ovnbridge.pki.serving import read_key_pair, shared_key_pair
from ovnbridge.webhook.server import AdmissionServer, inject

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0


async def serve_with_certificate(server: AdmissionServer, settings: argparse.Namespace, connection: Connection) -> None:
    """Serve with the certificate in --cert-dir, or else with a self-signed one, until cancelled."""
    directory = Path(settings.cert_dir)
    while True:
        try:
            server.use(read_key_pair(directory))
            await server.listen("", settings.port)
            await server.follow(directory)
        except CertificateError as error:
            if not settings.inject_ca:
                log.warning("waiting for a certificate", directory=directory, error=error)
                await asyncio.sleep(_RETRY_SECONDS)
                continue
        break
    await _serve_self_signed(server, settings, connection)


async def _serve_self_signed(server: AdmissionServer, settings: argparse.Namespace, connection: Connection) -> None:
    service = settings.webhook_service
    namespace = settings.pod_namespace
    names = tuple(f"{service}{end}" for end in (f".{namespace}.svc", f".{namespace}.svc.cluster.local", ""))
    while True:
        try:
            pair = await shared_key_pair(connection, namespace, settings.webhook_secret, names)
            server.use(pair)
            if not server.port:
                await server.listen("", settings.port)
            if not await inject(connection, settings.webhook_configuration, pair.certificate):
                log.warning("no webhook configuration", configuration=settings.webhook_configuration)
                await asyncio.sleep(_RETRY_SECONDS)  # the manifest may not be fully applied yet
                continue
        except (ApiError, CertificateError) as error:
            log.warning("cannot set up the webhook certificate", error=error)
            await asyncio.sleep(_RETRY_SECONDS)
            continue
        # Applying the manifest again removes the caBundle, so check periodically.
        await asyncio.sleep(_RETRY_SECONDS * 6)

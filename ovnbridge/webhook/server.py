"""Serves admission reviews over HTTPS, and injects the caBundle into the webhook configuration."""

from __future__ import annotations

import asyncio
import base64
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from aiohttp import web

from ovnbridge.former import former_names
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import Resource
from ovnbridge.observe.log import logger
from ovnbridge.pki.openssl import CertificateError
from ovnbridge.pki.serving import KeyPair, load_key_pair, read_key_pair

log = logger(__name__)

CONFIGURATION: Final = Resource(
    "admissionregistration.k8s.io",
    "v1",
    "validatingwebhookconfigurations",
    "ValidatingWebhookConfiguration",
    False,
)
LARGEST_REVIEW: Final = 8 << 20
"""The size limit of a review, which has two JSON versions of an object of at most 1.5 MiB each."""
_CACHE_DELAY_SECONDS: Final = 0.5
_RELOAD_SECONDS: Final = 30.0


async def inject(connection: Connection, configuration: str, authority: bytes) -> bool:
    """Set the caBundle of every webhook in the configuration. Return whether the configuration exists."""
    bundle = base64.b64encode(authority).decode()
    try:
        existing = await connection.get(CONFIGURATION, "", configuration)
        webhooks = existing.get("webhooks") or []
        patch: list[dict[str, Any]] = []
        for index, webhook in enumerate(webhooks):
            if webhook["clientConfig"].get("caBundle") != bundle:
                path = f"/webhooks/{index}"
                patch.append({"op": "test", "path": f"{path}/name", "value": webhook["name"]})
                patch.append({"op": "add", "path": f"{path}/clientConfig/caBundle", "value": bundle})
        if patch:
            await connection.patch(CONFIGURATION, "", configuration, patch, kind="json")
            log.info("caBundle injected", configuration=configuration)
    except ApiError as error:
        if error.status != 404:
            raise
        return False
    return True


class AdmissionServer:
    """Serves `answer(body) -> body` on POST `/validating`. `answer` raises `malformed` for an invalid review.

    If `may_be_stale(body, reply)`, the server answers again once the cache has had time to catch up.
    `restrict` answers POST `/restricting`, and needs no cache.
    """

    def __init__(
        self,
        answer: Callable[[bytes], bytes],
        *,
        malformed: type[Exception],
        unready: Callable[[], str | None],
        observe: Callable[[float], None] = lambda seconds: None,
        may_be_stale: Callable[[bytes, bytes], bool] = lambda body, reply: False,
        restrict: Callable[[bytes], Awaitable[bytes]] | None = None,
    ) -> None:
        self._restrict = restrict
        self._may_be_stale = may_be_stale
        self._answer = answer
        self._malformed = malformed
        self._unready = unready
        self._observe = observe
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.minimum_version = ssl.TLSVersion.TLSv1_2
        self._runner: web.AppRunner | None = None
        self.port = 0

    def use(self, pair: KeyPair) -> None:
        """Use this certificate for new connections. Raises CertificateError."""
        load_key_pair(self._context, pair)

    async def follow(self, directory: Path) -> None:
        """Load the certificate from a directory, and reload it when it changes, until cancelled."""
        known: KeyPair | None = None
        while True:
            try:
                current = read_key_pair(directory)
                if current != known:
                    self.use(current)
                    known = current
                    log.info("certificate loaded", directory=directory)
            except CertificateError as error:
                # Only one of the two files may have been replaced yet. Keep the current certificate.
                log.warning("certificate not loaded", directory=directory, error=error)
            await asyncio.sleep(_RELOAD_SECONDS)

    async def listen(self, host: str, port: int) -> None:
        """Start serving. Raises OSError if the address cannot be bound."""
        app = web.Application(client_max_size=LARGEST_REVIEW)
        app.router.add_post("/validating", self._review)
        app.router.add_post("/restricting", self._review_account)
        self._runner = web.AppRunner(app, access_log=None)
        await self._runner.setup()
        await web.TCPSite(self._runner, host, port, ssl_context=self._context, reuse_address=True).start()
        self.port = int(self._runner.addresses[0][1])
        log.info("webhook listening", address=host, port=self.port)

    async def close(self) -> None:
        """Stop serving."""
        if self._runner is not None:
            await self._runner.cleanup()
            self._runner = None

    async def _review(self, request: web.Request) -> web.Response:
        body = await request.read()
        unready = self._unready()
        if unready is not None:
            # Validation needs a synced cache. Until then, the configuration's failurePolicy applies.
            return web.Response(status=503, text=f"{unready}\n")
        began = asyncio.get_running_loop().time()
        try:
            reply = self._answer(body)
            if self._may_be_stale(body, reply):
                await asyncio.sleep(_CACHE_DELAY_SECONDS)
                reply = self._answer(body)
        except self._malformed as error:
            return web.Response(status=400, text=f"{error}\n")
        self._observe(asyncio.get_running_loop().time() - began)
        return web.Response(body=reply, content_type="application/json")

    async def _review_account(self, request: web.Request) -> web.Response:
        if self._restrict is None:
            raise web.HTTPNotFound
        try:
            reply = await self._restrict(await request.read())
        except self._malformed as error:
            return web.Response(status=400, text=f"{error}\n")
        except ApiError as error:
            return web.Response(status=503, text=f"cannot read the pod of the token: {error}\n")
        return web.Response(body=reply, content_type="application/json")


former_names(
    __name__,
    CertificateError="ovnbridge.pki.openssl:CertificateError",
    SECRET="ovnbridge.pki.serving:SECRET",
    KeyPair="ovnbridge.pki.serving:KeyPair",
    make_key_pair="ovnbridge.pki.serving:make_key_pair",
    read_key_pair="ovnbridge.pki.serving:read_key_pair",
    shared_key_pair="ovnbridge.pki.serving:shared_key_pair",
)

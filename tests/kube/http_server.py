"""An HTTP server with a scripted handler, and a `Connection` to it."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web
from kube_harness import config
from ovnbridge_lab.certificates import CertificateAuthority

from ovnbridge.kube.connection import Connection

Handler = Callable[[web.Request], Any]


@asynccontextmanager
async def serving(handler: Handler, context: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        result = handler(request)  # type: ignore[arg-type]
        return await result if asyncio.iscoroutine(result) else result

    runner = web.ServerRunner(web.Server(handle), shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    port = runner.addresses[0][1]
    try:
        yield f"{'https' if context else 'http'}://127.0.0.1:{port}"
    finally:
        await runner.cleanup()


@asynccontextmanager
async def connected(handler: Handler, user: dict[str, Any] | None = None, **options: Any) -> AsyncIterator[Connection]:
    async with serving(handler) as url:
        kubeconfig = config(url)
        if user is not None:
            kubeconfig["users"][0]["user"] = user
        connection = await Connection.open(kubeconfig=kubeconfig, **options)
        try:
            yield connection
        finally:
            await connection.close()


def answer(code: int, body: Any, **headers: str) -> Handler:
    names = {name.replace("_", "-"): value for name, value in headers.items()}
    if isinstance(body, dict):
        return lambda request: web.json_response(body, status=code, headers=names)
    return lambda request: web.Response(body=body, status=code, headers=names)


def server_context(authority: CertificateAuthority, *names: str) -> ssl.SSLContext:
    made = authority.server("server", names)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(authority.certificate))
    context.load_cert_chain(made.certificate, made.key)
    context.verify_mode = ssl.CERT_OPTIONAL
    return context

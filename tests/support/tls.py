"""TLS servers on the loopback address, for the tests of clients."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import cache

from aiohttp import web
from aiohttp.test_utils import TestServer

from ovnbridge.pki.openssl import make_self_signed
from ovnbridge.pki.serving import KeyPair, load_key_pair

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


@cache
def key_pair(name: str, owner: str = "") -> KeyPair:
    """Return a self-signed certificate for a DNS name. Each owner has another one."""
    return KeyPair(*make_self_signed((name,)))


@asynccontextmanager
async def server(handler: Handler, pair: KeyPair | None) -> AsyncIterator[str]:
    """Answer each request with a handler, by TLS if there is a key pair. Yield the URL, whose host is `localhost`."""
    context = None
    if pair is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        load_key_pair(context, pair)
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", handler)
    running = TestServer(application)
    await running.start_server(ssl=context)
    try:
        yield f"{running.scheme}://localhost:{running.port}"
    finally:
        await running.close()

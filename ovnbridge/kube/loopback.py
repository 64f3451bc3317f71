"""Serves the Kubernetes API on loopback, for a program that ovnbridge starts."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable

from aiohttp import web

from ovnbridge.kube.connection import MAX_LINE_BYTES, ApiError


@contextlib.asynccontextmanager
async def serving(forward: Callable[[web.Request, str], Awaitable[web.Response]]) -> AsyncIterator[str]:
    """Yield a URL whose requests go to `forward`, each with its path in the API.

    The URL gives the user's rights, so it has a secret path. Keep it out of command lines.
    """
    prefix = f"/{secrets.token_hex(16)}"

    async def answer(request: web.Request) -> web.Response:
        try:
            return await forward(request, request.raw_path.removeprefix(prefix))
        except ApiError as error:
            return web.Response(status=error.status or 502, text=error.message)

    application = web.Application(client_max_size=MAX_LINE_BYTES)
    application.router.add_route("*", prefix + "/{path:.*}", answer)
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}{prefix}"
    finally:
        await runner.cleanup()

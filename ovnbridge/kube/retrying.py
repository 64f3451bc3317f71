"""A connection for the commands that must not stop halfway, such as a migration.

It sends few requests at once, and repeats one after a timeout or a server's error. A write can therefore arrive twice,
so the caller's writes must be repeatable. A server that has never answered gets no second try: its address, its
certificate or the login is probably wrong.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any, Final, TypeVar

import aiohttp
from aiohttp import web
from yarl import URL

from ovnbridge.kube import loopback
from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.connection import ApiError, Connection, WebSocket
from ovnbridge.retry import Backoff

T = TypeVar("T")
_MAX_AT_ONCE: Final = 8
_RETRIES: Final = 8
_TEMPORARY: Final = (429, 500, 502, 503, 504)


class RetryingConnection(Connection):
    """Has the methods of `Connection`. A watch is not repeated."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._slots = asyncio.Semaphore(_MAX_AT_ONCE)
        self._has_answered = False

    async def request(self, method: str, path: str, **options: Any) -> bytes:
        """Send a request, and return the body of its 2xx reply. Raises ApiError."""
        return await self._repeated(partial(super().request, method, path, **options))

    async def websocket(self, path: str, params: Sequence[tuple[str, str]], protocol: str) -> WebSocket:
        """Open a WebSocket, which the caller closes. Raises ApiError."""
        return await self._repeated(partial(super().websocket, path, params, protocol))

    def _answered(self) -> None:
        super()._answered()
        self._has_answered = True

    async def _repeated(self, send: Callable[[], Awaitable[T]]) -> T:
        backoff = Backoff(first=0.2, longest=10.0)
        async with self._slots:
            for _ in range(_RETRIES):
                try:
                    return await send()
                except ApiError as error:
                    if error.status not in _TEMPORARY and not (error.unreachable and self._has_answered):
                        raise
                    await asyncio.sleep(error.retry_after or backoff.next())
            return await send()

    def proxy(self) -> AbstractAsyncContextManager[str]:
        """Provide a URL through which a program that repeats nothing, such as Helm, uses this connection."""
        return loopback.serving(lambda request, path: self._repeated(partial(self._forward, request, path)))

    async def _forward(self, request: web.Request, path: str) -> web.Response:
        passed = ("Accept", "Content-Type", "User-Agent")
        headers = {name: request.headers[name] for name in passed if name in request.headers}
        options = {
            **self._options,
            "data": await request.read() or None,
            "timeout": self._client_timeout(self._timeout),
        }
        url = URL(self.url + path, encoded=True)
        try:
            await self._credentials.authorize(headers)
            async with self._session.request(request.method, url, headers=headers, **options) as reply:
                body = await reply.read()
        except (CredentialsError, aiohttp.ClientError, OSError) as error:
            raise ApiError(0, "Unreachable", repr(error)) from error
        if reply.status in _TEMPORARY:
            raise ApiError(reply.status, reply.reason or "", body.decode(errors="replace"))
        return web.Response(
            status=reply.status, body=body, headers={"Content-Type": reply.headers.get("Content-Type", "")}
        )

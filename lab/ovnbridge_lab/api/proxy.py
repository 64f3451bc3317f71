"""The subresource `nodes/proxy`, through which a client on the host reaches the agents of the lab's nodes."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Awaitable, Callable
from http.client import HTTPException, HTTPResponse
from typing import TypeAlias

from aiohttp import web

from .errors import ApiError

Dial: TypeAlias = Callable[[str, int], Awaitable[socket.socket]]
"""Connects to a port of a node, given by name. Raises OSError."""
PATH = re.compile(r"/api/v1/nodes/(?:(?P<scheme>https?):)?(?P<node>[^:/]+):(?P<port>\d{1,5})/proxy(?P<rest>/.*)")
_SECONDS = 10.0


async def forward(request: web.BaseRequest, target: re.Match[str], dial: Dial) -> web.Response:
    """Send a request to a node without its headers, and return the node's reply."""
    if target["scheme"] == "https":
        raise ApiError(503, "the embedded API server does not proxy TLS")
    body = await request.read()
    head = f"{request.method} {target['rest']} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
    try:
        opened = await dial(target["node"], int(target["port"]))
        return await asyncio.to_thread(_exchange, opened, head.encode() + body)
    except (OSError, OverflowError, HTTPException) as error:
        raise ApiError(503, f"error trying to reach service: {error}") from error


def _exchange(opened: socket.socket, message: bytes) -> web.Response:
    with opened:
        opened.settimeout(_SECONDS)
        opened.sendall(message)
        with HTTPResponse(opened) as reply:
            reply.begin()
            kind = reply.headers.get_content_type()
            return web.Response(status=reply.status, body=reply.read(), content_type=kind)

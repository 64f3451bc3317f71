"""Runs a command in a container through the API server, as `kubectl exec` does.

The first byte of each WebSocket message is the number of its stream. This version of the protocol cannot close standard
input, so a command that gets input must know its length, as `head -c LENGTH` does.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import aiohttp

from ovnbridge.kube.connection import Connection, WebSocket, object_path
from ovnbridge.kube.wire import UNREADABLE, statuses
from ovnbridge.model.resource import POD

_PROTOCOL: Final = "v4.channel.k8s.io"
_STDIN: Final = 0
_STDOUT: Final = 1
_STDERR: Final = 2
_STATUS: Final = 3
_PING_SECONDS: Final = 20.0
_CHUNK_BYTES: Final = 16 << 10


class CommandFailed(Exception):
    """A command in a container has failed, or its end is unknown. `output` is what it has printed."""

    def __init__(self, message: str, output: bytes = b"") -> None:
        super().__init__(message)
        self.output = output


async def _receive(socket: WebSocket) -> bytes:
    """Return the next message, or nothing. A proxy closes a silent connection, so a ping fills a long pause."""
    try:
        message = await socket.receive(_PING_SECONDS)
    except TimeoutError:
        await socket.ping()
        return b""
    return message.data if message.type is aiohttp.WSMsgType.BINARY else b""


async def execute(
    connection: Connection,
    namespace: str,
    pod: str,
    container: str,
    command: Sequence[str],
    *,
    stdin: bytes = b"",
    timeout: float = 300.0,
) -> bytes:
    """Run a command and return its standard output. Raises ApiError, CommandFailed."""
    params = [("container", container), ("stdout", "true"), ("stderr", "true")]
    params += [("command", word) for word in command]
    if stdin:
        params.append(("stdin", "true"))
    subject = f"{command[0]} in pod {pod}"
    streams: defaultdict[int, bytearray] = defaultdict(bytearray)
    try:
        async with asyncio.timeout(timeout):
            path = object_path(POD, namespace, pod, "exec")
            async with await connection.websocket(path, params, _PROTOCOL) as socket:
                for start in range(0, len(stdin), _CHUNK_BYTES):
                    await socket.send_bytes(bytes([_STDIN]) + stdin[start : start + _CHUNK_BYTES])
                while not socket.closed:
                    data = await _receive(socket)
                    if data:
                        streams[data[0]] += data[1:]
    except TimeoutError:
        raise CommandFailed(f"{subject} has not ended within {timeout:g} s") from None
    except (aiohttp.ClientError, OSError) as error:
        raise CommandFailed(f"{subject}: {error}") from error
    output = bytes(streams[_STDOUT])
    try:
        status = statuses.decode(streams[_STATUS])
    except UNREADABLE:
        raise CommandFailed(f"{subject}: the connection ended before the command") from None
    if status.message:
        errors = " ".join(streams[_STDERR].decode(errors="replace").split())
        raise CommandFailed(f"{subject}: {errors[-500:] or status.message}", output)
    return output

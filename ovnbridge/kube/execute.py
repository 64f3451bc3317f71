"""Runs a command in a container through the API server, as `kubectl exec` does.

The first byte of each WebSocket message is the number of its stream. This version of the protocol cannot close standard
input, so a command that gets input must know its length, as `head -c LENGTH` does.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, closing
from socket import socketpair
from typing import Final, TypeAlias

import aiohttp

from ovnbridge.kube.connection import Connection, WebSocket, object_path
from ovnbridge.kube.wire import UNREADABLE, statuses
from ovnbridge.model.resource import POD

Streams: TypeAlias = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_ATTACH_SECONDS: Final = 20.0
_ATTACHED: Final[set[asyncio.Task[None]]] = set()
"""The event loop itself keeps no task alive."""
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


async def _start(
    connection: Connection, namespace: str, pod: str, container: str, command: Sequence[str], *, has_input: bool
) -> WebSocket:
    params = [("container", container), ("stdout", "true"), ("stderr", "true")]
    params += [("command", word) for word in command]
    if has_input:
        params.append(("stdin", "true"))
    return await connection.websocket(object_path(POD, namespace, pod, "exec"), params, _PROTOCOL)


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
    subject = f"{command[0]} in pod {pod}"
    streams: defaultdict[int, bytearray] = defaultdict(bytearray)
    try:
        async with asyncio.timeout(timeout):
            async with await _start(connection, namespace, pod, container, command, has_input=bool(stdin)) as socket:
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


async def attach(
    connecting: AbstractAsyncContextManager[Connection],
    namespace: str,
    pod: str,
    container: str,
    command: Sequence[str],
) -> Streams:
    """Start a command that prints one byte when it is ready, and return its further output and its input.

    Closing the writer ends the command and the connection. Raises ApiError, CommandFailed.
    """
    near, far = socketpair()
    reader, writer = await asyncio.open_connection(sock=near, limit=4 << 20)
    far_end = await asyncio.open_connection(sock=far)

    async def run() -> None:
        with closing(far_end[1]):
            async with connecting as connection:
                socket = await _start(connection, namespace, pod, container, command, has_input=True)
                async with socket:
                    await _join(socket, *far_end)

    task = asyncio.create_task(run(), name=f"command in pod {pod}")
    _ATTACHED.add(task)
    task.add_done_callback(_forget)
    try:
        async with asyncio.timeout(_ATTACH_SECONDS):
            if not await reader.read(1):
                await task
    except BaseException as error:
        writer.close()
        task.cancel()
        if isinstance(error, TimeoutError | aiohttp.ClientError | OSError):
            raise CommandFailed(f"pod {pod}: {str(error) or 'no answer'}") from error
        raise
    return reader, writer


def _forget(task: asyncio.Task[None]) -> None:
    _ATTACHED.discard(task)
    if not task.cancelled():
        task.exception()  # The reader has seen the end of its stream.


async def _join(socket: WebSocket, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy in both directions until one side ends. Raises CommandFailed, with the command's error output."""

    async def send() -> None:
        try:
            while data := await reader.read(_CHUNK_BYTES):
                await socket.send_bytes(bytes([_STDIN]) + data)
        finally:
            await socket.close()

    errors = b""
    sending = asyncio.create_task(send())
    sending.add_done_callback(_forget)
    try:
        while not socket.closed:
            data = await _receive(socket)
            if data[:1] == bytes([_STDOUT]):
                writer.write(data[1:])
                await writer.drain()
            else:
                errors = errors or data[1:]
    finally:
        sending.cancel()
    raise CommandFailed(" ".join(errors.decode(errors="replace").split())[-500:] or "the command has ended")

"""Holds both ends of connections between network namespaces, and tells whether each survived, was reset, or hangs."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import itertools
import socket
import time
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, Final, Self

from ovnbridge.node.linux import netns
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.processes import SLOWDOWN

PORT: Final = 7000
_PAUSE: Final = 0.05 * SLOWDOWN**2
"""A guest kernel has one processor for all nodes, and would do nothing but forward these packets."""
_ATTEMPT_SECONDS: Final = 1.0 * SLOWDOWN
_OPENING_SECONDS: Final = 30 * SLOWDOWN
_HANGS_AFTER: Final = 15 * SLOWDOWN
_TOKEN_BYTES: Final = 8


class Use(enum.Enum):
    """What a connection does during a migration, and which end speaks first afterwards."""

    BUSY = "busy"
    CLIENT_FIRST = "idle, client first"
    SERVER_FIRST = "idle, server first"
    DOWNLOAD = "idle, client only receives"
    DATAGRAMS = "UDP, server first"
    BUSY_DATAGRAMS = "UDP, busy"

    @property
    def is_udp(self) -> bool:
        return self in (Use.DATAGRAMS, Use.BUSY_DATAGRAMS)


class Result(enum.Enum):
    """The state of a connection after a migration."""

    SURVIVED = "survived"
    RESET = "reset"
    HUNG = "hung"


@dataclass
class _End:
    send: Callable[[bytes], object]
    receive: Callable[[], Awaitable[bytes]]


@dataclass
class Connection:
    """`silence` is the longest time between two answers of a busy UDP flow. TCP's backoff would double it."""

    use: Use
    client: _End
    server: _End
    silence: float = 0.0
    _busy: asyncio.Task[None] | None = field(default=None, init=False)
    _is_ending: bool = field(default=False, init=False)

    def start(self) -> None:
        """Start the traffic of a busy connection."""
        if self.use is Use.BUSY:
            self._busy = asyncio.create_task(self._keep_busy())
        elif self.use is Use.BUSY_DATAGRAMS:
            self._busy = asyncio.create_task(self._keep_sending())

    async def _keep_busy(self) -> None:
        while True:
            is_last = self._is_ending
            await _exchange(self.client, self.server)
            if is_last:
                return
            await asyncio.sleep(_PAUSE)

    async def _keep_sending(self) -> None:
        """Send at a steady rate, whether or not answers come."""

        async def send() -> None:
            while True:
                with contextlib.suppress(BlockingIOError):
                    self.client.send(b".")
                await asyncio.sleep(_PAUSE)

        async def echo() -> None:
            while True:
                with contextlib.suppress(BlockingIOError):
                    self.server.send(await self.server.receive())

        tasks = [asyncio.create_task(work) for work in (send(), echo(), self._time_answers())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            for task in tasks:
                task.cancel()

    async def _time_answers(self) -> None:
        while not self._is_ending:
            since = time.monotonic()
            await self.client.receive()
            self.silence = max(self.silence, time.monotonic() - since)

    async def result(self) -> Result:
        """Send in both directions once more. A busy connection is idle afterwards."""
        self._is_ending = True
        ends = (self.client, self.server) if self.use in (Use.BUSY, Use.CLIENT_FIRST) else (self.server, self.client)
        exchange = {Use.DATAGRAMS: _exchange_datagrams, Use.DOWNLOAD: _deliver}.get(self.use, _exchange)
        busy, self._busy = self._busy, None
        try:
            await asyncio.wait_for(busy or exchange(*ends), _HANGS_AFTER)
        except TimeoutError:
            return Result.HUNG
        except ConnectionError:
            return Result.RESET
        return Result.SURVIVED

    def stop(self) -> None:
        """End the traffic."""
        if self._busy is not None:
            self._busy.cancel()


async def _exchange(first: _End, second: _End) -> None:
    """Send a byte there and back. Raises ConnectionError if the end that waits for its answer gets a reset."""

    async def echo() -> None:
        with contextlib.suppress(OSError):
            second.send(await second.receive())

    first.send(b".")
    echoing = asyncio.create_task(echo())
    try:
        if not await first.receive():
            raise ConnectionResetError
    finally:
        echoing.cancel()


async def _deliver(sender: _End, receiver: _End) -> None:
    """Send a byte one way. Raises ConnectionError if the receiver gets a reset."""
    with contextlib.suppress(ConnectionError):
        sender.send(b".")
    if not await receiver.receive():
        raise ConnectionResetError


async def _exchange_datagrams(first: _End, second: _End) -> None:
    """Repeat a lost datagram, as TCP does with a segment."""
    while True:
        with contextlib.suppress(TimeoutError):
            return await asyncio.wait_for(_exchange(first, second), _ATTEMPT_SECONDS)


class Connections(contextlib.AsyncExitStack):
    """Listens on `PORT`, opens connections, and closes all of them at the end."""

    def __init__(self) -> None:
        super().__init__()
        self._tokens = itertools.count()
        self._accepted: dict[bytes, asyncio.Future[_End]] = {}

    async def __aenter__(self) -> Self:
        return self

    def _socket(self, path: str, host: str, kind: int) -> socket.socket:
        with netns.entered(path):
            made = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind | socket.SOCK_NONBLOCK)
        return self.enter_context(made)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self.push_async_callback(asyncio.wait, [task])
        self.callback(task.cancel)

    def listen(self, path: str) -> None:
        """Serve TCP and UDP in a network namespace, in both families."""
        stream, datagrams = (self._socket(path, "::", kind) for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM))
        for listener in (stream, datagrams):
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("::", PORT))
        stream.listen(256)
        self._spawn(self._accept(stream))
        self._spawn(self._sort_datagrams(datagrams))

    async def _accept(self, listener: socket.socket) -> None:
        async def identify(end: _End) -> None:
            with contextlib.suppress(OSError):
                self._found(await end.receive(), end)

        while True:
            accepted, _ = await asyncio.get_running_loop().sock_accept(listener)
            self._spawn(identify(_end(self.enter_context(accepted))))

    async def _sort_datagrams(self, listener: socket.socket) -> None:
        queues: dict[Any, asyncio.Queue[bytes]] = {}

        def end_for(peer: Any) -> _End:
            queues[peer] = asyncio.Queue()
            return _End(lambda data: listener.sendto(data, peer), queues[peer].get)

        while True:
            data, peer = await asyncio.get_running_loop().sock_recvfrom(listener, _TOKEN_BYTES)
            if len(data) == _TOKEN_BYTES:
                self._found(data, end_for(peer))
            elif peer in queues:
                queues[peer].put_nowait(data)

    def _found(self, token: bytes, end: _End) -> None:
        waiting = self._accepted.pop(token, None)
        if waiting is not None and not waiting.done():
            waiting.set_result(end)

    async def open(self, path: str, address: tuple[str, int], use: Use) -> Connection:
        """Connect from a network namespace, as often as it takes. Raises LabError if the address stays silent."""
        deadline = time.monotonic() + _OPENING_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                return await asyncio.wait_for(self._attempt(path, address, use), _ATTEMPT_SECONDS)
            await asyncio.sleep(_PAUSE)
        raise LabError(f"{address} does not answer {path} ({use.value})")

    async def _attempt(self, path: str, address: tuple[str, int], use: Use) -> Connection:
        loop = asyncio.get_running_loop()
        client = self._socket(path, address[0], socket.SOCK_DGRAM if use.is_udp else socket.SOCK_STREAM)
        token = next(self._tokens).to_bytes(_TOKEN_BYTES)
        accepted = self._accepted[token] = loop.create_future()
        try:
            await loop.sock_connect(client, address)
            client.send(token)
            connection = Connection(use, _end(client), await accepted)
            await _exchange(connection.server, connection.client)
        except BaseException:
            client.close()
            raise
        self.callback(connection.stop)
        return connection


def _end(connected: socket.socket) -> _End:
    return _End(connected.send, lambda: asyncio.get_running_loop().sock_recv(connected, _TOKEN_BYTES))

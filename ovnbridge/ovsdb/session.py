"""JSON-RPC over one connection: requests, notifications and inactivity probes.

Replies and notifications are handled in the order in which the server sent them, so a transaction's update is applied
before its reply is seen. The server's probes are answered even during a long load. When the queue is full, reading
stops, which applies back-pressure.
"""

from __future__ import annotations

import asyncio
import gc
import re
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

import msgspec

from ovnbridge.ovsdb.errors import ProtocolError, RequestError, SessionLost, Unsendable
from ovnbridge.ovsdb.framing import Framer, FramingError

NotificationHandler: TypeAlias = Callable[[str, list[Any]], Awaitable[None]]
ReplyHandler: TypeAlias = Callable[[Any], Awaitable[Any]]

_CHUNK = 1 << 20
_QUEUE = 256
_NUL = re.compile(rb"(?<!\\)(?:\\\\)*\\u0000")
"""Matches the JSON escape of NUL, but not an escaped backslash followed by u0000."""


def encoded(value: Any) -> bytes:
    """Encode a value as JSON for an OVSDB server. Raises Unsendable.

    NUL characters are rejected: although they are valid JSON, the server closes the connection on them.
    """
    try:
        text = msgspec.json.encode(value)
    except (TypeError, UnicodeEncodeError) as error:
        raise Unsendable(str(error)) from None
    if b"\\u0000" in text and _NUL.search(text):
        raise Unsendable("a text holds a NUL character")
    return text


def sendable(value: Any) -> bool:
    """Return whether `encoded` accepts the value."""
    try:
        encoded(value)
    except Unsendable:
        return False
    return True


class Session:
    """One JSON-RPC connection. `run` raises SessionLost when it ends."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        *,
        probe_interval: float,
        notified: NotificationHandler,
        closed: Callable[[], None],
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._probe_interval = probe_interval
        self._notified = notified
        self._closed = closed
        self._loop = asyncio.get_running_loop()
        self._received = self._loop.time()
        self._next_id = 0
        self._pending: dict[int, tuple[str, asyncio.Future[Any], ReplyHandler | None]] = {}
        self._incoming: asyncio.Queue[list[Any]] = asyncio.Queue(_QUEUE)
        self._lost: asyncio.Future[str] = self._loop.create_future()

    @property
    def open(self) -> bool:
        """Whether requests can still be sent."""
        return not self._lost.done()

    def close(self, reason: str) -> None:
        """End the session. This calls `closed`, fails pending requests, and makes `run` raise SessionLost."""
        if not self._lost.done():
            self._lost.set_result(reason)
            self._closed()

    async def run(self) -> None:
        """Serve the connection until it ends. Always raises SessionLost or a handler's exception."""
        tasks = [asyncio.create_task(work()) for work in (self._read, self._dispatch, self._probe)]
        ends: list[asyncio.Future[Any]] = [*tasks, self._lost]
        try:
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                if task.done():
                    task.result()
            raise SessionLost(self._lost.result())
        except (OSError, FramingError) as error:
            raise SessionLost(f"{type(error).__name__}: {error}") from error
        finally:
            self.close("closed")
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            for _, future, _ in self._pending.values():
                if not future.done():
                    future.set_exception(SessionLost(self._lost.result()))
                    future.exception()  # mark it as retrieved, in case the caller was cancelled
            self._pending.clear()
            self._writer.transport.abort()

    def send(self, method: str, params: list[Any], handler: ReplyHandler | None = None) -> asyncio.Future[Any]:
        """Send a request and return a future for its result, RequestError or SessionLost.

        `handler` transforms the result and is awaited in message order. Raises SessionLost if the session is closed,
        and Unsendable if OVSDB could not parse `params`.
        """
        if self._lost.done() or self._writer.transport.is_closing():
            raise SessionLost("closed")
        self._next_id += 1
        message = encoded({"method": method, "params": params, "id": self._next_id})
        future: asyncio.Future[Any] = self._loop.create_future()
        self._pending[self._next_id] = (method, future, handler)
        self._writer.write(message)
        return future

    async def _read(self) -> None:
        framer = Framer()
        while chunk := await self._reader.read(_CHUNK):
            self._received = self._loop.time()
            messages = []
            for message in self._parse(framer, chunk):
                if not isinstance(message, dict):
                    raise ProtocolError("message is not an object")
                if message.get("method") == "echo" and message.get("id") is not None:
                    self._reply(message["id"], message.get("params"))
                else:
                    messages.append(message)
            if messages:
                await self._incoming.put(messages)
        raise SessionLost("closed by the server")

    @staticmethod
    def _parse(framer: Framer, chunk: bytes) -> list[Any]:
        if framer.pending < _CHUNK or not gc.isenabled():
            return framer.feed(chunk)
        gc.disable()  # a large document creates many containers and no garbage
        try:
            return framer.feed(chunk)
        finally:
            gc.enable()

    def _reply(self, message_id: Any, result: Any) -> None:
        self._writer.write(msgspec.json.encode({"result": result, "error": None, "id": message_id}))

    async def _dispatch(self) -> None:
        while True:
            for message in await self._incoming.get():
                if (method := message.get("method")) is not None:
                    await self._notified(method, message.get("params") or [])
                elif (waiting := self._pending.pop(message.get("id"), None)) is not None:
                    await self._answer(message, *waiting)

    @staticmethod
    async def _answer(
        message: dict[str, Any], method: str, future: asyncio.Future[Any], handler: ReplyHandler | None
    ) -> None:
        if message.get("error") is not None:
            if not future.done():
                future.set_exception(RequestError(method, message["error"]))
                future.exception()
            return
        result = message.get("result")
        if handler is not None:
            message.clear()  # lets the handler free a large result as it proceeds
            result = await handler(result)
        if not future.done():
            future.set_result(result)

    async def _probe(self) -> None:
        """Send an echo after one idle interval, and end the session after a second."""
        interval = self._probe_interval
        if interval <= 0:
            await self._loop.create_future()
        while True:
            if (silent := self._loop.time() - self._received) < interval:
                await asyncio.sleep(interval - silent)
                continue
            if self._incoming.full():  # the silence is caused by back-pressure
                await asyncio.sleep(interval)
                continue
            heard = self._received
            self.send("echo", [])
            await asyncio.sleep(interval)
            if self._received == heard:
                await asyncio.sleep(interval / 10)  # after a pause of this process, the reply may be unread
            if self._received == heard:
                raise SessionLost(f"no answer to a probe for {interval:g} s")

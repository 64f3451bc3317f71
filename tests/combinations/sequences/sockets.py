"""Servers and clients in this process, with their sockets in the network namespaces of a lab."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import itertools
import socket

from ovnbridge_lab.dataplane.places import Place

_SOURCE_PORTS = collections.defaultdict(lambda: itertools.cycle(range(32768, 61000)))
"""By place. A SYN that repeats the port of a dropped one within two minutes is no new connection to conntrack."""


class Server:
    """Answers each line with its name."""

    def __init__(self, place: Place, port, name):
        self._listener = place.socket()
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.bind(("", port))
        self._name = name
        self._writers = set()
        self._server = None

    async def start(self):
        self._server = await asyncio.start_server(self._answer, sock=self._listener)
        return self

    async def _answer(self, reader, writer):
        self._writers.add(writer)
        with contextlib.suppress(OSError):
            while await reader.readline():
                writer.write(f"{self._name}\n".encode())
        self._writers.discard(writer)
        writer.close()

    def stop(self):
        self._server.close()
        for writer in self._writers:
            writer.transport.abort()


class Connection:
    """A TCP connection. `server` is the name in its first answer, and "" if it got none."""

    def __init__(self, place: Place):
        self._socket = place.socket()
        self._socket.setblocking(False)
        for port in _SOURCE_PORTS[place]:
            with contextlib.suppress(OSError):  # An open connection has it.
                self._socket.bind(("", port))
                break
        self.source_port = self._socket.getsockname()[1]
        self.server = ""
        self.failure = ""
        """Why the last question got no answer."""
        self._reader = self._writer = None
        self._unanswered = 0

    async def open(self, address, seconds):
        with contextlib.suppress(OSError):
            async with asyncio.timeout(seconds):
                await asyncio.get_running_loop().sock_connect(self._socket, address)
            self._reader, self._writer = await asyncio.open_connection(sock=self._socket)
            self.server = await self.ask(seconds) or "someone who accepts and does not answer"
        return self

    def send(self):
        if not self._writer.is_closing():
            self._writer.write(b"\n")
            self._unanswered += 1

    async def ask(self, seconds):
        """Send a line, and wait for the answers to all lines. Return the last one, or ""."""
        self.send()
        line = b""
        try:
            async with asyncio.timeout(seconds):
                while self._unanswered and (line := await self._reader.readline()):
                    self._unanswered -= 1
        except OSError as error:
            self.failure = repr(error)
            return ""
        self.failure = "" if line else f"end of file, or {self._reader.exception()!r}"
        return line.decode().strip()

    def close(self):
        if self._writer is None:
            self._socket.close()
        else:
            self._writer.transport.abort()

"""Sends traffic from a client to a server, as iperf and netperf do, with both ends in this thread."""

from __future__ import annotations

import contextlib
import ctypes
import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.node.linux import netns
from ovnbridge_lab.dataplane.places import Place
from ovnbridge_lab.dataplane.ring import Call, Slot, receive, send

BURST_BYTES: Final = 60_000
"""What fits one offloaded packet."""
DATAGRAM_BYTES: Final = 1200
_SO_SNDBUFFORCE: Final = 32
_SO_RCVBUFFORCE: Final = 33
_BUFFER_BYTES: Final = 2 << 20
_PATIENCE_SECONDS: Final = 30


class Path(NamedTuple):
    """The client dials `address` and `port`. The server listens on `server_port`, or else on the same port."""

    name: str
    client: Place
    server: Place
    address: str
    port: int
    server_port: int = 0

    @property
    def family(self) -> int:
        """The address family of both ends."""
        return socket.AF_INET6 if ":" in self.address else socket.AF_INET

    @contextlib.contextmanager
    def opened(self) -> Iterator[OpenPath]:
        """Listen, and open one connection."""
        with contextlib.ExitStack() as stack:
            listener, client = (stack.enter_context(self._socket(place)) for place in (self.server, self.client))
            listener.bind(("", self.server_port or self.port))
            listener.listen(128)
            client.connect((self.address, self.port))
            server = stack.enter_context(listener.accept()[0])
            for end in (listener, client, server):
                end.settimeout(None)
            yield OpenPath(self, listener, client, server)

    @contextlib.contextmanager
    def datagram_ends(self) -> Iterator[tuple[socket.socket, socket.socket]]:
        """Yield a client's and a server's UDP socket, which are connected to each other."""
        places = (self.client, self.server)
        with contextlib.ExitStack() as stack:
            client, server = (stack.enter_context(self._socket(place, socket.SOCK_DGRAM)) for place in places)
            server.bind(("", self.server_port or self.port))
            client.connect((self.address, self.port))
            client.send(b"?")
            server.connect(server.recvfrom(1)[1])
            server.send(b"!")
            client.recv(1)
            yield client, server

    def _socket(self, place: Place, kind: int = socket.SOCK_STREAM) -> socket.socket:
        made = place.socket(self.family, kind)
        made.settimeout(_PATIENCE_SECONDS)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        for option in (_SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
            made.setsockopt(socket.SOL_SOCKET, option, _BUFFER_BYTES)
        if kind == socket.SOCK_STREAM:
            made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return made


class OpenPath(NamedTuple):
    """A path with a listener and one connection. Its methods return the calls of one operation, for `Ring.run`."""

    path: Path
    listener: socket.socket
    client: socket.socket
    server: socket.socket

    def burst(self, size: int = BURST_BYTES) -> list[Call]:
        """Send a part of a stream."""
        return [send(self.client.fileno(), bytes(size)), receive(self.server.fileno(), size)]

    def exchange(self) -> list[Call]:
        """Send a request of one byte and its response, as TCP_RR does."""
        return exchange(self.client.fileno(), self.server.fileno())

    def connection(self) -> list[Call]:
        """Connect, exchange a byte and close, as TCP_CRR does. The chain must run within `as_client`."""
        client, server = Slot(0), Slot(1)
        target = _socket_address(self.path)
        return [
            Call("socket", self.path.family, offset=socket.SOCK_STREAM, slot=client),
            Call("connect", client, ctypes.create_string_buffer(target, len(target)), offset=len(target)),
            Call("accept", self.listener.fileno(), slot=server),
            *exchange(client, server),
            Call("close", slot=server),
            receive(client, 1)._replace(flags=0),
            Call("close", slot=client),
        ]

    def as_client(self) -> contextlib.AbstractContextManager[int]:
        """Enter the client's namespace, in which a chain then creates its sockets."""
        return netns.entered(self.path.client.path)


def exchange(client: int | Slot, server: int | Slot, size: int = 1) -> list[Call]:
    """Return the calls of a request and its response."""
    data = bytes(size)
    return [send(client, data), receive(server, size), send(server, data), receive(client, size)]


def _socket_address(path: Path) -> bytes:
    head = struct.pack("=H", path.family) + struct.pack("!H", path.port)
    host = socket.inet_pton(path.family, path.address)
    return head + (host + bytes(8) if path.family == socket.AF_INET else bytes(4) + host + bytes(4))

"""The test transfer between the join addresses of two nodes.

The client sends one byte and then `SIZE` more. The server answers one byte when it has them all. A NIC that loses
offloaded packets may still deliver everything, because TCP resends single segments. So it fails by its retransmissions.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import socket
import struct
from collections.abc import Callable
from typing import Final

from ovnbridge.node.names import NODE_INTERFACE

PORT: Final = 10670
SIZE: Final = 256 << 10
_SECONDS: Final = 3.0
"""Enough for one lost SYN, as while a node resolves its neighbour."""
_MOST_RESENT: Final = 9
_TOTAL_RETRANSMISSIONS: Final = struct.Struct("100xI")
"""`tcpi_total_retrans` in Linux's `struct tcp_info`."""
_PLAIN: Final = b"."
_TEST_ME: Final = b"?"
_RECEIVED: Final = b"+"


class Result(enum.Enum):
    """The result of a transfer."""

    CLEAN = enum.auto()
    LOST = enum.auto()
    REFUSED = enum.auto()
    """The peer's agent does not run, is of an earlier release, or is searching for a fault of its own."""


async def transfer(peer: str, *, asks_for_test: bool) -> Result:
    """Send the test's bytes to a node. With `asks_for_test`, that node then tests this one too."""
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_INET6 if ":" in peer else socket.AF_INET) as connection:
        connection.setblocking(False)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, NODE_INTERFACE.encode())
            async with asyncio.timeout(_SECONDS):
                await loop.sock_connect(connection, (peer, PORT))
                await loop.sock_sendall(connection, (_TEST_ME if asks_for_test else _PLAIN) + bytes(SIZE))
                answer = await loop.sock_recv(connection, 1)
        except ConnectionError:
            return Result.REFUSED
        except OSError:
            return Result.LOST
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TOTAL_RETRANSMISSIONS.size)
    if answer != _RECEIVED:
        return Result.REFUSED
    return Result.CLEAN if _TOTAL_RETRANSMISSIONS.unpack(info)[0] <= _MOST_RESENT else Result.LOST


async def listen(address: str, admits: Callable[[str], bool], wants_test: Callable[[str], None]) -> asyncio.Server:
    """Receive the transfers of the peers that `admits` accepts. Raises OSError."""

    async def receive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        peer = (writer.get_extra_info("peername") or ("",))[0]
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            if not (peer and admits(peer)):
                return
            async with asyncio.timeout(_SECONDS):
                if await reader.readexactly(1) == _TEST_ME:
                    wants_test(peer)
                await reader.readexactly(SIZE)
            writer.write(_RECEIVED)

    return await asyncio.start_server(receive, address, PORT, limit=SIZE, reuse_address=True)

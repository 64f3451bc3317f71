"""DNS, TCP and UDP probes, and a server for the TCP and UDP ones.

`python3 -m ovnbridge.probe.answers TCP-PORT UDP-PORT [NAME [TCP-PORT…]]` runs the server of `ovnbridge verify` and of
`kubectl ko diagnose subnet`. It sends its name to each TCP client, and at the end the number of bytes that it has got.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from collections.abc import Awaitable
from contextlib import closing, suppress
from functools import partial
from typing import Any, Final

GREETING: Final = b"health check"
"""The payload of a UDP probe."""


async def timed(question: Awaitable[Any], seconds: float) -> float | None:
    """Return the duration of a probe in ms, or None if it fails or times out."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    try:
        async with asyncio.timeout(seconds):
            await question
    except (OSError, TimeoutError, UnicodeError):
        return None
    return (loop.time() - began) * 1000


async def name(text: str) -> list[str]:
    """Return the addresses of a name, from the pod's system resolver. Raises OSError."""
    found = await asyncio.get_running_loop().getaddrinfo(text, None, type=socket.SOCK_STREAM)
    return [str(entry[4][0]) for entry in found]


async def tcp(address: str, port: int) -> None:
    """Connect and close. Raises OSError."""
    _, writer = await asyncio.open_connection(address, port)
    writer.close()


class _Echo(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if not self.answer.done():
            self.answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(exc)


async def udp(address: str, port: int) -> None:
    """Send a datagram and wait for any reply. Raises OSError."""
    transport, echo = await asyncio.get_running_loop().create_datagram_endpoint(_Echo, remote_addr=(address, port))
    try:
        transport.sendto(GREETING)
        await echo.answer
    finally:
        transport.close()


class EchoServer(asyncio.DatagramProtocol):
    """Echoes each datagram. Other pingers probe it with `--enable-verbose-conn-check`."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the transport."""
        self._transport: Any = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        """Send the datagram back, unless it may be another server's echo, which would go back and forth forever."""
        if addr[1] != self._transport.get_extra_info("sockname")[1]:
            self._transport.sendto(data, addr)


async def answer(host: str | None, tcp_port: int, udp_port: int) -> None:
    """Start the TCP and UDP servers for probes. Raises OSError."""
    await asyncio.start_server(lambda _, writer: writer.close(), host, tcp_port)
    where = (host or "0.0.0.0", udp_port)
    await asyncio.get_running_loop().create_datagram_endpoint(EchoServer, local_addr=where)


async def keep_answering(host: str, tcp_port: int, udp_port: int) -> None:
    """Run the TCP and UDP servers on one address until cancelled. Raises OSError."""
    loop = asyncio.get_running_loop()
    async with await asyncio.start_server(lambda _, writer: writer.close(), host, tcp_port):
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as bound:
            if ":" in host:  # IPv4 has its own socket
                bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            bound.bind((host, udp_port))
            transport, _ = await loop.create_datagram_endpoint(EchoServer, sock=bound)
            with closing(transport):
                await loop.create_future()


async def _count_bytes(own_name: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        writer.write(f"{own_name}\n".encode())
        total = 0
        while data := await reader.read(1 << 20):
            total += len(data)
        writer.write(b"%d\n" % total)


async def _main(tcp_port: str, udp_port: str, own_name: str = "", *more_tcp_ports: str) -> None:
    for port in (tcp_port, *more_tcp_ports):
        await asyncio.start_server(partial(_count_bytes, own_name), None, int(port))
    try:
        bound = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    except OSError:  # The kernel has no IPv6.
        bound = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    bound.bind(("", int(udp_port)))
    await asyncio.get_running_loop().create_datagram_endpoint(EchoServer, sock=bound)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))

"""ICMP echo. It uses an unprivileged socket if `net.ipv4.ping_group_range` allows that, and otherwise CAP_NET_RAW."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import msgspec

from ovnbridge.node.linux import packets

_PAUSE: Final = 0.1


class Echoes(msgspec.Struct, frozen=True):
    """The result of a ping: the number of requests sent, and the round-trip time of each reply in ms."""

    sent: int
    times: tuple[float, ...]

    @property
    def lost(self) -> int:
        """The number of requests without a reply."""
        return self.sent - len(self.times)

    @property
    def average(self) -> float:
        """The mean round-trip time in ms, or 0 without replies."""
        return sum(self.times) / len(self.times) if self.times else 0.0


def _socket(version: int) -> tuple[socket.socket, bool]:
    """Open an ICMP socket. Also returns whether the kernel sets the identifiers and filters the replies."""
    family = socket.AF_INET6 if version == 6 else socket.AF_INET
    protocol = socket.IPPROTO_ICMPV6 if version == 6 else socket.IPPROTO_ICMP
    try:
        return socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, protocol), True
    except PermissionError:
        return socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol), False


@asynccontextmanager
async def _readable(sock: socket.socket) -> AsyncIterator[asyncio.Event]:
    loop = asyncio.get_running_loop()
    event = asyncio.Event()
    loop.add_reader(sock.fileno(), event.set)
    try:
        yield event
    finally:
        loop.remove_reader(sock.fileno())


async def echoes(address: str, *, count: int = 3, seconds: float = 1.0) -> Echoes:
    """Send `count` echo requests in sequence, with a pause of 0.1 s. Each waits up to `seconds` for its reply.

    Raises PermissionError if this process may not open an ICMP socket.
    """
    version = 6 if ":" in address else 4
    identifier = int.from_bytes(os.urandom(2), "big")
    sock, by_kernel = _socket(version)
    times = []
    with sock:
        async with _readable(sock) as event:
            for sequence in range(1, count + 1):
                if sequence > 1:
                    await asyncio.sleep(_PAUSE)
                began = asyncio.get_running_loop().time()
                try:
                    # Until it is connected, a raw socket receives the replies of all concurrent probes.
                    sock.connect((address, 0))
                    sock.send(packets.echo_request(version, identifier, sequence))
                except OSError:  # no route, or an unreachable neighbour: count it as lost
                    continue
                if await _wait_for_reply(sock, event, version, None if by_kernel else identifier, sequence, seconds):
                    times.append((asyncio.get_running_loop().time() - began) * 1000)
    return Echoes(count, tuple(times))


async def _wait_for_reply(
    sock: socket.socket, event: asyncio.Event, version: int, identifier: int | None, sequence: int, seconds: float
) -> bool:
    try:
        async with asyncio.timeout(seconds):
            while True:
                event.clear()
                while (packet := _receive(sock)) is not None:
                    if _is_answer(version, packet, identifier, sequence):
                        return True
                await event.wait()
    except TimeoutError:
        return False


def _receive(sock: socket.socket) -> bytes | None:
    try:
        return sock.recv(2048)
    except OSError:  # no packet is queued, or an ICMP error arrived for the request
        return None


def _is_answer(version: int, packet: bytes, identifier: int | None, sequence: int) -> bool:
    """Return whether a packet is the reply to a request. A raw IPv4 socket includes the IP header."""
    if identifier is None:
        return len(packet) >= 8 and packet[0] in (0, 129) and int.from_bytes(packet[6:8], "big") == sequence
    if not packets.is_echo_reply(version, packet, identifier):
        return False
    start = (packet[0] & 0x0F) * 4 if version == 4 else 0
    return int.from_bytes(packet[start + 6 : start + 8], "big") == sequence

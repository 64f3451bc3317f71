"""Measures what a client loses while a guest migrates, with a ping every 10 ms and a busy TCP connection."""

from __future__ import annotations

import asyncio
import itertools
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

from ovnbridge.node.linux import netns
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.guest import ECHO_PORT
from ovnbridge_lab.processes import SLOWDOWN

_INTERVAL: Final = 0.01
_PATIENCE: Final = 30 * SLOWDOWN
_ICMP: Final = {socket.AF_INET: socket.IPPROTO_ICMP, socket.AF_INET6: socket.IPPROTO_ICMPV6}
_ECHO_TYPE: Final = {socket.AF_INET: 8, socket.AF_INET6: 128}
_ECHO_REQUEST: Final = struct.Struct("!BxxxxxHI")
"""The type, the sequence number and a counter that does not wrap. The kernel fills in the rest."""


@dataclass
class Traffic:
    """The results. `replies` has the arrival time of each answered ping. `broken` is the TCP error, if any."""

    sent: int = 0
    duplicates: int = 0
    echoes: int = 0
    broken: str = ""
    replies: dict[int, float] = field(default_factory=dict)

    @property
    def lost(self) -> int:
        """The unanswered pings between the first answered one and the last."""
        return max(self.replies) - min(self.replies) + 1 - len(self.replies)

    @property
    def silence(self) -> float:
        """The longest time between two replies, in seconds."""
        return max(later - earlier for earlier, later in itertools.pairwise(self.replies.values()))

    async def flowing(self, address: str) -> None:
        """Wait until a new ping is answered, and the TCP connection has a new echo or is broken."""
        sent, echoes = self.sent, self.echoes + 1
        for _ in range(int(_PATIENCE / _INTERVAL)):
            if max(self.replies, default=0) > sent and (self.echoes > echoes or self.broken):
                return
            await asyncio.sleep(_INTERVAL)
        what = "TCP" if max(self.replies, default=0) > sent else "ping"
        raise LabError(f"the guest at {address} does not answer {what}")


@asynccontextmanager
async def watched(client: str, address: str) -> AsyncIterator[Traffic]:
    """Send traffic from the network namespace `client` during the block. Raises LabError if the guest is silent."""
    with netns.entered(client):
        with open("/proc/sys/net/ipv4/ping_group_range", "w") as allowed:  # noqa: ASYNC230
            allowed.write("0 0")
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        icmp, tcp = socket.socket(family, socket.SOCK_DGRAM, _ICMP[family]), socket.socket(family)
    traffic = Traffic()
    with icmp, tcp:
        icmp.setblocking(False)
        tcp.setblocking(False)
        work = (_ping(icmp, address, traffic), _receive(icmp, traffic), _echo(tcp, address, traffic))
        tasks = [asyncio.create_task(one) for one in work]
        try:
            await traffic.flowing(address)
            if traffic.broken:
                raise LabError(f"the guest at {address} accepts no TCP connection: {traffic.broken}")
            yield traffic
            await traffic.flowing(address)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


async def _ping(icmp: socket.socket, address: str, traffic: Traffic) -> None:
    while True:
        traffic.sent += 1
        request = _ECHO_REQUEST.pack(_ECHO_TYPE[icmp.family], traffic.sent & 0xFFFF, traffic.sent)
        await asyncio.get_running_loop().sock_sendto(icmp, request, (address, 0))
        await asyncio.sleep(_INTERVAL)


async def _receive(icmp: socket.socket, traffic: Traffic) -> None:
    loop = asyncio.get_running_loop()
    while True:
        *_, number = _ECHO_REQUEST.unpack(await loop.sock_recv(icmp, _ECHO_REQUEST.size))
        traffic.duplicates += number in traffic.replies
        traffic.replies.setdefault(number, loop.time())


async def _echo(tcp: socket.socket, address: str, traffic: Traffic) -> None:
    loop = asyncio.get_running_loop()
    try:
        await loop.sock_connect(tcp, (address, ECHO_PORT))
        while True:
            await loop.sock_sendall(tcp, b".")
            if not await loop.sock_recv(tcp, 1):
                raise ConnectionError("closed by the guest")
            traffic.echoes += 1
            await asyncio.sleep(_INTERVAL / 2)
    except OSError as error:
        traffic.broken = error.strerror or str(error)

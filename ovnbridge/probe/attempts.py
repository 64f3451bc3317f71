"""Tries connections from this network namespace, for `ovnbridge verify` and for a migration's traffic test.

As a program, it reads one line with a JSON list of `Attempt`, and prints a list of `Outcome`. The servers are those of
`answers.py`, or any that accept TCP.
"""

from __future__ import annotations

import asyncio
import fcntl
import socket
import struct
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

import msgspec

from ovnbridge.probe import answers

OPEN: Final = "open"
REFUSED: Final = "refused"
SILENT: Final = "no answer"
LOSSY: Final = "lossy"
STREAM_BYTES: Final = 4 << 20

SECONDS: Final = 4.0
"""Enough for two retransmissions of a SYN."""
_STREAM_SECONDS: Final = 15.0
_DATAGRAM_SECONDS: Final = 0.5
_WINDOW_BYTES: Final = 128 << 10
"""No queue overflows with so few bytes in flight, so a healthy path loses next to nothing."""
_MOST_RESENT: Final = 300
"""A tenth of a stream's segments. A NIC that loses offloaded packets makes TCP resend a third."""
_TOTAL_RETRANSMISSIONS: Final = struct.Struct("100xI")
"""`tcpi_total_retrans` in Linux's `struct tcp_info`."""
_GET_MTU: Final = 0x8921
_IGNORE_PATH_MTU: Final = {socket.AF_INET: (socket.IPPROTO_IP, 10, 3), socket.AF_INET6: (socket.IPPROTO_IPV6, 23, 3)}
"""The socket option that forbids fragments, and forgets what an ICMP error has said."""
_HEADER_BYTES: Final = {socket.AF_INET: 28, socket.AF_INET6: 48}
_SMALL_PACKET: Final = 100


class Attempt(msgspec.Struct, frozen=True):
    """`connect` needs any TCP server. `tcp` and `stream` also read the server's name. `nics` sends nothing."""

    kind: Literal["connect", "tcp", "udp", "large", "stream", "dns", "nics"]
    host: str = ""
    port: int = 0


class Outcome(msgspec.Struct, frozen=True, omit_defaults=True):
    """`answer` is a server's name, the addresses of a name, or the NICs. `server` is the name server that was asked."""

    state: str
    answer: str = ""
    detail: str = ""
    server: str = ""


def family_of(host: str) -> socket.AddressFamily:
    """Return the family of an address."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


async def connect(client: socket.socket, host: str, port: int) -> str:
    """Connect a TCP socket, and return `OPEN`, `REFUSED` or `SILENT`."""
    client.setblocking(False)
    try:
        async with asyncio.timeout(SECONDS):
            await asyncio.get_running_loop().sock_connect(client, (host, port))
    except ConnectionRefusedError:
        return REFUSED
    except OSError:
        return SILENT
    return OPEN


async def _tcp(attempt: Attempt) -> Outcome:
    with socket.socket(family_of(attempt.host)) as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _WINDOW_BYTES)
        state = await connect(client, attempt.host, attempt.port)
        if state != OPEN or attempt.kind == "connect":
            return Outcome(state)
        name = ""
        with suppress(OSError):
            async with asyncio.timeout(SECONDS):
                name = (await asyncio.get_running_loop().sock_recv(client, 256)).decode(errors="replace").strip()
        return await _stream(client, name) if attempt.kind == "stream" else Outcome(OPEN, name)


async def _stream(client: socket.socket, name: str) -> Outcome:
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(_STREAM_SECONDS):
            await loop.sock_sendall(client, bytes(STREAM_BYTES))
            client.shutdown(socket.SHUT_WR)
            has_arrived = await loop.sock_recv(client, 32) == b"%d\n" % STREAM_BYTES
    except OSError:
        has_arrived = False
    info = client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TOTAL_RETRANSMISSIONS.size)
    (resent,) = _TOTAL_RETRANSMISSIONS.unpack(info)
    size = f"{STREAM_BYTES >> 20} MiB"
    if not has_arrived:
        return Outcome(LOSSY, name, f"{size} did not arrive within {_STREAM_SECONDS:g} s")
    return Outcome(LOSSY if resent > _MOST_RESENT else OPEN, name, f"TCP resent {resent} segments of {size}")


async def _is_echoed(attempt: Attempt, packet_bytes: int) -> bool:
    family = family_of(attempt.host)
    payload = bytes(packet_bytes - _HEADER_BYTES[family])
    with socket.socket(family, socket.SOCK_DGRAM) as client:
        client.setblocking(False)
        client.setsockopt(*_IGNORE_PATH_MTU[family])
        for _ in range(2):
            with suppress(OSError):
                client.connect((attempt.host, attempt.port))
                client.send(payload)
                async with asyncio.timeout(_DATAGRAM_SECONDS):
                    return await asyncio.get_running_loop().sock_recv(client, 1 << 16) == payload
    return False


async def _large(attempt: Attempt) -> Outcome:
    """Send a packet of the pod's MTU. If it is lost, search for the largest that is not."""
    with socket.socket() as any_socket:
        mtu = struct.unpack("16xi", fcntl.ioctl(any_socket, _GET_MTU, struct.pack("16s24x", b"eth0"))[:20])[0]
    if await _is_echoed(attempt, mtu):
        return Outcome(OPEN)
    if not await _is_echoed(attempt, _SMALL_PACKET):
        return Outcome(SILENT)
    passes, fails = _SMALL_PACKET, mtu
    while fails - passes > 1:
        middle = (passes + fails) // 2
        passes, fails = (middle, fails) if await _is_echoed(attempt, middle) else (passes, middle)
    return Outcome(LOSSY, str(passes), f"the pods' MTU is {mtu}, but the largest packet that passes has {passes} bytes")


async def _dns(name: str) -> Outcome:
    settings = (line.split() for line in Path("/etc/resolv.conf").read_text().splitlines())
    server = next((words[1] for words in settings if len(words) > 1 and words[0] == "nameserver"), "")
    try:
        found = await answers.name(name)
    except OSError as error:
        return Outcome(SILENT, detail=error.strerror or "", server=server)
    return Outcome(OPEN, ",".join(found), server=server)


def _nics() -> Outcome:
    drivers = sorted(Path("/sys/class/net").glob("*/device/driver"))
    return Outcome(OPEN, ", ".join(f"{link.parts[-3]}: {link.resolve().name}" for link in drivers))


async def _outcome(attempt: Attempt) -> Outcome:
    match attempt.kind:
        case "udp":
            return Outcome(OPEN if await _is_echoed(attempt, _SMALL_PACKET) else SILENT)
        case "large":
            return await _large(attempt)
        case "dns":
            return await _dns(attempt.host)
        case "nics":
            return _nics()
    return await _tcp(attempt)


async def outcomes(attempts: Sequence[Attempt]) -> list[Outcome]:
    """Make all attempts at once."""
    return await asyncio.gather(*map(_outcome, attempts))


if __name__ == "__main__":
    asked = msgspec.json.decode(sys.stdin.readline(), type=list[Attempt])
    print(msgspec.json.encode(asyncio.run(outcomes(asked))).decode())

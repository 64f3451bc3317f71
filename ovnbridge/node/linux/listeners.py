"""Finds the ports on which the processes of the host listen."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

_TYPES: Final = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
_LISTENING: Final = {"TCP": b"0A", "UDP": b"07"}
"""The states in /proc/net. The second is that of a socket without a peer."""
_EPHEMERAL_PORTS: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")
_LINE_BYTES: Final = 128


class Listener(NamedTuple):
    """A socket. Its `inode` tells it from a later one with the same port."""

    protocol: str
    address: str
    port: int
    inode: int


def listeners() -> list[Listener]:
    """Return the sockets that take connections. A UDP socket with an ephemeral port is a client's. Blocking."""
    first, last = map(int, _EPHEMERAL_PORTS.read_text().split())
    found = (listener for protocol in _LISTENING for suffix in ("", "6") for listener in _read(protocol, suffix))
    return [listener for listener in found if listener.protocol == "TCP" or not first <= listener.port <= last]


def _read(protocol: str, suffix: str) -> Iterator[Listener]:
    """The kernel lists TCP's listeners first. With a small buffer, it does not format all connections after them."""
    table = Path(f"/proc/thread-self/net/{protocol.lower()}{suffix}")
    if not table.exists():
        return
    with table.open("rb", buffering=_LINE_BYTES) as lines:
        next(lines)
        for fields in map(bytes.split, lines):
            if fields[3] == _LISTENING[protocol]:
                host, _, port = fields[1].decode().partition(":")
                yield Listener(protocol, _address(host), int(port, 16), int(fields[9]))
            elif protocol == "TCP":
                return


def _address(text: str) -> str:
    """The kernel prints each 32 bits as a number in the host's byte order."""
    packed = b"".join(struct.pack("=I", int(text[start : start + 8], 16)) for start in range(0, len(text), 8))
    return socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)


def is_bound(protocol: str, port: int) -> bool:
    """Return whether a TCP or UDP port is taken at any address of either family."""
    if protocol not in _TYPES:
        return False
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, _TYPES[protocol]) as trial:
                if protocol == "TCP":  # A closed server's connections in TIME_WAIT do not count.
                    trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                trial.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                return True
    return False

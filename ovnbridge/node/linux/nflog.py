"""Receives the packets that nftables rules log to a group (nfnetlink_log)."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.node.linux import netlink_socket

_PACKET: Final = 4 << 8
_CONFIGURE: Final = 4 << 8 | 1
_REQUEST_WITH_ACK: Final = 0x5
_COMMAND, _MODE, _QUEUE_LENGTH = 1, 2, 5
_BIND, _COPY_PACKET = 1, 2
_MARK, _IN_DEVICE, _PAYLOAD = 2, 4, 9
_MESSAGE: Final = struct.Struct("=IHHII")
_FAMILY_AND_GROUP: Final = struct.Struct("!BxH")
_ATTRIBUTE: Final = struct.Struct("=HH")
_SO_RCVBUFFORCE: Final = 33
_BUFFER_BYTES: Final = 4 << 20


class Logged(NamedTuple):
    """A packet from its IP header on. `interface` is the index of the one at which it arrived, or 0."""

    mark: int
    interface: int
    packet: bytes


def subscribe(group: int) -> socket.socket:
    """Return a socket that gets each packet of a group at once, and does not block. Raises OSError."""
    settings = {
        _COMMAND: bytes([_BIND]),
        _MODE: struct.pack("!IBx", 0xFFFF, _COPY_PACKET),
        _QUEUE_LENGTH: struct.pack("!I", 1),
    }
    body = _FAMILY_AND_GROUP.pack(socket.AF_UNSPEC, group)
    for kind, value in settings.items():
        body += _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value.ljust(_aligned(len(value)), b"\0")
    link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, netlink_socket.NETFILTER)
    try:
        link.send(_MESSAGE.pack(_MESSAGE.size + len(body), _CONFIGURE, _REQUEST_WITH_ACK, 1, 0) + body)
        if error := struct.unpack_from("=i", link.recv(4096), _MESSAGE.size)[0]:
            raise OSError(-error, "the kernel refuses to log packets to this process")
        link.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
    except OSError:
        link.close()
        raise
    return link


def parse(datagram: bytes) -> Iterator[Logged]:
    """Yield the packets of one datagram."""
    for kind, _, _, payload in netlink_socket.split(datagram):
        if kind == _PACKET:
            values = netlink_socket.attributes(payload[_FAMILY_AND_GROUP.size :])
            mark, interface = (int.from_bytes(values.get(name, b"")) for name in (_MARK, _IN_DEVICE))
            yield Logged(mark, interface, values.get(_PAYLOAD, b""))


def _aligned(length: int) -> int:
    return (length + 3) & ~3

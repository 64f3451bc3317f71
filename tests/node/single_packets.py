"""Sends one packet between network namespaces, and tells whether it arrives.

A connection that fails does not show that a rule dropped its first packet: the reply may have been lost instead. A raw
socket sees the packet itself, after the input hook of its namespace.
"""

from __future__ import annotations

import ipaddress
import itertools
import select
import socket
import struct
from typing import NamedTuple

from gateway_net import LOST
from rig import Sandbox, inside

SYN = 0x02
ACK = 0x10
SYN_ACK = 0x12
RST = 0x04
FIN_ACK = 0x11
"""Without an earlier SYN, the last three are invalid for connection tracking."""
_PATIENCE = 10.0
_MARKS = itertools.count(0x6F760000)


class Path(NamedTuple):
    """`receiver` is the namespace in which the packet is awaited, with whatever addresses it has by then."""

    sender: Sandbox
    source: str
    receiver: Sandbox
    target: str
    source_port: int = 0
    """Without one, each packet starts a connection of its own."""

    def passes(self, port: int, flags: int | None = SYN) -> bool:
        """Whether a TCP segment with these flags arrives. None sends a UDP datagram."""
        return self.seen_from(port, flags) is not None

    def seen_from(self, port: int, flags: int | None = SYN) -> str | None:
        """The source address with which the packet arrives."""
        return self._arrives(port, flags, _PATIENCE)

    def drops(self, port: int, flags: int | None = SYN) -> bool:
        """The opposite. Call `passes` first, which also resolves the neighbours."""
        return not self._arrives(port, flags, LOST)

    def send(self, port: int, flags: int | None = SYN) -> None:
        """Send without waiting. On a veth with a known neighbour, the peer has handled the packet by the return."""
        self._arrives(port, flags, 0)

    def _arrives(self, port: int, flags: int | None, seconds: float) -> str | None:
        family = socket.AF_INET6 if ":" in self.source else socket.AF_INET
        protocol = socket.IPPROTO_UDP if flags is None else socket.IPPROTO_TCP
        mark = next(_MARKS)
        with inside(self.receiver.name):
            listener = socket.socket(family, socket.SOCK_RAW, protocol)
        with inside(self.sender.name):
            sender = socket.socket(family, socket.SOCK_RAW, protocol)
        with listener, sender:
            sender.bind((self.source, 0))
            sender.sendto(self._segment(protocol, port, flags, mark), (self.target, 0))
            while select.select([listener], [], [], seconds)[0]:
                packet, peer = listener.recvfrom(2000)
                if mark.to_bytes(4) in packet:
                    return peer[0]
        return None

    def _segment(self, protocol: int, port: int, flags: int | None, mark: int) -> bytes:
        """Return a segment (RFC 9293) with the mark as its sequence number, or a datagram (RFC 768) with it as data."""
        source_port = self.source_port or 20000 + mark % 10000
        if flags is None:
            before = struct.pack("!HHH", source_port, port, 12)
            after = mark.to_bytes(4)
        else:
            before = struct.pack("!HHIIBBH", source_port, port, mark, 0, 5 << 4, flags, 1024)
            after = bytes(2)
        addresses = ipaddress.ip_address(self.source).packed + ipaddress.ip_address(self.target).packed
        pseudo_header = addresses + struct.pack("!HH", protocol, len(before) + 2 + len(after))
        checksum = 0xFFFF - int.from_bytes(pseudo_header + before + after) % 0xFFFF
        return before + checksum.to_bytes(2) + after

"""Single-hop BFD (RFC 5880 asynchronous mode, RFC 5881), without authentication or echo.

A node answers the sessions of router ports, and the replicas of an egress gateway have sessions with each other. FRR's
bfdd cannot do these jobs, because it needs zebra in the same network namespace.
"""

from __future__ import annotations

import abc
import asyncio
import contextlib
import random
import socket
import struct
from collections.abc import Callable, Collection
from typing import Final, NamedTuple

ADMIN_DOWN, DOWN, INIT, UP = range(4)
PORT: Final = 3784
_SOURCE_PORT: Final = 49152
_TTL: Final = 255
_IP_RECVTTL: Final = 12
_TTL_OPTIONS: Final = {
    socket.AF_INET: (socket.IPPROTO_IP, socket.IP_TTL, _IP_RECVTTL),
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, socket.IPV6_RECVHOPLIMIT),
}
_POLL = 0x20
_FINAL = 0x10
_AUTHENTICATED = 0x04
_MULTIPOINT = 0x01
_FORMAT: Final = struct.Struct("!BBBBIIIII")
_SLOW: Final = 1_000_000
"""The shortest transmit interval of a session that is not up, in microseconds."""


class Timers(NamedTuple):
    """The local settings. The intervals are in microseconds."""

    min_tx: int
    min_rx: int
    detect_mult: int


class Control(NamedTuple):
    """A BFD control packet."""

    state: int
    flags: int
    detect_mult: int
    mine: int
    yours: int
    min_tx: int
    min_rx: int

    def encode(self) -> bytes:
        """Return the packet as version 1, without a diagnostic code."""
        head = (1 << 5, self.state << 6 | self.flags, self.detect_mult, _FORMAT.size)
        return _FORMAT.pack(*head, self.mine, self.yours, self.min_tx, self.min_rx, 0)


def decode(data: bytes) -> Control | None:
    """Parse a packet. Return None if RFC 5880, section 6.8.6, discards it."""
    if len(data) < _FORMAT.size:
        return None
    version, bits, mult, length, my_discriminator, your_discriminator, min_tx, min_rx, _ = _FORMAT.unpack_from(data)
    packet = Control(bits >> 6, bits & 0x3F, mult, my_discriminator, your_discriminator, min_tx, min_rx)
    malformed = version >> 5 != 1 or not _FORMAT.size <= length <= len(data) or not mult or not my_discriminator
    if malformed or bits & (_AUTHENTICATED | _MULTIPOINT) or (not your_discriminator and packet.state > DOWN):
        return None
    return packet


class Session:
    """The state machine of one peer. It exists from the peer's first packet until the detection time passes."""

    def __init__(self, timers: Timers) -> None:
        self.state = DOWN
        self._timers = timers
        self._mine = random.randrange(1, 2**32)
        self._last = Control(DOWN, 0, 1, 0, 0, _SLOW, 1)
        self._polling = False

    def receive(self, packet: Control) -> None:
        """Apply a packet.

        The peer's address identifies the session. After this speaker restarts, the peer may still name the previous
        discriminator, and discarding its packets would keep the session down.
        """
        self._last = packet
        before = self.state
        if packet.state == ADMIN_DOWN or (packet.state == DOWN and before == UP):
            self.state = DOWN
        elif before == DOWN:
            self.state = {DOWN: INIT, INIT: UP}.get(packet.state, DOWN)
        elif packet.state != DOWN:
            self.state = UP
        # The transmit interval changes when the session comes up, which needs a poll sequence.
        self._polling = self.state == UP and (before != UP or (self._polling and not packet.flags & _FINAL))

    def packet(self, *, final: bool = False) -> Control:
        """Return the next packet to send."""
        flags = _FINAL if final else _POLL * self._polling
        timers = self._timers
        return Control(self.state, flags, timers.detect_mult, self._mine, self._last.mine, self._min_tx, timers.min_rx)

    @property
    def _min_tx(self) -> int:
        return self._timers.min_tx if self.state == UP else max(self._timers.min_tx, _SLOW)

    @property
    def interval(self) -> float:
        """The seconds until the next periodic packet, with jitter."""
        return max(self._min_tx, self._last.min_rx or _SLOW) * random.uniform(0.75, 0.9) / 1e6

    @property
    def detection_time(self) -> float:
        """The seconds without a packet after which the session is down."""
        return self._last.detect_mult * max(self._timers.min_rx, self._last.min_tx) / 1e6


def open_sockets(host: str = "") -> tuple[socket.socket, socket.socket]:
    """Open the receiving and the sending socket in the current network namespace. The default is any IPv4 address."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    level, send_ttl, receive_ttl = _TTL_OPTIONS[family]
    incoming = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    incoming.setsockopt(level, receive_ttl, 1)
    incoming.bind((host, PORT))
    outgoing = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    outgoing.setsockopt(level, send_ttl, _TTL)
    outgoing.bind((host, _SOURCE_PORT))
    return incoming, outgoing


class Endpoint(abc.ABC):
    """The sockets and timers of the sessions with `peers`. A peer's first packet opens its session."""

    def __init__(self, sockets: tuple[socket.socket, socket.socket], timers: Timers) -> None:
        self.peers: Collection[str] = ()
        self.sessions: dict[str, Session] = {}
        self.timers = timers
        self._admin_down = False
        self._incoming, self._outgoing = sockets
        self._handles: dict[tuple[str, str], asyncio.TimerHandle] = {}
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._incoming, self._read)

    def close(self) -> None:
        """Stop all sessions."""
        self._loop.remove_reader(self._incoming)
        for peer in list(self.sessions):
            self._forget(peer)
        self._incoming.close()
        self._outgoing.close()

    @abc.abstractmethod
    def _expire(self, peer: str) -> None:
        """Handle a peer that was silent for the detection time."""

    def _read(self) -> None:
        try:
            data, ancillary, _, (peer, *_) = self._incoming.recvmsg(256, socket.CMSG_SPACE(4))
        except OSError:
            return
        on_link = any(struct.unpack("i", value)[0] == _TTL for _, _, value in ancillary)
        if not on_link or peer not in self.peers:
            return
        if packet := decode(data):
            self._receive(peer, packet)

    def _receive(self, peer: str, packet: Control) -> None:
        before = self.sessions[peer].state if peer in self.sessions else None
        session = self.sessions[peer] = self.sessions.get(peer) or Session(self.timers)
        session.receive(packet)
        self._schedule(peer, "expire", session.detection_time, self._expire)
        if packet.flags & _POLL:
            self._send(peer, session.packet(final=True))
        if session.state != before:
            self._transmit(peer)

    def _transmit(self, peer: str) -> None:
        session = self.sessions[peer]
        self._send(peer, session.packet())
        self._schedule(peer, "send", session.interval, self._transmit)

    def _forget(self, peer: str) -> None:
        del self.sessions[peer]
        for timer in ("send", "expire"):
            self._handles.pop((peer, timer)).cancel()

    def _schedule(self, peer: str, timer: str, seconds: float, action: Callable[[str], None]) -> None:
        if pending := self._handles.get((peer, timer)):
            pending.cancel()
        self._handles[peer, timer] = self._loop.call_later(seconds, action, peer)

    def _send(self, peer: str, packet: Control) -> None:
        if self._admin_down:
            packet = packet._replace(state=ADMIN_DOWN)
        with contextlib.suppress(OSError):  # the peer's detection time covers a lost packet
            self._outgoing.sendto(packet.encode(), (peer, PORT))


class Speaker(Endpoint):
    """Answers the sessions of router ports, which use this host as a next hop while theirs is up."""

    def close(self) -> None:
        """Take all sessions down, so that the routers stop using this host before the detection time passes."""
        for peer in list(self.sessions):
            self._expire(peer)
        super().close()

    def _expire(self, peer: str) -> None:
        session = self.sessions[peer]
        session.state = DOWN
        self._send(peer, session.packet()._replace(flags=0))
        self._forget(peer)

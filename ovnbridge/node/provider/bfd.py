"""A passive single-hop BFD speaker for IPv4 (RFC 5880 asynchronous mode, RFC 5881), without authentication or echo.

A router port opens a session, and uses this host as a next hop while the session is up. FRR's bfdd cannot do this job,
because it needs zebra in the same network namespace.
"""

from __future__ import annotations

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
_POLL, _FINAL, _AUTHENTICATED, _MULTIPOINT = 0x20, 0x10, 0x04, 0x01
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
    version, bits, mult, length, mine, yours, min_tx, min_rx, _ = _FORMAT.unpack_from(data)
    packet = Control(bits >> 6, bits & 0x3F, mult, mine, yours, min_tx, min_rx)
    malformed = version >> 5 != 1 or not _FORMAT.size <= length <= len(data) or not mult or not mine
    if malformed or bits & (_AUTHENTICATED | _MULTIPOINT) or (not yours and packet.state > DOWN):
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
        self._last, before = packet, self.state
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


def open_sockets() -> tuple[socket.socket, socket.socket]:
    """Open the receiving and the sending socket in the current network namespace."""
    incoming, outgoing = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) for _ in range(2))
    incoming.setsockopt(socket.IPPROTO_IP, _IP_RECVTTL, 1)
    outgoing.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, _TTL)
    incoming.bind(("", PORT))
    outgoing.bind(("", _SOURCE_PORT))
    return incoming, outgoing


class Speaker:
    """Answers the sessions of the addresses in `peers`, from its creation until `close`."""

    def __init__(self, sockets: tuple[socket.socket, socket.socket], timers: Timers) -> None:
        self.peers: Collection[str] = ()
        self.sessions: dict[str, Session] = {}
        self.timers = timers
        self._incoming, self._outgoing = sockets
        self._handles: dict[tuple[str, str], asyncio.TimerHandle] = {}
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._incoming, self._read)

    def close(self) -> None:
        """Take all sessions down, so that the routers stop using this host before the detection time passes."""
        self._loop.remove_reader(self._incoming)
        for peer in list(self.sessions):
            self._expire(peer)
        self._incoming.close()
        self._outgoing.close()

    def _read(self) -> None:
        try:
            data, ancillary, _, (peer, _) = self._incoming.recvmsg(256, socket.CMSG_SPACE(4))
        except OSError:
            return
        on_link = any(struct.unpack("i", value)[0] == _TTL for _, _, value in ancillary)
        packet = decode(data) if on_link and peer in self.peers else None
        if packet is None:
            return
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

    def _expire(self, peer: str) -> None:
        session = self.sessions.pop(peer)
        session.state = DOWN
        self._send(peer, session.packet()._replace(flags=0))
        for timer in ("send", "expire"):
            self._handles.pop((peer, timer)).cancel()

    def _schedule(self, peer: str, timer: str, seconds: float, action: Callable[[str], None]) -> None:
        if pending := self._handles.get((peer, timer)):
            pending.cancel()
        self._handles[peer, timer] = self._loop.call_later(seconds, action, peer)

    def _send(self, peer: str, packet: Control) -> None:
        with contextlib.suppress(OSError):  # the peer's detection time covers a lost packet
            self._outgoing.sendto(packet.encode(), (peer, PORT))

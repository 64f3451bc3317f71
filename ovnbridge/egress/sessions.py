"""Runs a single-hop BFD session with each other replica, over the internal network."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import sys
from collections.abc import Callable
from typing import Final

from ovnbridge.egress.election import Peer
from ovnbridge.model.egress_plan import Failover
from ovnbridge.node.provider import bfd
from ovnbridge.observe.log import logger

log = logger(__name__)

_START_SECONDS: Final = 10.0
"""The time that a new session gets to come up. The kubelets do not update their pods' plans at the same moment."""
_POLL: Final = 0x20
_HOPS: Final = 255
_SOURCE_PORT: Final = 49152
_OPTIONS: Final = {
    socket.AF_INET: (socket.IPPROTO_IP, socket.IP_TTL, 12),  # IP_RECVTTL
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, socket.IPV6_RECVHOPLIMIT),
}


class Sessions:
    """The sessions of one replica. `changed` is called when an entry of `states` changes."""

    def __init__(self, failover: Failover, changed: Callable[[], None]) -> None:
        self.states: dict[str, Peer] = {}
        self._changed = changed
        self._withdrawn = False
        self._timers = _timers(failover)
        self._sessions: dict[str, bfd.Session] = {}
        self._handles: dict[tuple[str, str], asyncio.TimerHandle] = {}
        self._loop = asyncio.get_running_loop()
        own = failover.own.address
        family = socket.AF_INET6 if ":" in own else socket.AF_INET
        level, send_hops, receive_hops = _OPTIONS[family]
        self._incoming = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._outgoing = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._incoming.setsockopt(level, receive_hops, 1)
        self._outgoing.setsockopt(level, send_hops, _HOPS)
        self._incoming.bind((own, bfd.PORT))
        self._outgoing.bind((own, _SOURCE_PORT))
        self._loop.add_reader(self._incoming, self._read)
        self.follow(failover)

    def follow(self, failover: Failover) -> None:
        """Open and close sessions to match a plan. Changed timers restart the sessions without a failover."""
        wanted = {peer.address for peer in failover.peers}
        restart, self._timers = self._timers != _timers(failover), _timers(failover)
        for peer in list(self.states) if restart else self.states.keys() - wanted:
            del self.states[peer], self._sessions[peer]
            self._handles.pop((peer, "send")).cancel()
            self._handles.pop((peer, "expire")).cancel()
        for peer in wanted - self.states.keys():
            self.states[peer], self._sessions[peer] = Peer.STARTING, bfd.Session(self._timers)
            self._schedule(peer, "expire", _START_SECONDS, self._expire)
            self._transmit(peer)

    def withdraw(self, *, withdrawn: bool) -> None:
        """Start or stop sending AdminDown, on which the other replicas take over at once."""
        if withdrawn != self._withdrawn:
            self._withdrawn = withdrawn
            for peer in self._sessions:
                self._transmit(peer)

    def close(self) -> None:
        """Stop all sessions."""
        self._loop.remove_reader(self._incoming)
        for handle in self._handles.values():
            handle.cancel()
        self._incoming.close()
        self._outgoing.close()

    def _read(self) -> None:
        try:
            data, ancillary, _, (peer, *_) = self._incoming.recvmsg(256, socket.CMSG_SPACE(4))
        except OSError:
            return
        on_link = any(int.from_bytes(value, sys.byteorder) == _HOPS for _, _, value in ancillary)
        packet = bfd.decode(data) if on_link and peer in self._sessions else None
        if packet is None:
            return
        session = self._sessions[peer]
        before = session.state
        session.receive(packet)
        self._schedule(peer, "expire", session.detection_time, self._expire)
        if packet.flags & _POLL:
            self._send(peer, session.packet(final=True))
        if session.state != before:
            self._transmit(peer)
        # A peer that sends any other state is alive and holds its own next hops, even if the session restarts.
        self._set(peer, Peer.WITHDRAWN if packet.state == bfd.ADMIN_DOWN else Peer.UP)

    def _expire(self, peer: str) -> None:
        self._sessions[peer] = bfd.Session(self._timers)
        self._set(peer, Peer.SILENT)

    def _set(self, peer: str, state: Peer) -> None:
        if self.states[peer] is not state:
            self.states[peer] = state
            log.info("replica changed state", replica=peer, state=state.value)
            self._changed()

    def _transmit(self, peer: str) -> None:
        session = self._sessions[peer]
        self._send(peer, session.packet())
        self._schedule(peer, "send", session.interval, self._transmit)

    def _send(self, peer: str, packet: bfd.Control) -> None:
        if self._withdrawn:
            packet = packet._replace(state=bfd.ADMIN_DOWN)
        with contextlib.suppress(OSError):  # the peer's detection time covers a lost packet
            self._outgoing.sendto(packet.encode(), (peer, bfd.PORT))

    def _schedule(self, peer: str, timer: str, seconds: float, action: Callable[[str], None]) -> None:
        if pending := self._handles.get((peer, timer)):
            pending.cancel()
        self._handles[peer, timer] = self._loop.call_later(seconds, action, peer)


def _timers(failover: Failover) -> bfd.Timers:
    return bfd.Timers(failover.min_tx * 1000, failover.min_rx * 1000, failover.multiplier)

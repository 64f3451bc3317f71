"""Exchanges heartbeats with the other replica, as Ethernet frames on both of the pod's links.

Two links keep both replicas from being active when one network fails. The frames need no IP address, which a pod with
`noDefaultEIP` lacks, and no router forwards them. BFD cannot do this job, because it does not carry a replica's role.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import hmac
import math
import socket
import struct
import time
from collections.abc import Callable
from typing import Final

from ovnbridge.gateway.nat.election import Heartbeat
from ovnbridge.node.linux.packets import mac_bytes

ETHER_TYPE: Final = 0x88B5
"""IEEE 802's first type for local use."""
_FORMAT: Final = struct.Struct("!Q?Q???")
_SIGNATURE: Final = 16
_SOL_PACKET = 263
_ADD_MEMBERSHIP = 1
_MAX_FRAMES: Final = 256
"""The frames that one call reads from a link, so that a flood cannot keep this replica from sending."""


def encode(beat: Heartbeat, key: str) -> bytes:
    """Return the payload of a frame."""
    body = _FORMAT.pack(*beat)
    return body + hmac.digest(key.encode(), body, "sha256")[:_SIGNATURE]


def decode(payload: bytes, key: str) -> Heartbeat | None:
    """Return the heartbeat in a payload, or None if it is malformed or another gateway's. Ethernet may pad it."""
    if len(payload) < _FORMAT.size:
        return None
    beat = Heartbeat(*_FORMAT.unpack_from(payload))
    return beat if hmac.compare_digest(payload[: _FORMAT.size + _SIGNATURE], encode(beat, key)) else None


class Heartbeats:
    """The sockets of both links. `changed` is called when a replica is new or sends another state. Raises OSError."""

    def __init__(self, inner: str, outer: str, key: str, changed: Callable[[], None]) -> None:
        self._inner = inner
        self._outer = outer
        self._key = key
        self._changed = changed
        self._multicast_mac = b"\x03" + hashlib.sha256(key.encode()).digest()[:5]
        self._beats: dict[int, Heartbeat] = {}
        self._heard_at: dict[int, float] = {}
        self._heard_inside_at = -math.inf
        self._sockets = {link: self._open(link) for link in (inner, outer)}
        membership = struct.pack("iHH8s", socket.if_nametoindex(outer), 0, 6, self._multicast_mac)
        self._sockets[outer].setsockopt(_SOL_PACKET, _ADD_MEMBERSHIP, membership)

    def _open(self, link: str) -> socket.socket:
        sock = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        sock.bind((link, ETHER_TYPE))
        asyncio.get_running_loop().add_reader(sock, self._read, link)
        return sock

    def close(self) -> None:
        """Close the sockets."""
        for sock in self._sockets.values():
            asyncio.get_running_loop().remove_reader(sock)
            sock.close()

    def send(self, beat: Heartbeat, peer_mac: str) -> None:
        """Send to the other replica's port in the VPC, and to the gateway's multicast address outside."""
        for link, mac in ((self._outer, self._multicast_mac), (self._inner, mac_bytes(peer_mac))):
            if mac:
                with contextlib.suppress(OSError):  # the other replica's detection time covers a lost frame
                    self._sockets[link].sendto(encode(beat, self._key), (link, ETHER_TYPE, 0, 0, mac))

    def heard(self, seconds: float) -> list[Heartbeat]:
        """Return the last heartbeat of each replica that sent one in this time, and forget the other replicas."""
        for link in self._sockets:  # frames that arrived while this process had no CPU count too
            self._read(link)
        self._heard_at = {sender: at for sender, at in self._heard_at.items() if time.monotonic() - at < seconds}
        self._beats = {sender: self._beats[sender] for sender in self._heard_at}
        return list(self._beats.values())

    def expiry(self, seconds: float) -> float:
        """Return the time until a replica has been silent for `seconds`. It is negative if one already has."""
        return min((at + seconds - time.monotonic() for at in self._heard_at.values()), default=seconds)

    def heard_inside(self, seconds: float) -> bool:
        """Return whether a heartbeat came through the VPC in this time."""
        return time.monotonic() - self._heard_inside_at < seconds

    def _read(self, link: str) -> None:
        with contextlib.suppress(OSError):  # The loop ends when the socket is empty.
            for _ in range(_MAX_FRAMES):
                beat = decode(self._sockets[link].recv(64), self._key)
                if beat is None:
                    continue
                self._heard_at[beat.sender] = time.monotonic()
                if link == self._inner:
                    self._heard_inside_at = time.monotonic()
                if self._beats.get(beat.sender) != beat:
                    self._beats[beat.sender] = beat
                    self._changed()

"""Remembers the connections that this node's nftables rules have stopped, so that their records say so.

OVN samples a packet at its last ACL, and the node's rules come later. The kernel reports a stopped packet at once, and
ovs-vswitchd exports its sample after up to a second. So the recorder finds the report when the sample arrives.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable
from typing import Final, NamedTuple

from ovnbridge.model.stops import AFTER_DNAT, BY_MARK, LOG_GROUP, Reason
from ovnbridge.node.flows.ipfix import Sample
from ovnbridge.node.linux import nflog
from ovnbridge.observe.log import logger

log = logger(__name__)

_SECONDS: Final = 5.0
"""A report is remembered for one to two times this long."""
_WITH_PORTS: Final = (socket.IPPROTO_TCP, socket.IPPROTO_UDP, socket.IPPROTO_SCTP)
_ANY_DESTINATION: Final = (b"", 0)


class _Connection(NamedTuple):
    source: bytes
    protocol: int
    source_port: int
    destination: tuple[bytes, int]


class Stopped:
    """The recent reports. `vpc_of` returns the VPC behind an interface's index, or None if the kernel names none."""

    def __init__(self, vpc_of: Callable[[int], str | None]) -> None:
        self._vpc_of = vpc_of
        self._socket: socket.socket | None = None
        self._recent: dict[tuple[str | None, _Connection], Reason] = {}
        self._earlier: dict[tuple[str | None, _Connection], Reason] = {}
        self._recent_since = 0.0

    def __enter__(self) -> None:
        try:
            self._socket = nflog.subscribe(LOG_GROUP)
        except OSError as error:
            log.warning("flow records lack the drops of this node's rules: load the module nfnetlink_log", error=error)

    def __exit__(self, *_: object) -> None:
        if self._socket is not None:
            self._socket.close()
        self._socket = None

    @property
    def has_reports(self) -> bool:
        """Whether the node has stopped anything lately."""
        return bool(self._recent or self._earlier)

    def read(self, most: int, now: float) -> int:
        """Take up to `most` reports. Return how often the kernel has discarded some."""
        if now - self._recent_since >= _SECONDS:
            self._earlier, self._recent, self._recent_since = self._recent, {}, now
        overflows = 0
        for _ in range(most):
            try:
                datagram = self._socket.recv(1 << 16) if self._socket is not None else b""
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    break
                overflows += 1
                continue
            if not datagram:
                break
            for logged in nflog.parse(datagram):
                self.add(logged)
        return overflows

    def add(self, logged: nflog.Logged) -> None:
        """Remember one report."""
        reason = BY_MARK.get(logged.mark)
        connection = _connection_of(logged.packet)
        if reason is not None and connection is not None:
            if reason in AFTER_DNAT:
                connection = connection._replace(destination=_ANY_DESTINATION)
            self._recent[self._vpc_of(logged.interface), connection] = reason

    def reason_of(self, vpc: str, sample: Sample) -> Reason | None:
        """Return why this node has stopped a sampled packet of a VPC, or None."""
        source_port, port = (sample.source_port, sample.destination_port) if sample.protocol in _WITH_PORTS else (0, 0)
        for destination in ((sample.destination, port), _ANY_DESTINATION):
            connection = _Connection(sample.source, sample.protocol, source_port, destination)
            for key in ((vpc, connection), (None, connection)):
                if reason := self._recent.get(key) or self._earlier.get(key):
                    return reason
        return None


def _connection_of(packet: bytes) -> _Connection | None:
    try:
        if packet[0] >> 4 == 4:
            protocol, source, target = struct.unpack_from("!9xB2x4s4s", packet)
            header_bytes = (packet[0] & 0xF) * 4
        else:
            protocol, source, target = struct.unpack_from("!6xBx16s16s", packet)
            header_bytes = 40
        source_port, port = struct.unpack_from("!HH", packet, header_bytes) if protocol in _WITH_PORTS else (0, 0)
    except (IndexError, struct.error):
        return None
    return _Connection(source, protocol, source_port, (target, port))

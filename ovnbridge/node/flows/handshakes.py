"""Tells from the samples whether a packet opened its connection, and whether it was answered. Pure.

An IPFIX record of Open vSwitch has no TCP flags. It has the exporter's totals of sampled SYN and ACK packets, as they
were after the record's last packet. The total that grew since an earlier record shows which flag the packet had.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.model.flows.traffic import TCP, UDP, Handshake
from ovnbridge.node.flows.ipfix import Sample

_FIRST_EPHEMERAL: Final = 32768
_FIRST_UNPRIVILEGED: Final = 1024
_REPEAT_SECONDS: Final = 2
"""A SYN is remembered for one to two times this long. Linux repeats it after 1 s."""


class Handshakes:
    """Classifies the samples of one exporter, which it must get in the order of their arrival."""

    def __init__(self) -> None:
        self._syns = self._acks = 0
        """The totals of the previous record."""
        self._fewest_syns = self._fewest_acks = 0
        """The lowest total of SYNs with the current total of ACKs, and the reverse. Records can come out of order."""
        self._recent: set[tuple[object, ...]] = set()
        self._earlier: set[tuple[object, ...]] = set()
        self._recent_since = 0

    def of(self, sample: Sample) -> Handshake:
        """Classify a sample."""
        if sample.protocol != TCP:
            is_reply = sample.source_port < _FIRST_UNPRIVILEGED and sample.destination_port >= _FIRST_EPHEMERAL
            return "midstream" if sample.protocol == UDP and is_reply else "new"
        if not self._is_syn(sample):
            return "midstream"
        return "unanswered" if self._is_repeated(sample) or sample.packets > 1 else "new"

    def _is_syn(self, sample: Sample) -> bool:
        syns, acks = sample.syns, sample.acks
        if acks != self._acks or syns < self._fewest_syns:
            self._fewest_syns = syns
        if syns != self._syns or acks < self._fewest_acks:
            self._fewest_acks = acks
        self._syns, self._acks = syns, acks
        if not acks or syns > self._fewest_syns:
            return True
        if not syns or acks > self._fewest_acks:
            return False
        # Both totals changed. The packet counts as a SYN unless its ports are those of a reply.
        return not sample.source_port < _FIRST_EPHEMERAL <= sample.destination_port

    def _is_repeated(self, sample: Sample) -> bool:
        elapsed = abs(sample.exported - self._recent_since)
        if elapsed >= _REPEAT_SECONDS:
            self._earlier = self._recent if elapsed < 2 * _REPEAT_SECONDS else set()
            self._recent, self._recent_since = set(), sample.exported
        connection = (sample[:6], sample.domain)  # the rule, addresses, protocol and ports, on one switch
        repeated = connection in self._recent or connection in self._earlier
        self._recent.add(connection)
        return repeated

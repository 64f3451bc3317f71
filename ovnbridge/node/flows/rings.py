"""Keeps a node's newest flow records, and selects those that a reader asks for. Pure.

Allowed connections and drops have a ring each, so a flood of one kind does not overwrite the other.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain, takewhile
from operator import attrgetter

from ovnbridge.model.flows.sampling import verdict_of
from ovnbridge.model.flows.wire import Record, Request


class Rings:
    """Two rings of `size` records."""

    def __init__(self, size: int) -> None:
        self._allowed: deque[Record] = deque(maxlen=size)
        self._others: deque[Record] = deque(maxlen=size)
        self.added = 0
        """The serial number of the last record. Records are numbered from 1, without gaps."""
        self.overwritten_until = 0.0
        """The time of the newest record that was overwritten."""

    def add(self, record: Record) -> None:
        """Keep a record, whose serial number must follow `added`."""
        ring = self._allowed if verdict_of(record.rule) == "allowed" else self._others
        if len(ring) == ring.maxlen:
            self.overwritten_until = max(self.overwritten_until, ring[0].time)
        ring.append(record)
        self.added = record.serial

    def after(self, serial: int) -> list[Record]:
        """Return the records after a serial number, in order."""
        rings = (self._allowed, self._others)
        newer = (takewhile(lambda record: record.serial > serial, reversed(ring)) for ring in rings)
        return sorted(chain(*newer), key=attrgetter("serial"))


def selected(records: list[Record], request: Request) -> Iterator[Record]:
    """Yield the records that a request selects."""
    subnets, addresses = request.subnets, request.addresses
    for record in records:
        if (
            request.port in (0, record.destination_port)
            and (not request.verdict or request.verdict == verdict_of(record.rule))
            and (subnets is None or record.subnet in subnets)
            and (addresses is None or record.source in addresses or record.destination in addresses)
        ):
            yield record

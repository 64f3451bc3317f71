"""Keeps a node's newest flow records, and selects those that a reader asks for. Pure.

The application's allowed connections, its drops, and all other traffic have a ring each. So a flood of one kind does
not overwrite another.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import chain, takewhile
from operator import attrgetter

from ovnbridge.model.address import contains
from ovnbridge.model.flows.sampling import direction_of, verdict_of
from ovnbridge.model.flows.traffic import protocol_name
from ovnbridge.model.flows.wire import Record, Request, Ring, ring_of


class Rings:
    """Two rings of `size` records for application traffic, and one of a tenth of that for probes and checks."""

    def __init__(self, size: int) -> None:
        self._rings: dict[Ring, deque[Record]] = {
            "allowed": deque(maxlen=size),
            "dropped": deque(maxlen=size),
            "other": deque(maxlen=max(size // 10, 1)),
        }
        self._overwritten: dict[Ring, Record] = {}
        """The last record that each ring has lost."""
        self.added = 0
        """The serial number of the last record. Records are numbered from 1, without gaps."""

    @property
    def overwritten_until(self) -> float:
        """The time of the newest record of application traffic that was overwritten."""
        return max((record.time for ring, record in self._overwritten.items() if ring != "other"), default=0.0)

    def add(self, record: Record) -> None:
        """Keep a record, whose serial number must follow `added`."""
        name = ring_of(record)
        ring = self._rings[name]
        if len(ring) == ring.maxlen:
            self._overwritten[name] = ring[0]
        ring.append(record)
        self.added = record.serial

    def after(self, serial: int) -> list[Record]:
        """Return the records after a serial number, in order."""
        newer = (takewhile(lambda record: record.serial > serial, reversed(ring)) for ring in self._rings.values())
        return sorted(chain(*newer), key=attrgetter("serial"))

    def lost_after(self, serial: int) -> dict[Ring, float]:
        """Return the rings that have lost a record after a serial number, each with the time of the last one."""
        return {ring: record.time for ring, record in self._overwritten.items() if record.serial > serial}


def selected(records: list[Record], request: Request) -> Iterator[Record]:
    """Yield the records that a request selects."""
    subnets = request.subnets
    addresses = request.addresses
    cidr = request.cidr
    for record in records:
        if (
            request.port in (0, record.destination_port)
            and request.traffic in ("", record.traffic)
            and (not request.verdict or request.verdict == verdict_of(record.rule))
            and (not request.direction or request.direction == direction_of(record.rule))
            and (not request.protocol or request.protocol == protocol_name(record.protocol))
            and (not request.until or record.time <= request.until)
            and (subnets is None or record.subnet in subnets)
            and (addresses is None or record.source in addresses or record.destination in addresses)
            and (not cidr or contains(cidr, record.source) or contains(cidr, record.destination))
        ):
            yield record

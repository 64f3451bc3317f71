"""Parses the entries that `conntrack -L` and `conntrack -E` print. Pure."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

PROTOCOL_NUMBERS: Final = {"tcp": 6, "udp": 17, "sctp": 132}
_TUPLE: Final = r"src=([0-9a-f:.]+) dst=([0-9a-f:.]+) (?:sport=(\d+) dport=(\d+) )?"
_ENTRY: Final = re.compile(rf"(\w+) +(\d+) .*?{_TUPLE}.*?{_TUPLE}")


class Ends(NamedTuple):
    """The addresses and ports of a connection, from its client to its server. Ports are 0 if the protocol has none."""

    source: str
    source_port: int
    destination: str
    destination_port: int


def opposite(ends: Ends) -> Ends:
    """Return the ends of a packet in the other direction."""
    return Ends(ends.destination, ends.destination_port, ends.source, ends.source_port)


class Entry(NamedTuple):
    """A connection before and after NAT. `protocol` is "unknown" if conntrack has no name for the number."""

    protocol: str
    protocol_number: int
    original: Ends
    translated: Ends


def parse(line: str) -> Entry | None:
    """Return the entry of a line, or None if it has none."""
    match = _ENTRY.search(line)
    if match is None:
        return None
    source, destination, source_port, destination_port = match.groups("0")[2:6]
    original = Ends(source, int(source_port), destination, int(destination_port))
    # The reply goes in the opposite direction.
    destination, source, destination_port, source_port = match.groups("0")[6:]
    translated = Ends(source, int(source_port), destination, int(destination_port))
    return Entry(match[1], int(match[2]), original, translated)

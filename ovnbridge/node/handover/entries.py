"""Parses Open vSwitch's listing of a conntrack zone, and decides which entries the target lacks. Pure."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator
from typing import Final, NamedTuple

from ovnbridge.model.address import host_family
from ovnbridge.node.linux.conntrack import Ends, opposite

_ENDS: Final = r"\(src=([0-9a-f:.]+),dst=([0-9a-f:.]+),sport=(\d{1,5}),dport=(\d{1,5})\)"
_LINE: Final = re.compile(
    rf"(tcp|udp),orig={_ENDS},reply={_ENDS},zone=\d+(?:,mark=(?P<mark>\d+))?(?:,labels=(?P<labels>0x[0-9a-f]+))?"
    r"(?:,protoinfo=\(state=(?P<state>\w+)\))?",
    re.ASCII,
)


class Connection(NamedTuple):
    """An entry. `original` is the client's packet, and `reply` the server's. `state` is "" for UDP."""

    protocol: str
    original: Ends
    reply: Ends
    mark: str
    labels: str
    state: str

    @property
    def is_translated(self) -> bool:
        return self.reply != opposite(self.original)


class Missing(NamedTuple):
    """An entry to add. `wrong` must be deleted first. `is_reversed` means that the server seems to be the client."""

    connection: Connection
    wrong: Connection | None
    is_reversed: bool


def open_lines(listing: str) -> list[str]:
    """Return the lines of the established TCP connections, and then those of UDP."""
    lines = listing.splitlines()
    tcp = [line for line in lines if line.startswith("tcp") and "state=ESTABLISHED" in line]
    return tcp + [line for line in lines if line.startswith("udp")]


def parsed(lines: Iterable[str]) -> Iterator[Connection]:
    """Yield the valid TCP and UDP entries."""
    for match in filter(None, map(_LINE.fullmatch, lines)):
        original = Ends(match[2], int(match[4]), match[3], int(match[5]))
        reply = Ends(match[6], int(match[8]), match[7], int(match[9]))
        families = set(map(host_family, match.group(2, 3, 6, 7)))
        if families in ({4}, {6}) and max(map(int, match.group(4, 5, 8, 9))) <= 0xFFFF:
            yield Connection(
                match[1], original, reply, match["mark"] or "0", match["labels"] or "0", match["state"] or ""
            )


def missing(source: Iterable[Connection], target: Iterable[Connection], guest: Container[str]) -> Iterator[Missing]:
    """Yield the source's entries that the target lacks. `guest` are the port's addresses.

    After the switch-over, the source gets the copies, and its new entries are the wrong ones. The guest sends nothing
    there. So only a connection that the guest opened replaces a different entry.
    """
    by_packet = {(entry.protocol, ends): entry for entry in target for ends in (entry.original, entry.reply)}
    for connection in source:
        same = by_packet.get((connection.protocol, connection.original))
        other = by_packet.get((connection.protocol, connection.reply))
        is_from_guest = connection.is_translated or connection.original.source in guest
        is_reversed = other is not None and other.original == connection.reply
        if same is not None and (same.original, same.reply) == (connection.original, connection.reply):
            if same.state == "SYN_SENT":  # The target saw only the client's half of the handshake.
                yield Missing(connection, same, is_reversed=False)
        elif same is None and other is None:
            yield Missing(connection, None, is_reversed=False)
        elif is_from_guest and (other is None or is_reversed):
            yield Missing(connection, None if same is other else same, is_reversed)

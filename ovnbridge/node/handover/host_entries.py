"""Decides what a migration does to the entries that the nodes' own kernels have for a machine. Pure.

**The problem.** A node translates the connections that enter OVN there. A machine's packets leave OVN on its own node,
so after a migration they reach a node that cannot undo the translation.

**The invariant.** Afterwards each node has the entry that it would have made had the machine always run on the target.
The guest and its peer see the same addresses and ports as before. Where that is impossible, because one of them sees
an address of the source node, both nodes have an entry that resets the connection (`resets.py`).

| the connection | on the source | on the target |
|---|---|---|
| another node has handed it over with an alias | relays it to the target | a copy |
| entered a VPC on the source | hands it over with an alias | as if handed over |
| is for an address that follows the machine | stays | a copy |
| is the guest's own, or shows its client at the source's address | ends | ends |

The nodes that hand a connection over then change its way (`moved_endpoints.py`).

**Example.** A client at node1's node port reaches the guest from 100.65.0.3:5000. The machine moves to node2. node1 now
sends the client's packets to the alias from 100.64.0.2:5000, and node2 translates that source to 100.65.0.3:5000.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.model import address
from ovnbridge.model.kernel import udp_service_keys
from ovnbridge.node.compile.access import aliases, marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import ENDED, Alias, Guest, Target
from ovnbridge.node.linux.conntrack import Ends, opposite
from ovnbridge.node.linux.host_conntrack import HostEntry

_COPIED_BITS: Final = marks.KEEPS_SOURCE | marks.OF_PLATFORM
_ALIAS_RANGES: Final = ",".join(map(str, aliases.RANGES.values()))


class Move(NamedTuple):
    """An entry of the source, and the entries that the two nodes get for it. None means no entry.

    `on_source` and `on_target` lack the marks and zones that name a way, because each node numbers its ways itself.
    """

    entry: HostEntry
    on_source: HostEntry | None
    on_target: HostEntry | None


def moves(guest: Guest, entries: Iterable[HostEntry]) -> Iterator[Move]:
    """Yield what must change for those entries of the source that belong to one address of a machine."""
    zone, mark = (guest.link.zone, guest.link.mark) if guest.link else (0, 0)
    for entry in entries:
        is_from_guest = (entry.original.source, entry.zone) == (guest.address, zone)
        if entry.is_closed:
            if is_from_guest and entry.mark & ENDED:  # The guest has sent nothing since an earlier migration.
                yield Move(entry, None, _ending(entry.original))
        elif is_from_guest:
            yield from _of_client(guest, entry)
        elif entry.translated.destination == guest.address and _way_mark(entry) == mark:
            yield from _of_server(guest, entry)


def _way_mark(entry: HostEntry) -> int:
    return entry.mark & marks.ROUTE_BITS if entry.mark & marks.EITHER_KIND_BITS == marks.NODE else 0


def _of_client(guest: Guest, entry: HostEntry) -> Iterator[Move]:
    """UDP gets a new SNAT on the target. In the default VPC, OVN still routes the source node's addresses there."""
    has_node_address = entry.translated.source != guest.address
    is_still_routed = guest.link is None and (
        not guest.has_gateway_here or entry.original.destination in guest.this_node
    )
    if entry.protocol == "tcp" and has_node_address and not is_still_routed:
        yield Move(entry, _ending(opposite(entry.translated)), _ending(entry.original))


def _of_server(guest: Guest, entry: HostEntry) -> Iterator[Move]:
    original, translated = entry.original, entry.translated
    copy = HostEntry(entry.protocol, original, translated, entry.mark & _COPIED_BITS)
    shows_client = translated.source == original.source
    is_from_pod = entry.zone or any(address.contains(cidr, original.source) for cidr in guest.default_vpc)
    is_from_outside = not is_from_pod and original.source not in guest.nodes
    is_following = is_from_outside and original.destination in guest.following
    if guest.link is None and not (shows_client and is_from_outside and original != translated):
        # The guest's replies find the source through OVN. But a client that follows it reaches it from the target's
        # address, and is reset. Without the entry, the source's kernel resets the guest too.
        if is_following:
            yield Move(entry, None, None)
        return
    is_platform = shows_client and bool(entry.mark & marks.OF_PLATFORM)
    if not entry.is_answered:
        yield Move(entry, None, None)  # The client's next packet opens it again.
    elif address.contains(_ALIAS_RANGES, original.destination):
        yield Move(entry, HostEntry(entry.protocol, original, original), copy)
    elif is_following or (is_platform and original.destination == guest.address):
        yield Move(entry, entry, copy)
    elif is_platform or not shows_client:
        source = original.source if is_platform else guest.join
        alias = _alias_for(guest, entry, original.destination if is_platform else guest.address)
        handed_over = Ends(source, translated.source_port, alias.address, alias.port)
        on_source = entry._replace(translated=handed_over, mark=entry.mark & marks.OTHER_BITS)
        yield Move(entry, on_source, copy._replace(original=handed_over, mark=copy.mark if is_platform else 0))
    elif guest.has_gateway_here and entry.protocol == "tcp":
        yield Move(entry, _ending(original, entry.zone), _ending(opposite(translated)))
    elif guest.has_gateway_here:
        yield Move(entry, None, None)


def _alias_for(guest: Guest, entry: HostEntry, otherwise: str) -> Alias:
    """A port that is in no Service any more gets an alias that only the two entries know."""
    _, _, dialled, dialled_port = entry.original
    for key in udp_service_keys(dialled, dialled_port):
        if entry.protocol == "udp" and (of_service := guest.udp_aliases.get(key)):
            return of_service
    port = entry.translated.destination_port
    return guest.aliases.get((entry.protocol, port)) or Alias(entry.protocol, aliases.alias_address(otherwise), port)


def _ending(packet: Ends, zone: int = 0) -> HostEntry:
    return HostEntry("tcp", packet, packet, ENDED, zone, is_closed=True)


def repeated(late: Iterable[Move], done: Iterable[Move]) -> list[Move]:
    """Return later moves, but the earlier one for a connection whose entry a packet has made again meanwhile."""
    earlier = {_connection(move.entry): move for move in done if move.on_source is not None}
    return [earlier.get(_connection(move.entry), move) for move in late]


def _connection(entry: HostEntry) -> tuple[str, Ends, int]:
    return entry.protocol, entry.original, entry.zone


def on_source(move: Move, to_target: Way | None) -> HostEntry | None:
    """Return the source's new entry. `to_target` is its way to the target node, if it has one."""
    entry = move.on_source
    if entry is None or entry.is_closed:
        return entry
    return entry._replace(mark=entry.mark | to_target.mark) if to_target else None


def ended_clients(changed: Iterable[Move]) -> Iterator[HostEntry]:
    """Yield the source's new entries that reset a client of the guest. Only the host's own routes lead to it."""
    for move in changed:
        entry = move.on_source
        if entry is not None and entry.is_closed and entry.original == move.entry.original and not entry.zone:
            yield entry


def on_target(guest: Guest, offered: HostEntry, local_clients: Container[str]) -> HostEntry | None:
    """Return the target's entry for one that the source offers, or None if it is not the machine's.

    If the target itself hands the connection over, the entry gets no way. It passes nothing until `followed` joins it.
    """
    if offered.is_closed:
        is_own = offered.original.source == guest.address
        return _ending(offered.original, guest.link.zone if guest.link else 0) if is_own else None
    if offered.translated.destination != guest.address:
        return None
    is_own_client = offered.original.source in local_clients and offered.original.destination != guest.address
    way = guest.link.mark if guest.link and not is_own_client else 0
    return HostEntry(offered.protocol, offered.original, offered.translated, offered.mark & _COPIED_BITS | way)


def outdated(entries: Iterable[HostEntry], targets: Mapping[Alias, Target]) -> Iterator[tuple[HostEntry, Target]]:
    """Yield each handed-over entry whose alias now has another way, with the alias's target."""
    for entry in entries:
        target = targets.get(alias_of(entry))
        if target is not None and entry.mark & marks.ROUTE_BITS != target.way.mark:
            yield entry, target


def followed(entry: HostEntry, way: Way, copies: Mapping[tuple[str, Ends], HostEntry]) -> HostEntry | None:
    """Return a handed-over entry after its endpoint has moved. `copies` are by protocol and original direction."""
    moved = entry._replace(mark=entry.mark & marks.OTHER_BITS | way.mark)
    if way.kind == marks.NODE:
        return moved
    copy = copies.get((entry.protocol, entry.translated))
    return moved._replace(translated=copy.translated) if copy is not None else None


def waiting(copies: Iterable[HostEntry]) -> list[HostEntry]:
    """Return those of the target's copies for a guest in a VPC that have no way yet."""
    return [copy for copy in copies if not copy.is_closed and not _way_mark(copy)]


def alias_of(entry: HostEntry) -> Alias:
    """Return the alias to which a handed-over entry leads."""
    return Alias(entry.protocol, entry.translated.destination, entry.translated.destination_port)

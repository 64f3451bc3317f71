"""Applies `host_entries.py` to this node's kernel, as the source or the target of one launcher's migration."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.node.compile import machines
from ovnbridge.node.compile.access import aliases, records
from ovnbridge.node.compile.machines import Guest
from ovnbridge.node.handover import host_entries, moved_endpoints, resets
from ovnbridge.node.handover.host_entries import Move
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.host_conntrack import HostEntry

MAX_CONNECTIONS: Final = 10_000
"""For each port, and for each address."""
_COMPLETE: Final = "entries"
"""The first line of an answer. Without it, the source no longer offers the address, and the target keeps its copies."""
_LATE_SECONDS: Final = 1.0
"""The source's rules can lead new connections to its link for this long after the guest has left."""


def guests_of(engine: Engine, pod: str) -> dict[str, Guest]:
    """Return a launcher's addresses by the target's question for their entries. No port's name has a slash."""
    reader = Reader(engine)
    found = {f"{one.vpc}/{one.address}": reader.query(machines.guest, one) for one in records.attachments(reader, pod)}
    return {question: guest for question, guest in found.items() if guest is not None}


class Source:
    """Offers a launcher's entries, and changes them once the guest has left. All methods raise OSError."""

    def __init__(self, engine: Engine, pod: str) -> None:
        self._engine = engine
        self._pod = pod
        self._offered: dict[str, list[Move]] = {}
        """The latest answers. The kernel deletes the entries with the link, which may go before `leave` runs."""
        self._guests: dict[str, Guest] = {}

    def observe(self) -> None:
        """Remember the launcher's addresses, and the aliases that this node has for them."""
        self._guests |= guests_of(self._engine, self._pod)

    def has(self, question: str) -> bool:
        """Return whether a question names an address of the launcher."""
        return question in self._guests

    async def answer(self, question: str) -> list[str]:
        """Return the target's entries for one address."""
        moves = (await _moves(self._guests[question]))[: MAX_CONNECTIONS + 1]
        known = set(self._offered.get(question, ()))
        self._offered[question] = moves
        # After the switch-over, these entries see only the client's packets.
        await host_conntrack.update(move.entry for move in moves if move.on_source == move.entry and move not in known)
        return [_COMPLETE, *(msgspec.json.encode(move.on_target).decode() for move in moves if move.on_target)]

    async def leave(self, target: str) -> None:
        """Change the entries, because the guest now runs on another node. The offered ones wait for no listing."""
        changed = await self._change(target, [move for moves in self._offered.values() for move in moves])
        for pause in (0.0, _LATE_SECONDS):
            await asyncio.sleep(pause)
            for guest in self._guests.values():
                changed += await self._change(target, host_entries.repeated(await _moves(guest), changed))
        await resets.provoke_clients(list(host_entries.ended_clients(changed)))

    async def _change(self, target: str, moves: list[Move]) -> list[Move]:
        """Return the moves that have changed an entry."""
        peer = Reader(self._engine).query(aliases.peer, target)
        changed = [move for move in moves if move.on_source != move.entry]
        await host_conntrack.replace((move.entry, host_entries.on_source(move, peer and peer.way)) for move in changed)
        return changed


async def _moves(guest: Guest) -> list[Move]:
    version = host_family(guest.address) or 4
    as_server = await host_conntrack.listed(version, "--reply-src", guest.address)
    as_client = await host_conntrack.listed(version, "--orig-src", guest.address)
    return list(host_entries.moves(guest, dict.fromkeys((*as_server, *as_client))))


class Target:
    """Keeps this node's entries equal to those that the source offers."""

    def __init__(self, engine: Engine, pod: str) -> None:
        self._engine = engine
        self._pod = pod
        self._written: dict[str, set[HostEntry]] = {}
        self._offered: dict[str, set[HostEntry]] = {}
        """The latest answers."""

    async def copy(self, ask: Callable[[str], Awaitable[list[str]]]) -> list[str]:
        """Ask the source once. Return the addresses that have too many connections. Raises OSError."""
        crowded = []
        for question, guest in guests_of(self._engine, self._pod).items():
            first, *lines = await ask(question) or [""]
            if first != _COMPLETE:
                continue
            if len(lines) > MAX_CONNECTIONS:
                crowded.append(guest.address)
            clients = machines.local_clients(Reader(self._engine))
            offered = _decoded(lines[:MAX_CONNECTIONS], guest.address)
            wanted = (host_entries.on_target(guest, entry, clients) for entry in offered)
            await self._write(question, set(filter(None, wanted)))
        return crowded

    async def _write(self, question: str, wanted: set[HostEntry]) -> None:
        """A listing can skip an entry while the table changes, so a copy outlasts one answer that lacks it."""
        written = self._written.get(question, set())
        new = wanted - written
        replaced = {(entry.protocol, entry.original) for entry in new}
        previous = self._offered.get(question, ())
        kept = wanted | {entry for entry in previous if (entry.protocol, entry.original) not in replaced}
        await host_conntrack.replace((entry, None) for entry in written - kept)
        await host_conntrack.replace((entry, entry) for entry in new)
        self._written[question] = kept
        self._offered[question] = wanted

    async def discard(self) -> None:
        """Delete the copies, because the guest has stayed on the source. Raises OSError."""
        await host_conntrack.replace((entry, None) for entry in self.copies)

    async def arrive(self) -> None:
        """Join this node's own entries with their copies, because the guest now runs here. Raises OSError."""
        guests = guests_of(self._engine, self._pod)
        ways = ((guest.link, self._written.get(question, ())) for question, guest in guests.items())
        await moved_endpoints.join({copy: way for way, copies in ways if way for copy in host_entries.waiting(copies)})

    @property
    def copies(self) -> list[HostEntry]:
        """The entries that this node has written for the launcher."""
        return [entry for written in self._written.values() for entry in written]


def _decoded(lines: Iterable[str], host: str) -> Iterator[HostEntry]:
    """Yield the valid entries in the family of an address."""
    for line in lines:
        try:
            entry = msgspec.json.decode(line, type=HostEntry)
        except INVALID_JSON:
            continue
        ends = (*entry.original, *entry.translated)
        has_ports = all(0 < port <= 0xFFFF for port in ends[1::2] if isinstance(port, int))
        has_family = {host_family(str(one)) for one in ends[::2]} == {host_family(host)}
        if entry.protocol in ("tcp", "udp") and has_ports and has_family:
            yield entry

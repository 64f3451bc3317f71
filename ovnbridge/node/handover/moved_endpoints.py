"""Lets the connections that this node hands over follow a machine to its new node (`host_entries.py`)."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from ovnbridge.activity import Wakeup
from ovnbridge.model.address import host_family
from ovnbridge.node.compile import machines
from ovnbridge.node.compile.access import marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import Alias, Target
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.handover import host_entries
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry
from ovnbridge.retry import wait_for_event

_RULES_SECONDS: Final = 2.0
_RECENT_SECONDS: Final = 3.0
_ONE_AT_A_TIME: Final = asyncio.Lock()
"""With an outdated listing, a second caller would delete the entry that the first has joined."""


class MovedEndpoints:
    """Follows the ways of the machines' aliases. A new agent checks them all, because it may have missed a move."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._changed = Wakeup("connections of moved machines")
        self._recent_until: dict[Alias, float] = {}
        machine.subscribe(self._changed.set)

    async def run(self) -> None:
        """Change entries until cancelled. Raises OSError."""
        known: Mapping[Alias, Target] = {}
        while True:
            await self._changed.wait()
            self._changed.clear()
            targets: Mapping[Alias, Target] = self._machine.ask(machines.targets)
            if targets is known:
                continue
            if moved := {alias: target for alias, target in targets.items() if known.get(alias) != target}:
                # The old rules would make more entries with the old way.
                await wait_for_event(self._machine.rules.settled, _RULES_SECONDS)
                self._recent_until = {alias: end for alias, end in self._recent_until.items() if alias in targets}
                self._recent_until |= dict.fromkeys(moved, math.inf)
                await follow(moved)
                self._recent_until |= dict.fromkeys(moved, time.monotonic() + _RECENT_SECONDS)
            known = targets

    async def catch_up(self, restored: Iterable[HostEntry]) -> None:
        """Follow a recent move for entries that were missing meanwhile. Raises OSError.

        An older way can be wrong: a source hands its entries over before it sees the Service change.
        """
        now = time.monotonic()
        outdated = host_entries.outdated(restored, self._machine.ask(machines.targets))
        moved = {host_entries.alias_of(entry): target for entry, target in outdated}
        if recent := {alias: target for alias, target in moved.items() if now < self._recent_until.get(alias, 0)}:
            await follow(recent)


async def follow(moved: Mapping[Alias, Target]) -> None:
    """Give each entry that leads to one of these aliases its new way. Raises OSError."""
    async with _ONE_AT_A_TIME:
        await _follow(moved)


async def join(waiting: Mapping[HostEntry, Way]) -> None:
    """Merge each copy with the entry that hands its connection over, and lead that into a link. Raises OSError."""
    copies = {(copy.protocol, copy.original): copy for copy in waiting}
    async with _ONE_AT_A_TIME:
        entries = await host_conntrack.translating_to(copies)
        found = ((entry, copies.get((entry.protocol, entry.translated))) for entry in entries)
        await _reroute([(entry, waiting[copy]) for entry, copy in found if copy is not None], copies)


async def _follow(moved: Mapping[Alias, Target]) -> None:
    outdated: list[tuple[HostEntry, Target]] = []
    for version in {host_family(alias.address) or 4 for alias in moved}:
        handed_over = await host_conntrack.listed(version, "--mark", f"{marks.NODE:#x}/{marks.KIND_BITS:#x}")
        outdated += host_entries.outdated(handed_over, moved)
    copies = {}
    for host in {target.endpoint.address for _, target in outdated if target.way.kind == marks.LINK}:
        waiting = ("--reply-src", host, "--mark", f"0/{marks.KIND_BITS:#x}")
        for copy in await host_conntrack.listed(host_family(host) or 4, *waiting):
            copies[copy.protocol, copy.original] = copy
    await _reroute([(entry, target.way) for entry, target in outdated], copies)


async def _reroute(ways: Sequence[tuple[HostEntry, Way]], copies: Mapping[tuple[str, Ends], HostEntry]) -> None:
    changes = [(entry, host_entries.followed(entry, way, copies)) for entry, way in ways]
    kept = [(old, new) for old, new in changes if new is not None]
    # A packet that the source relays must not find the copy gone. Its entry would take the merged one's ports.
    joined = ((old, new) for old, new in kept if new.translated != old.translated)
    await host_conntrack.merge((old, copies[old.protocol, old.translated], new) for old, new in joined)
    await host_conntrack.update(new for old, new in kept if new.translated == old.translated)
    await host_conntrack.replace((old, None) for old, new in changes if new is None)

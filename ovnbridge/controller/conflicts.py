"""Logs and counts conflicts: rows and objects for which two units want different values."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.conflicts import Conflict, search
from ovnbridge.observe.collectors import Figure
from ovnbridge.observe.log import logger
from ovnbridge.reactor import Reactor

log = logger(__name__)

_INTERVAL: Final = 10.0
_SLICE: Final = 0.005
"""The seconds of searching after which other tasks may run."""


class ConflictWatch:
    """Searches for conflicts after changes, and logs each one once."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._version = -1
        self._seen: set[Conflict] = set()
        self._reported: set[Conflict] = set()

    async def run(self) -> None:
        """Search every few seconds until cancelled."""
        while True:
            await asyncio.sleep(_INTERVAL)
            await self.once()

    async def once(self) -> None:
        """Search now. A conflict counts only if two consecutive searches find it, since units update one at a time."""
        version = self._reactor.world.version
        if version == self._version and self._seen == self._reported:
            return
        found, ends = set(), time.monotonic() + _SLICE
        for conflict in search(self._reactor.engine.desired):
            if conflict is not None:
                found.add(conflict)
            if time.monotonic() > ends:
                await asyncio.sleep(_SLICE)
                ends = time.monotonic() + _SLICE
        lasting = found & self._seen
        for new in sorted(lasting - self._reported, key=str):
            units = ", ".join(f"{unit.unit} {unit.key}".strip() for unit in new.units[:5])
            log.warning("units conflict", where=new.where, key=new.key, part=new.part, units=units)
        # While the engine has pending work, its items change without a new World version.
        self._version = version if self._reactor.idle.is_set() else -1
        self._seen, self._reported = found, lasting

    def figures(self) -> Iterator[Figure]:
        """Yield the number of conflicts."""
        yield Figure(
            "ovnbridge_conflicts", "Parts of rows and objects that units want differently", len(self._reported)
        )

"""Logs and counts conflicts: rows and objects for which two units want different values."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from ovnbridge.engine import conflicts
from ovnbridge.engine.conflicts import Conflict
from ovnbridge.engine.desired import Contested
from ovnbridge.observe.collectors import Figure
from ovnbridge.observe.log import logger
from ovnbridge.reactor import Reactor

log = logger(__name__)

_INTERVAL: Final = 10.0
_SLICE: Final = 0.005
"""The seconds of searching after which other tasks may run."""


class ConflictWatch:
    """Searches everything for conflicts once, and then only what units have changed. Logs each conflict once."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._seen: set[Conflict] = set()
        self._reported: set[Conflict] = set()

    async def run(self) -> None:
        """Search every few seconds until cancelled."""
        while True:
            await asyncio.sleep(_INTERVAL)
            await self.once()

    async def once(self) -> None:
        """Search now. A conflict counts only if two consecutive searches find it, since units update one at a time."""
        desired = self._reactor.engine.desired
        places = desired.contested or conflicts.all_places(desired)
        # A place stays listed while it has a conflict. The store adds those that units write from now on.
        remaining = desired.contested = Contested()
        found: set[Conflict] = set()
        ends = time.monotonic() + _SLICE
        searches: tuple[tuple[Callable[..., list[Conflict]], set[Any], set[Any]], ...] = (
            (conflicts.of_row, places.rows, remaining.rows),
            (conflicts.of_object, places.objects, remaining.objects),
        )
        for search, keys, remaining_keys in searches:
            for key in keys:
                if of_place := search(desired, *key):
                    found.update(of_place)
                    remaining_keys.add(key)
                if time.monotonic() > ends:
                    await asyncio.sleep(_SLICE)
                    ends = time.monotonic() + _SLICE
        lasting = found & self._seen
        for new in sorted(lasting - self._reported, key=str):
            units = ", ".join(f"{unit.unit} {unit.key}".strip() for unit in new.units[:5])
            log.warning("units conflict", where=new.where, key=new.key, part=new.part, units=units)
        self._seen, self._reported = found, lasting

    def figures(self) -> Iterator[Figure]:
        """Yield the number of conflicts."""
        yield Figure(
            "ovnbridge_conflicts", "Parts of rows and objects that units want differently", len(self._reported)
        )

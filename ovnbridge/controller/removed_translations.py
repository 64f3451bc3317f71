"""Lists the recently removed translations of EIPs for the agents. `model/removed_translations.py` says why.

A removal is an event that only a running leader sees, so this is a task and not a unit. It reads the switches' load
balancers for EIPs, which have a VIP for every floating IP and forwarded port.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Container, Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.nat.balancers import REMOVALS, ends_connections, host_and_port
from ovnbridge.engine.world import World
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.names import REMOVED_TRANSLATIONS
from ovnbridge.model.removed_translations import EipTranslation, Removals
from ovnbridge.model.resource import SUBNET
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.tables import Changes

log = logger(__name__)

_LISTED_SECONDS: Final = 60.0
"""How long a removal stays in new values of the annotation. The agents are done with it by then."""
_PAUSE_SECONDS: Final = 1.0
"""The time between two writes, each of which makes every agent list its conntrack entries."""
_MAX_BYTES: Final = 32 * 1024
"""Every agent compares its conntrack entries with the whole list."""


class RemovedTranslations:
    """Follows the removals. `now` returns seconds since the epoch."""

    def __init__(self, northbound: Database, *, now: Callable[[], float] = time.time) -> None:
        self._northbound = northbound
        self._now = now
        self._removed_at: dict[EipTranslation, float] = {}
        """The oldest removal comes first."""
        self._published: Removals | None = Removals()
        self._changed = asyncio.Event()
        northbound.subscribe(self._database_changed)

    async def publish(self, world: World, wake: Callable[[], None]) -> None:
        """Give each new text to `compile/messages.py`, until cancelled."""
        async for text in self._texts():
            world.put(REMOVALS, "", text)
            wake()

    async def run(self, connection: Connection, join_subnet: str) -> None:
        """Write each new text to the annotation, for a program without an engine. A failed write is repeated."""
        async for text in self._texts():
            patch = {"metadata": {"annotations": {REMOVED_TRANSLATIONS: text or None}}}
            try:
                await connection.patch(SUBNET, "", join_subnet, patch)
            except ApiError as error:
                log.warning("cannot tell the agents about removed NAT rules", error=str(error))
                self._published = None
                self._changed.set()

    async def _texts(self) -> AsyncIterator[str]:
        while True:
            await self._changed.wait()
            self._changed.clear()
            removals = self.removals()
            if removals != self._published:
                self._published = removals
                dated = msgspec.structs.replace(removals, time=self._now())
                yield msgspec.json.encode(dated).decode() if removals.removed else ""
                await asyncio.sleep(_PAUSE_SECONDS)

    def removals(self) -> Removals:
        """Return the recent removals. If they do not fit into the annotation, the older ones are left out."""
        oldest = self._now() - _LISTED_SECONDS
        self._removed_at = {removed: when for removed, when in self._removed_at.items() if when > oldest}
        eips = {removed.eip for removed in self._removed_at}
        balancers = self._northbound.rows["Load_Balancer"].values() if eips else ()
        existing = {translation for row in balancers for translation in _translations(row, eips)}
        removed = [translation for translation in self._removed_at if translation not in existing]
        while True:
            removals = Removals(tuple(removed), _overlapping(existing, removed))
            if len(msgspec.json.encode(removals)) <= _MAX_BYTES:
                return removals
            del removed[: len(removed) // 4 + 1]

    def _database_changed(self, changes: Changes) -> None:
        balancers = changes.get("Load_Balancer", {})
        for change in balancers.values():
            if change.old is None or "vips" not in change.old:
                continue
            before = {**(change.new or {}), **change.old}
            if not ends_connections(before["name"]):
                continue
            remaining = set(_translations(change.new)) if change.new is not None else set()
            for removed in sorted(set(_translations(before)) - remaining):
                self._removed_at.pop(removed, None)
                self._removed_at[removed] = self._now()
        if balancers and self._removed_at:
            self._changed.set()


def _translations(balancer: Mapping[str, Any], eips: Container[str] | None = None) -> Iterator[EipTranslation]:
    """Yield a translation for each backend of a Load_Balancer row. `eips` limits the VIPs."""
    protocol = balancer["protocol"] or "tcp"
    for vip, backends in balancer["vips"].items():
        eip, port = host_and_port(vip)
        if eips is None or eip in eips:
            for backend in filter(None, backends.split(",")):
                yield EipTranslation(protocol, eip, port, *host_and_port(backend))


def _overlapping(existing: set[EipTranslation], removed: list[EipTranslation]) -> tuple[EipTranslation, ...]:
    """Return the existing translations that share connections with a removed one.

    Different translations do that only if they have the same addresses, change no port, and one is a floating IP.
    """
    pairs = {(gone.eip, gone.backend) for gone in removed if gone.port == gone.backend_port}
    floating = {(gone.eip, gone.backend) for gone in removed if not gone.port}
    overlapping = []
    for translation in existing:
        rivals = floating if translation.port else pairs
        if translation.port == translation.backend_port and (translation.eip, translation.backend) in rivals:
            overlapping.append(translation)
    return tuple(sorted(overlapping))

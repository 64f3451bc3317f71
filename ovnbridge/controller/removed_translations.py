"""Lists the recently removed translations of EIPs for the agents. `model/removed_translations.py` says why.

A removal is an event that only a running leader sees, so this is a task and not a unit. It reads the NAT rows, the
load balancers of OvnDnatRules, and the switches' load balancers for EIPs.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Container, Iterator, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.activity import Wakeup
from ovnbridge.compile.nat.balancers import REMOVALS, ends_connections, host_and_port
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.engine.world import World
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.names import REMOVED_TRANSLATIONS
from ovnbridge.model.ovn import VENDOR
from ovnbridge.model.removed_translations import EipTranslation, Removals, SourceTranslation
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
_TABLES: Final = ("Load_Balancer", "NAT")
_Translation: TypeAlias = EipTranslation | SourceTranslation


class RemovedTranslations:
    """Follows the removals. `now` returns seconds since the epoch."""

    def __init__(self, northbound: Database, *, now: Callable[[], float] = time.time) -> None:
        self._northbound = northbound
        self._now = now
        self._removed_at: dict[_Translation, float] = {}
        """The oldest removal comes first."""
        self._published: Removals | None = Removals()
        self._changed = Wakeup("removed translations")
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
                yield msgspec.json.encode(dated).decode() if removals != Removals() else ""
                await asyncio.sleep(_PAUSE_SECONDS)

    def removals(self) -> Removals:
        """Return the recent removals. If they do not fit into the annotation, the older ones are left out."""
        oldest = self._now() - _LISTED_SECONDS
        self._removed_at = {removed: when for removed, when in self._removed_at.items() if when > oldest}
        eips = {removed.eip for removed in self._removed_at}
        rows = self._northbound.rows
        tables = rows.keys() & _TABLES if eips else ()
        existing = {found for table in tables for row in rows[table].values() for found in _of_row(table, row, eips)}
        removed = [translation for translation in self._removed_at if translation not in existing]
        while True:
            removals = _message(existing, removed)
            if len(msgspec.json.encode(removals)) <= _MAX_BYTES:
                return removals
            del removed[: len(removed) // 4 + 1]

    def _database_changed(self, changes: Changes) -> None:
        for table in changes.keys() & _TABLES:
            for change in changes[table].values():
                for removed in _ended(table, change.old, change.new):
                    self._removed_at.pop(removed, None)
                    self._removed_at[removed] = self._now()
            if self._removed_at:
                self._changed.set()


def _ended(table: str, old: Mapping[str, Any] | None, new: Mapping[str, Any] | None) -> list[_Translation]:
    """Return the translations whose connections end with a change of a row."""
    if old is None:
        return []
    before = {**(new or {}), **old}
    if table == "NAT" or ends_connections(before["name"]):
        former = list(_of_row(table, before))
    else:
        former = list(_whole_ports(before))
    remaining = set(_of_row(table, new)) if former and new is not None else set()
    return [translation for translation in former if translation not in remaining]


def _of_row(table: str, row: Mapping[str, Any], eips: Container[str] | None = None) -> Iterator[_Translation]:
    """Yield the translations of a row. It may leave out those of other addresses than `eips`."""
    if table != "NAT":
        yield from _whole_ports(row)
        yield from _translations(row, eips)
    elif row["external_ids"].get("vendor") == VENDOR:
        yield SourceTranslation(row["external_ip"], row["logical_ip"])
        if row["type"] == "dnat_and_snat":
            yield EipTranslation("tcp", row["external_ip"], 0, row["logical_ip"], 0)


def _whole_ports(balancer: Mapping[str, Any]) -> Iterator[EipTranslation]:
    """Yield the ports of an OvnDnatRule's load balancer. A connection outlives its backend there, but not its port."""
    if DNAT_MARK in balancer.get("external_ids", ()):
        for vip in balancer["vips"]:
            yield EipTranslation(balancer["protocol"] or "tcp", *host_and_port(vip), "", 0)


def _translations(balancer: Mapping[str, Any], eips: Container[str] | None = None) -> Iterator[EipTranslation]:
    """Yield a translation for each backend of a Load_Balancer row. `eips` limits the VIPs."""
    protocol = balancer["protocol"] or "tcp"
    for vip, backends in balancer["vips"].items():
        eip, port = host_and_port(vip)
        if eips is None or eip in eips:
            for backend in filter(None, backends.split(",")):
                yield EipTranslation(protocol, eip, port, *host_and_port(backend))


def _message(existing: set[_Translation], removed: list[_Translation]) -> Removals:
    targets = [gone for gone in removed if isinstance(gone, EipTranslation)]
    sources = [gone for gone in removed if isinstance(gone, SourceTranslation)]
    eips = {gone.eip for gone in sources}
    kept_sources = (kept for kept in existing if isinstance(kept, SourceTranslation) and kept.eip in eips)
    return Removals(
        removed=tuple(targets),
        kept=_overlapping({kept for kept in existing if isinstance(kept, EipTranslation) and kept.backend}, targets),
        removed_sources=tuple(sources),
        kept_sources=tuple(sorted(kept_sources)),
    )


def _overlapping(existing: set[EipTranslation], removed: list[EipTranslation]) -> tuple[EipTranslation, ...]:
    """Return the existing translations that share connections with a removed one.

    Different translations do that only if they have the same addresses, change no port, and one is a floating IP. A
    whole port shares them with whatever serves that port now.
    """
    pairs = {(gone.eip, gone.backend) for gone in removed if gone.port == gone.backend_port}
    floating = {(gone.eip, gone.backend) for gone in removed if not gone.port}
    whole = {(gone.eip, port) for gone in removed if not gone.backend for port in (gone.port, 0)}
    overlapping = []
    for translation in existing:
        rivals = floating if translation.port else pairs
        is_rival = translation.port == translation.backend_port and (translation.eip, translation.backend) in rivals
        if is_rival or (translation.eip, translation.port) in whole:
            overlapping.append(translation)
    return tuple(sorted(overlapping))

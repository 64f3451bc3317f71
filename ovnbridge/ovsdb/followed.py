"""Copies observed values of existing rows into the World, where units can read them.

Units do not read the database. If a rule depends on an existing row, such as a BFD session, a UUID for a status or a
MAC address to preserve, its feature declares the value as a `feature.Fact`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from ovnbridge.engine.feature import Fact
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import Key
from ovnbridge.ovsdb.tables import Changes


class RowFacts:
    """Keeps the observed values in the World in sync with the database."""

    def __init__(self, world: World, facts: Iterable[Fact], key_of: Callable[[str, str], Key | None]) -> None:
        self._world = world
        self._facts = tuple(facts)
        self._key_of = key_of
        self._stored: dict[tuple[str, str], tuple[str, Any]] = {}
        """The World key and value last stored for each (kind, row UUID)."""

    def follow(self, changes: Changes) -> bool:
        """Apply changes that the replica has already processed. Return whether the World changed."""
        changed = False
        failures = self._world.failures
        for table, kind, fact in self._facts:
            facts: dict[str, Any] = {}
            for uuid, change in changes.get(table, {}).items():
                before = self._stored.pop((kind, uuid), None)
                # A replacement row with the same key may have arrived first. Keep its value.
                if before is not None and self._world.get(kind, before[0]) == before[1]:
                    facts.setdefault(before[0], None)
                key = self._key_of(table, uuid) if change.new is not None else None
                if key is None or change.new is None:
                    failures.clear(table, uuid, kind)
                elif observed := failures.call(table, uuid, kind, fact, uuid, key, change.new, default=before):
                    name, value = observed
                    facts[name] = value
                    if value is not None:
                        self._stored[kind, uuid] = name, value
            for name, value in facts.items():
                changed |= self._world.put(kind, name, value)
        return changed

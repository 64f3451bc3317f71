"""Copies facts about existing rows into the World, where compile units can read them.

A unit does not read the database. Where a rule depends on an existing row (a session that a route may name,
a UUID that a status shows, a MAC address that stands), the feature says which fact of a row it is (`feature.Fact`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from ovnbridge.engine.feature import Fact
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import Key
from ovnbridge.ovsdb.tables import Changes


class RowFacts:
    """Keeps the World's facts about rows as the database changes."""

    def __init__(self, world: World, facts: Iterable[Fact], key_of: Callable[[str, str], Key | None]) -> None:
        self._world = world
        self._facts = tuple(facts)
        self._key_of = key_of
        self._told: dict[tuple[str, str], tuple[str, Any]] = {}
        """Kind of the fact and UUID of a row → what the World was told of it."""

    def follow(self, changes: Changes) -> bool:
        """Take changes in, after the replica has; whether the World has changed."""
        changed = False
        for table, kind, fact in self._facts:
            facts: dict[str, Any] = {}
            for uuid, change in changes.get(table, {}).items():
                before = self._told.pop((kind, uuid), None)
                # A row that took another's place under its key may have come first: its fact stays.
                if before is not None and self._world.get(kind, before[0]) == before[1]:
                    facts.setdefault(before[0], None)
                key = self._key_of(table, uuid) if change.new is not None else None
                if key is not None and change.new is not None:
                    name, value = fact(uuid, key, change.new)
                    facts[name] = value
                    if value is not None:
                        self._told[kind, uuid] = name, value
            for name, value in facts.items():
                changed |= self._world.put(kind, name, value)
        return changed

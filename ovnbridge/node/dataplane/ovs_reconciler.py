"""Keeps rows of the local Open vSwitch as the node's units want them, with the replica, differ and committer of NB.

Fed by `machine` with keys of rows that may differ, and by the replica when somebody else changes a row. Rows that
nobody has wanted are left alone: bridges and ports of an administrator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Differ, Owns
from ovnbridge.engine.feature import Features
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import OPEN_VSWITCH, Key
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.committer import Committer
from ovnbridge.ovsdb.followed import RowFacts
from ovnbridge.ovsdb.replica import Replica, monitored_columns
from ovnbridge.ovsdb.tables import Changes

COLUMNS: Final = monitored_columns(OPEN_VSWITCH)
"""What is replicated of the Open_vSwitch database."""
_SOONER: Final = 0.9
"""Part of the committer's delay after which both of a pair are tried, before it tries one of them."""
_PAIRED: Final = {"Port": "Interface", "Interface": "Port"}
"""Neither can be without the other of the same name."""


class SwitchKeeper:
    """See the module's docstring. `changed` is called when units may see something new."""

    tables: Final = frozenset(OPEN_VSWITCH)

    def __init__(
        self, database: Database, desired: DesiredStore, owns: Owns, world: World, features: Features, changed: Any
    ) -> None:
        self.replica = Replica(database, OPEN_VSWITCH)
        self._desired = desired
        self._world_changed = changed
        self._altered: set[RowKey] = set()
        self._facts = RowFacts(world, features.facts, self.replica.key_of)
        self._differ = Differ(desired=desired, actual=self.replica, facts=OPEN_VSWITCH, owns=owns)
        # One transaction at a time, with all that has come meanwhile: vswitchd works as long for one port as for many.
        self.committer = Committer(
            database, self.replica, self._differ.diff, facts=OPEN_VSWITCH, window=1, on_error=self._refused
        )
        self.replica.subscribe(self._rows_changed)
        database.subscribe(self._follow)

    @property
    def problems(self) -> Mapping[RowKey, str]:
        """Rows that the database refuses, and why."""
        return self.committer.deferred.refused

    def touch(self, rows: Iterable[RowKey]) -> None:
        """These rows may differ from what is desired; all of them are written in one transaction."""
        keys = dict.fromkeys(rows)
        keys.update({(_PAIRED[table], key): None for table, key in keys if table in _PAIRED})
        self.committer.touch(keys, together=True)

    async def run(self) -> None:
        """Keep the rows until cancelled."""
        await self.committer.run()

    async def compare(self) -> list[Change]:
        """What would be written now."""
        keys = [key for key in self._desired.row_keys() if key[0] in self.tables]
        return [change for key in keys for change in self._differ.diff(*key)]

    def find(self, table: str, key: Key) -> ActualRow | None:
        """A row as the database has it."""
        return self.replica.find(table, key)

    def look(self) -> None:
        """Compare the wanted rows that have changed in the database; units know of it by now."""
        altered, self._altered = self._altered, set()
        if mine := [key for key in altered if self._desired.row(*key) is not None]:
            self.touch(mine)

    def _rows_changed(self, touched: set[RowKey]) -> None:
        self._altered |= touched
        self._world_changed()

    def _follow(self, changes: Changes) -> None:
        if self._facts.follow(changes):
            self._world_changed()

    def _refused(self, table: str, key: Key, _reason: str) -> None:
        """The committer would try a refused row again by itself, where one of a pair can only fail again."""
        if table in _PAIRED:
            delay = self.committer.deferred.delay((table, key)) * _SOONER
            asyncio.get_running_loop().call_later(delay, self.touch, [(table, key)])

"""Reconciles the local Open vSwitch database, using the same replica, differ and committer as for OVN NB.

`machine` reports rows whose desired state changed, and the replica reports rows that another client changed. Rows that
were never desired, such as an administrator's bridges and ports, are left unchanged.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Differ, Owns
from ovnbridge.engine.feature import Features
from ovnbridge.engine.world import World
from ovnbridge.former import former_names
from ovnbridge.model.ovn import OPEN_VSWITCH, Key
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.committer import Committer
from ovnbridge.ovsdb.followed import RowFacts
from ovnbridge.ovsdb.replica import Replica, monitored_columns
from ovnbridge.ovsdb.tables import Changes

COLUMNS: Final = monitored_columns(OPEN_VSWITCH)
"""The monitored columns of the Open_vSwitch database."""


class SwitchReconciler:
    """Reconciles the Open_vSwitch database. Calls `changed` when the units' inputs may have changed."""

    tables: Final = frozenset(OPEN_VSWITCH)

    def __init__(
        self, database: Database, desired: DesiredStore, owns: Owns, world: World, features: Features, changed: Any
    ) -> None:
        self.replica = Replica(database, OPEN_VSWITCH)
        self._desired = desired
        self._world_changed = changed
        self._altered: set[RowKey] = set()
        self._observed = RowFacts(world, features.facts, self.replica.key_of)
        self._differ = Differ(desired=desired, actual=self.replica, facts=OPEN_VSWITCH, owns=owns)
        # One transaction at a time, which batches changes: ovs-vswitchd takes as long for one port as for many.
        self.committer = Committer(
            database,
            self.replica,
            self._differ.diff,
            facts=OPEN_VSWITCH,
            window=1,
            owner=desired.owner_text,
        )
        self.replica.subscribe(self._rows_changed)
        database.subscribe(self._update_observed)

    @property
    def problems(self) -> Mapping[RowKey, str]:
        """The rows that the database rejected, with the reasons."""
        return self.committer.deferred.refused

    def touch(self, rows: Iterable[RowKey]) -> None:
        """Mark rows as possibly outdated. They are written in one transaction."""
        self.committer.touch(rows, together=True)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self.committer.run()

    async def compare(self) -> list[Change]:
        """Return the pending changes without applying them."""
        keys = [key for key in self._desired.row_keys() if key[0] in self.tables]
        return [change for key in keys for change in self._differ.diff(*key)]

    def find(self, table: str, key: Key) -> ActualRow | None:
        """Return a row from the replica."""
        return self.replica.find(table, key)

    def look(self) -> None:
        """Recheck the desired rows that changed in the database. Call this after the units have seen the changes."""
        altered = self._altered
        self._altered = set()
        if desired_keys := [key for key in altered if self._desired.row(*key) is not None]:
            self.touch(desired_keys)

    def _rows_changed(self, touched: set[RowKey]) -> None:
        self._altered |= touched
        self._world_changed()

    def _update_observed(self, changes: Changes) -> None:
        if self._observed.follow(changes):
            self._world_changed()


former_names(__name__, SwitchKeeper="SwitchReconciler")

"""Reconciles the Chassis rows of OVN SB (`compile/nodes/chassis.py`).

The same engine produces the desired rows of NB and SB. The controller works without SB; changes to SB wait until it is
connected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from ovnbridge.compile.nodes.chassis import CHASSIS, left_over, registered
from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Delete, Differ
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.ovn import SOUTHBOUND, Key
from ovnbridge.ovsdb.followed import RowFacts
from ovnbridge.ovsdb.replica import Replica, Replicated, monitored_columns
from ovnbridge.ovsdb.schema import DatabaseSchema
from ovnbridge.ovsdb.tables import Changes
from ovnbridge.reactor import RowSink

SB_COLUMNS: Final = monitored_columns(SOUTHBOUND)
"""SB columns to replicate."""
_PRIVATE: Final = "Chassis_Private"


class Southbound:
    """The replica and differ of SB. `changed` is called with the rows of each update."""

    def __init__(
        self, database: Replicated, world: World, desired: DesiredStore, changed: Callable[[set[RowKey], bool], None]
    ) -> None:
        self.replica = Replica(database, SOUTHBOUND)
        self.database = database
        self._world = world
        self._changed = changed
        self._touched: set[RowKey] = set()
        self._schema: DatabaseSchema | None = None
        facts = (fact for fact in FEATURES.facts if fact.table in SOUTHBOUND)  # NB also has a table BFD.
        self._facts = RowFacts(world, facts, self.replica.key_of)
        self._differ = Differ(desired=desired, actual=self.replica, facts=SOUTHBOUND, owns=self.owns)
        self.replica.subscribe(self._touched.update)
        database.subscribe(self._database_changed)  # Subscribe after the replica, which computes the row keys.

    def schema(self) -> dict[str, bool]:
        """Return whether the server has each `TABLE.column`. The result is empty until SB is connected."""
        known = self.database.schema
        if known is None:
            return {}
        columns = ((t.name, c) for t in SOUTHBOUND.values() for c in t.columns)
        return {f"{table}.{column}": known.has_column(table, column) for table, column in columns}

    def _database_changed(self, changes: Changes) -> None:
        touched = self._touched.copy()
        self._touched.clear()
        self._facts.follow(changes)
        fresh = self.database.schema is not self._schema
        self._schema = self.database.schema
        self._changed(touched, fresh)

    def diff(self, table: str, key: Key) -> list[Change]:
        """Return the changes for one row. Deleting a Chassis also deletes its Chassis_Private row."""
        changes = self._differ.diff(table, key)
        private = self.replica.find(_PRIVATE, key)
        if table == CHASSIS and private is not None and any(isinstance(change, Delete) for change in changes):
            changes.append(Delete(_PRIVATE, key, private.uuid, None))
        return changes

    def owned_rows(self) -> Iterable[RowKey]:
        """Return the keys of all rows that could be stale."""
        return [(CHASSIS, key) for key in self.replica.keys(CHASSIS)]

    def owns(self, table: str, row: ActualRow) -> bool:
        """Return whether the controller may delete this row when no unit desires it."""
        return table == CHASSIS and left_over(self._world.get, str(row.columns["name"]), registered(row.columns))


class Sinks:
    """A `reactor.RowSink` that passes each row to the committer of its database."""

    def __init__(self, north: RowSink, south: RowSink | None) -> None:
        self._north = north
        self._south = south

    def touch(self, keys: Iterable[RowKey], *, urgent: bool = False, together: bool = False) -> None:
        """Queue rows that may differ from their desired state."""
        mine: list[RowKey] = []
        theirs: list[RowKey] = []
        for key in keys:
            (theirs if key[0] in SOUTHBOUND else mine).append(key)
        if mine:
            self._north.touch(mine, urgent=urgent, together=together)
        if theirs and self._south is not None:
            self._south.touch(theirs, urgent=urgent, together=together)

    def busy(self, table: str, key: Key) -> bool:
        """Return whether a row is queued or being written."""
        if table not in SOUTHBOUND:
            return self._north.busy(table, key)
        return self._south is not None and self._south.busy(table, key)

    def idle(self) -> bool:
        """Return whether all NB writes are done. SB is ignored, because it may be disconnected."""
        return self._north.idle()

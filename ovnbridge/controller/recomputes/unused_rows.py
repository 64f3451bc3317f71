"""Leaves the deletion of load balancers and meters to the next batch.

ovn-northd recomputes when one of them goes, and any tenant can cause that with a Service or a policy. A load balancer
loses its VIPs at once, which costs little. After that, neither kind of row has an effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from ovnbridge.controller.recomputes.batches import Batches
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Change, Delete, Update
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.ovsdb.replica import Replica

_BALANCERS: Final = "Load_Balancer"
_SWITCHES: Final = "Logical_Switch"
_COLUMN: Final = "load_balancer"


class UnusedRows:
    """Rewrites changes for the committer. `compare` returns a row's changes, and `touch` queues rows for that."""

    def __init__(
        self,
        batches: Batches,
        replica: Replica,
        compare: Callable[[str, Key], list[Change]],
        touch: Callable[[Iterable[RowKey]], None],
    ) -> None:
        self._batches = batches
        self._replica = replica
        self._compare = compare
        self._touch = touch
        self._waiting: set[RowKey] = set()
        batches.on_start = self._release

    def waits(self, table: str, key: Key) -> bool:
        """Return whether a row differs from its desired state until the next batch."""
        return (table, key) in self._waiting

    def rewritten(self, table: str, key: Key, changes: list[Change]) -> list[Change]:
        """Return the changes to write in place of those of one row."""
        if table not in (_BALANCERS, _SWITCHES, "Meter") or not self._batches.is_between_batches():
            return changes
        if table == _SWITCHES:
            return [kept for change in changes if (kept := self._with_unused_balancers(change))]
        row = self._replica.find(table, key)
        if row is None or changes != [Delete(table, key, row.uuid, None)]:
            return changes
        self._wait(table, key)
        vips = row.columns.get("vips")
        return [Update(table, key, row.uuid, {"vips": {}}, {"vips": vips})] if vips else []

    def _with_unused_balancers(self, change: Change) -> Change | None:
        """Return a switch's change without the removal of load balancers that will be deleted."""
        if not isinstance(change, Update):
            return change
        wanted = change.columns.get(_COLUMN)
        if not isinstance(wanted, frozenset):
            return change
        names = (self._replica.key_of(_BALANCERS, uuid) for uuid in change.before.get(_COLUMN) or ())
        present = frozenset(Ref(_BALANCERS, name) for name in names if name is not None)
        unused = frozenset(filter(self._will_be_deleted, present - wanted))
        if not unused:
            return change
        self._wait(change.table, change.key)
        columns = {**change.columns, _COLUMN: wanted | unused}
        if columns[_COLUMN] == present:
            del columns[_COLUMN]
        return msgspec.structs.replace(change, columns=columns) if columns else None

    def _will_be_deleted(self, balancer: Ref) -> bool:
        return any(isinstance(change, Delete) for change in self._compare(balancer.table, balancer.key))

    def _wait(self, table: str, key: Key) -> None:
        self._waiting.add((table, key))
        self._batches.request_cleanup()

    def _release(self) -> None:
        waiting = self._waiting
        self._waiting = set()
        self._touch(waiting)

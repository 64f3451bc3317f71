"""Leaves the costly rows of Services and policies to a batch, while their other rows are written at once.

- An unused load balancer or meter is deleted in the batch. A load balancer loses its VIPs at once.
- A VPC has a router policy for the port numbers of some Services (`compile/access`), and an ACL that lets those packets
  reach it. New ones wait, and so do deletions, so that an old policy stays until its replacement exists. An unused
  address set is emptied at once.

A row that waits for its deletion thus opens nothing: at most it leads a packet to the node, which checks the grant.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.delays import WAITING_ROWS
from ovnbridge.controller.recomputes.batches import Batches
from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import Change, Delete, Insert, Update
from ovnbridge.model.ovn import Columns, Key, Ref
from ovnbridge.ovsdb.replica import Replica

_BALANCERS: Final = "Load_Balancer"
_SWITCHES: Final = "Logical_Switch"
_COLUMN: Final = "load_balancer"
_POLICIES: Final = "Logical_Router_Policy"
_EMPTIED: Final[Mapping[str, Columns]] = {
    _BALANCERS: {"vips": {}},
    "Meter": {},
    _POLICIES: {},
    "ACL": {},
    "Address_Set": {"addresses": frozenset()},
}
"""By table, the columns of a row that waits for its deletion."""


class WaitingRows:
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
        if table not in (_SWITCHES, *_EMPTIED) or not self._batches.is_between_batches():
            return changes
        if table == _SWITCHES:
            return [kept for change in changes if (kept := self._with_unused_balancers(change))]
        match changes:
            case [Insert() as insert] if table in (_POLICIES, "ACL") and _is_for_services(insert.columns):
                self._wait(table, key, _tenant_of(insert.columns))
                return []
            case [Delete() as deletion]:
                return self._in_place_of(deletion)
        return changes

    def _in_place_of(self, deletion: Delete) -> list[Change]:
        table = deletion.table
        row = self._replica.find(table, deletion.key)
        if row is None or row.uuid != deletion.uuid:  # It is a duplicate.
            return [deletion]
        if table in (_POLICIES, "ACL", "Address_Set") and not _is_for_services(row.columns):
            return [deletion]
        self._wait(table, deletion.key)
        before = {column: row.columns[column] for column in _EMPTIED[table]}
        return [Update(table, deletion.key, row.uuid, _EMPTIED[table], before)] if any(before.values()) else []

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

    def _wait(self, table: str, key: Key, tenant: str = "") -> None:
        self._waiting.add((table, key))
        self._batches.request_for_rows(tenant)

    def _release(self) -> None:
        waiting = self._waiting
        self._waiting = set()
        self._touch(waiting)


def _is_for_services(columns: Mapping[str, Any]) -> bool:
    return WAITING_ROWS in columns.get("external_ids", ())


def _tenant_of(columns: Mapping[str, Any]) -> str:
    return f"vpc/{columns['external_ids'][WAITING_ROWS]}"

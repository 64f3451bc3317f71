"""Fencing: makes the database itself reject the writes of a replaced leader.

`NB_Global.external_ids["ovnbridge-epoch"]` (`SB_Global` in SB) names the current leader's term, and every transaction
starts with a `wait` on it. The first transaction that has changes claims the epoch, so a leader that finds everything
up to date writes nothing. Epochs have no order: a leader that learns of its predecessor's claim only after its own term
began stops too, and the next election replaces it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from ovnbridge.ovsdb.errors import Deposed

NORTHBOUND_TABLE: Final = "NB_Global"
SOUTHBOUND_TABLE: Final = "SB_Global"
COLUMN: Final = "external_ids"
KEY: Final = "ovnbridge-epoch"
_UNREAD: Final = "(not read)"


class Fence:
    """The fence of one term in one database. `epoch` must be unique to the term, and `table` has the global row."""

    def __init__(self, epoch: str, table: str = NORTHBOUND_TABLE) -> None:
        self.epoch = epoch
        self.table = table
        self.claimed = False
        """Whether this term's epoch is in the database."""
        self._previous: str | None = _UNREAD

    @property
    def begun(self) -> bool:
        return self._previous != _UNREAD

    def begin(self, rows: Mapping[str, Mapping[str, Any]]) -> None:
        """Record the epoch found at the start of the term. Only that one may be replaced."""
        if not self.begun:
            self._previous = _epoch(rows)

    def check(self, rows: Mapping[str, Mapping[str, Any]]) -> None:
        """Compare the epoch with the database's. Raises Deposed if another leader has claimed it."""
        current = _epoch(rows)
        if current == self.epoch:
            self.claimed = True
        elif current is None:  # never set, or the database was reset: claim it again
            self.claimed, self._previous = False, None
        elif self.claimed or current != self._previous:
            raise Deposed(f"the epoch in {self.table} is {current!r}, not this leader's {self.epoch!r}")

    def waits(self, rows: Mapping[str, Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Return the `wait` operations that must start each transaction."""
        if not rows:
            return [self._wait([], [], "==")]
        ((uuid, row),) = rows.items()
        if not self.claimed and self._previous is None:
            # OVSDB cannot test for a missing map key, so require the whole map to be unchanged.
            unchanged = {COLUMN: ["map", list(row[COLUMN].items())]}
            return [self._wait([["_uuid", "==", ["uuid", uuid]]], [unchanged], "==", COLUMN)]
        epoch = self.epoch if self.claimed else self._previous
        return [self._wait([[COLUMN, "includes", ["map", [[KEY, epoch]]]]], [], "!=")]

    def claims(self, uuid: str) -> list[dict[str, Any]]:
        """Return the operations that write this term's epoch, or none if it is already set."""
        if self.claimed:
            return []
        mutations = [[COLUMN, "delete", ["set", [KEY]]], [COLUMN, "insert", ["map", [[KEY, self.epoch]]]]]
        return [
            {"op": "mutate", "table": self.table, "where": [["_uuid", "==", ["uuid", uuid]]], "mutations": mutations}
        ]

    def _wait(self, where: list[Any], rows: list[Any], until: str, column: str = "_uuid") -> dict[str, Any]:
        """Build a `wait` operation. With timeout 0, it aborts the transaction at once if its condition fails."""
        return {
            "op": "wait",
            "timeout": 0,
            "table": self.table,
            "where": where,
            "columns": [column],
            "until": until,
            "rows": rows,
        }


def _epoch(rows: Mapping[str, Mapping[str, Any]]) -> str | None:
    for row in rows.values():
        epoch: str | None = row[COLUMN].get(KEY)
        return epoch
    return None

"""Caches kernel rows for the differ (`engine/diff.py`): the result of the last read, plus the agent's later writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Any, TypeAlias

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Delete, Insert, Mutate, Update
from ovnbridge.model.kernel import KERNEL, NFT_MAP, NFT_SET
from ovnbridge.model.ovn import Key, Ref

Rows: TypeAlias = dict[RowKey, dict[str, Any]]
"""Columns by table and natural key. Set and map values are replaced, never mutated."""

_EMPTY: Mapping[str, dict[str, Any]] = {NFT_SET: {"elements": frozenset()}, NFT_MAP: {"elements": {}}}


def wanted_rows(desired: DesiredStore, table: str) -> dict[Key, Mapping[str, Any]]:
    """Return the columns of a table's desired rows, by key."""
    columns: dict[Key, Mapping[str, Any]] = {}
    for name, key in desired.row_keys():
        if name != table:
            continue
        if row := desired.row(name, key):
            columns[key] = row.columns
    return columns


class KernelTables:
    """The cached rows of one backend. Implements the differ's `Actual` protocol."""

    def __init__(self) -> None:
        self.rows: Rows = {}

    def __iter__(self) -> Iterator[RowKey]:
        return iter(self.rows)

    def find(self, table: str, key: Key) -> ActualRow | None:
        """Return a row, or None."""
        columns = self.rows.get((table, key))
        return None if columns is None else ActualRow("", columns)

    def extra(self, table: str, key: Key) -> Iterable[ActualRow]:
        """Return no rows, because the kernel has no duplicates."""
        return ()

    def uuid_of(self, ref: Ref) -> str:
        """Return "", because kernel rows have no UUID."""
        return ""

    def has_column(self, table: str, column: str) -> bool:
        """Return whether the table has the column."""
        return column in KERNEL[table].columns

    def known_columns(self, table: str) -> Set[str]:
        """Return the table's columns."""
        return frozenset(KERNEL[table].columns)

    def follow(self, change: Change) -> None:
        """Apply a successfully written change to the cache."""
        at = change.table, change.key
        if isinstance(change, Insert):
            self.rows[at] = {**_EMPTY.get(change.table, {}), **change.columns}
        elif isinstance(change, Update):
            self.rows[at].update(change.columns)
        elif isinstance(change, Mutate):
            present = self.rows[at][change.column]
            if isinstance(present, dict):
                kept = {name: entry for name, entry in present.items() if name not in change.remove}
                self.rows[at][change.column] = {**kept, **dict(change.add)}  # type: ignore[arg-type]
            else:
                self.rows[at][change.column] = (present - change.remove) | frozenset(change.add)
        elif isinstance(change, Delete):
            self.rows.pop(at, None)

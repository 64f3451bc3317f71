"""Finds entries that other programs added to map columns of owned rows. The controller preserves them.

`plan` and `doctor` list them, because traffic may depend on them although no object describes them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ovnbridge.controller import ControllerState
from ovnbridge.engine.items import Row
from ovnbridge.model.ovn import NORTHBOUND, TableFacts
from ovnbridge.operations.findings import Entries


def foreign_entries(state: ControllerState) -> Iterator[Entries]:
    """Yield the map entries of desired NB rows that no unit desires and that the controller preserves.

    SB chassis are skipped, because nearly all of their entries belong to ovn-controller.
    """
    for table, schema in NORTHBOUND.items():
        for key in sorted(state.replica.keys(table), key=str):
            row = state.engine.desired.row(table, key)
            actual = state.replica.find(table, key)
            if row is None or actual is None:
                continue
            for column, value in actual.columns.items():
                if not isinstance(value, Mapping):
                    continue
                if names := _preserved(schema, row, column, value):
                    yield Entries(table, key, column, tuple(sorted(names)))


def _preserved(schema: TableFacts, row: Row, column: str, value: Mapping[str, Any]) -> list[str]:
    """Return the entries of an existing map that the differ preserves although they are not desired."""
    if column in row.members or column in row.initial or not schema.inserted:  # another program inserts the row
        return []
    if column == "status":  # ovn-northd reports its state there.
        return []
    wanted = row.columns.get(column)
    if not isinstance(wanted, Mapping):
        return list(value) if column not in row.columns else []
    managed = schema.own_entries.get(column)
    if not managed:
        return []
    return [name for name in value if name not in wanted and name not in managed]

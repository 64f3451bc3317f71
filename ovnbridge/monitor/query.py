"""One-shot database queries, so that rows which only a scrape needs are not kept in memory."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.encode import decoder

_SECONDS = 10.0

Row = dict[str, Any]


async def select(database: Database, table: str, columns: Sequence[str], where: Sequence[Any] = ()) -> list[Row]:
    """Select rows and decode their values. Columns that the server's schema lacks are omitted. Raises OvsdbError."""
    schema = database.schema
    if schema is None or not schema.has_table(table):
        return []
    known = [name for name in columns if name == "_uuid" or schema.has_column(table, name)]
    query = {"op": "select", "table": table, "where": list(where), "columns": known}
    (result,) = await database.transact([query], timeout=_SECONDS)
    decoders = {name: decoder(schema.tables[table].columns[name]) for name in known if name != "_uuid"}
    return [_plain(row, decoders) for row in result["rows"]]


def _plain(row: Row, decoders: dict[str, Any]) -> Row:
    decoded = {name: decode(row[name]) if decode is not None else row[name] for name, decode in decoders.items()}
    if "_uuid" in row:
        decoded["_uuid"] = row["_uuid"][1]
    return decoded

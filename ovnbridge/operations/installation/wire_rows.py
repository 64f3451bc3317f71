"""Reads rows in OVSDB's JSON, and builds the operations that change them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ovnbridge.model.ovn import VENDOR
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.ovsdb.log import WireTables


def entries(row: Json, column: str) -> dict[str, str]:
    """Return a map column."""
    return dict(row.get(column, ["map", []])[1])


def ids_of(row: Json) -> dict[str, str]:
    """Return the external_ids of a row."""
    return entries(row, "external_ids")


def elements(value: Any) -> list[Any]:
    """Return the elements of a set, which may be written as its only element."""
    if value is None:
        return []
    return list(value[1]) if isinstance(value, list) and value[0] == "set" else [value]


def children(tables: WireTables, parent: Json, column: str, table: str) -> Iterator[tuple[str, Json]]:
    """Yield the rows to which a column refers, each with its UUID."""
    for _, uuid in elements(parent.get(column)):
        yield uuid, tables[table][uuid]


def marked(tables: WireTables, table: str) -> Iterator[tuple[str, Json]]:
    """Return the rows with the vendor mark, each with its UUID."""
    return ((uuid, row) for uuid, row in tables.get(table, {}).items() if ids_of(row).get("vendor") == VENDOR)


def operation(verb: str, table: str, uuid: str, **fields: Any) -> Json:
    """Return an operation on one row."""
    return {"op": verb, "table": table, "where": [["_uuid", "==", ["uuid", uuid]]], **fields}


def removal(table: str, uuid: str, column: str, values: list[Any]) -> Json:
    """Return the operation that removes elements from a set, or keys from a map."""
    return operation("mutate", table, uuid, mutations=[[column, "delete", ["set", values]]])


def detach(table: str, uuid: str, column: str, child: str) -> Json:
    """Return the operation that removes a child from its parent. The server then deletes the child."""
    return removal(table, uuid, column, [["uuid", child]])

"""A client for the logical switch tables, and ways to inspect what it reads and writes."""

from __future__ import annotations

from typing import Any

from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.framing import Framer
from ovnbridge.ovsdb.tables import Changes
from tests.support.ovsdb import (
    Server,
    dump,
)

COLUMNS = {
    "Logical_Switch": ("name", "ports", "external_ids"),
    "Logical_Switch_Port": ("name", "addresses", "tag", "up", "external_ids", "no_such_column"),
    "No_Such_Table": ("name",),
}


def database(*remotes: str, **options: Any) -> Database:
    return Database(name="OVN_Northbound", remotes=remotes, columns=COLUMNS, **options)


def names(db: Database, table: str = "Logical_Switch") -> list[str]:
    return sorted(row["name"] for row in db.rows[table].values())


def add(name: str) -> list[dict[str, Any]]:
    return [{"op": "insert", "table": "Logical_Switch", "row": {"name": name}}]


def recorded(db: Database) -> list[Changes]:
    batches: list[Changes] = []
    db.subscribe(batches.append)
    return batches


def summary(batch: Changes, table: str = "Logical_Switch") -> dict[str, list[str]]:
    found: dict[str, list[str]] = {"inserted": [], "modified": [], "deleted": []}
    for change in batch.get(table, {}).values():
        if change.old is None:
            assert change.new is not None
            found["inserted"].append(change.new["name"])
        elif change.new is None:
            found["deleted"].append(change.old["name"])
        else:
            found["modified"].append(change.new["name"])
    return {kind: sorted(rows) for kind, rows in found.items()}


Wire = dict[str, Any]


def rows(nb: Server, table: str) -> list[Wire]:
    return dump(nb.remote, "OVN_Northbound", table)


def transactions(sent: bytes) -> list[list[Wire]]:
    """The operations of every transaction that went through a proxy (one connection)."""
    return [m["params"][1:] for m in Framer().feed(sent) if m.get("method") == "transact"]

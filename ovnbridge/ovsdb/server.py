"""Reads the `_Server` database, and decides whether the connected server is usable.

`client.py` checks this after connecting and whenever the row changes. In a Raft cluster, writers use only the leader. A
server that is disconnected from its cluster, or lags behind the data already seen, is not used.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ovnbridge.former import former_names

COLUMNS = ("name", "model", "connected", "leader", "schema", "cid", "sid", "index")


class ServerRow(msgspec.Struct, frozen=True):
    """A row of the Database table in `_Server` (ovsdb-server(5))."""

    name: str = ""
    model: str = "standalone"
    connected: bool = True
    leader: bool = True
    schema: str | None = None
    cid: str | None = None
    sid: str | None = None
    index: int = 0

    @property
    def clustered(self) -> bool:
        return self.model == "clustered"


def find(rows: Mapping[str, Mapping[str, Any]], database: str) -> ServerRow | None:
    """Return the `_Server` row of `database`, or None."""
    for row in rows.values():
        if row["name"] == database:
            known = {name: row[name] for name in COLUMNS if row.get(name) is not None}
            index = known.get("index")
            return ServerRow(**{**known, "index": index or 0})
    return None


def not_served(rows: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the error message for a server that lacks the database. It lists the databases that the server has."""
    others = sorted(row["name"] for row in rows.values() if not row["name"].startswith("_"))
    return f"database not served here, but {', '.join(others) or 'none'}"


def unusable_reason(row: ServerRow, *, leader_only: bool, least_index: int, cluster: str | None) -> str | None:
    """Return why this server must not be used, or None."""
    if not row.connected:
        return "server is not connected to its cluster"
    if not row.clustered:
        return None
    if leader_only and not row.leader:
        return "server is not the leader"
    if cluster is not None and row.cid == cluster and row.index < least_index:
        return f"server is stale (index {row.index} < {least_index})"
    return None


former_names(__name__, refusal="unusable_reason")

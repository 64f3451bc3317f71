"""The handshake between the Raft leader and a member that is about to join.

Only the member knows that it is the sole server at its address, so that any other entry for that address is stale. Only
the leader knows the member list. The member therefore posts a request to the leader and waits. Without this, a stale
entry would count as a dead voter, and losing one disk twice would cost the quorum. The leader removes the stale entries
and replies whether the server is listed. If it is not, its data is useless.

Requests are stored in the leader's listener database (`store.listeners`), which all members can reach and which is not
persistent.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from ovnbridge.ovn import raft
from ovnbridge.ovn.control import invoke
from ovnbridge.ovn.databases import Database
from ovnbridge.ovn.tools import log_line, run
from ovnbridge.pki import tls

_LISTED = "listed"
_UNKNOWN = "unknown"


def listed(database: Database, leader: str, own: str, server: str) -> bool | None:
    """Ask the leader whether a server is in its member list. Return None while there is no reply yet.

    `server` is the ID prefix of the only server at the address `own` or, if there is none yet, a unique token. Raises
    ToolError.
    """
    remote = tls.remote(leader, database.port)
    requested, _, answer = _requests(remote).get(own, "").partition(" ")
    if requested != server:
        _write(remote, own, server)
    elif answer:
        _write(remote, own, "")
        return answer == _LISTED
    return None


def attend(database: Database, status: raft.Status) -> None:
    """On the leader, remove the servers that were replaced at their address, and then reply. Raises ToolError.

    A server that was active recently is never removed, whatever a request claims.
    """
    remote = database.socket
    for address, request in _requests(remote).items():
        server, _, answer = request.partition(" ")
        if answer:
            continue
        at_address = [member for member in status.servers if raft.host(member.address) == address]
        stale = next((member for member in at_address if member.id != server), None)
        if stale is None:
            _write(remote, address, f"{server} {_LISTED if _has(status.servers, server) else _UNKNOWN}")
        elif stale.silent > status.election:
            log_line(f"{database.name}: {stale.id} at {address} has lost its data; removing it from the cluster")
            raft.kick(database, stale)
            return  # one at a time, because each removal needs a quorum


def forget(database: Database) -> None:
    """Remove all requests, which were meant for an earlier leader. Raises ToolError."""
    _transact(database.socket, {"op": "update", "row": {"external_ids": ["map", []]}})


def _has(servers: Iterable[raft.Server], id: str) -> bool:
    return any(server.id == id for server in servers)


def _requests(remote: str | Path) -> dict[str, str]:
    """Return the requests by address. Each is a server ID, followed by a space and the reply if there is one."""
    rows = _transact(remote, {"op": "select", "columns": ["external_ids"]})["rows"]
    return dict(rows[0]["external_ids"][1]) if rows else {}


def _write(remote: str | Path, address: str, request: str) -> None:
    new = [["external_ids", "insert", ["map", [[address, request]]]]] if request else []
    _transact(remote, {"op": "mutate", "mutations": [["external_ids", "delete", ["set", [address]]], *new]})


def _transact(remote: str | Path, operation: dict[str, object]) -> Any:
    """The leader asks its own socket at each check, and starts no process for that."""
    query = ["Local_Config", {"table": "Connection", "where": [], **operation}]
    if isinstance(remote, Path):
        return invoke(remote, "transact", *query, seconds=3)[0]
    output = run("ovsdb-client", *tls.options(), "--timeout=3", "transact", remote, json.dumps(query), timeout=5)
    return json.loads(output)[0]

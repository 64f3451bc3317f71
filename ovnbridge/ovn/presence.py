"""The handshake between the raft leader and a member that is about to join.

Neither knows enough alone. The member knows that this is the only server at its address, and that all others which
the cluster has there are gone for good; the leader knows who is in the list. So the member leaves a note with the
leader and waits: a second entry for one machine would count as a dead voter, and a disk that is lost twice in a row
would take the quorum with it. The leader removes what is gone, and answers whether this server is in the list at all;
if it is not, its data is of no use to anybody.

Notes are in the database of the leader's listeners (`store.listeners`), which every member can reach and no disk keeps.
"""

from __future__ import annotations

import json
from collections.abc import Iterable

from ovnbridge.ovn import raft
from ovnbridge.ovn.databases import Database
from ovnbridge.ovn.tools import run, say
from ovnbridge.pki import tls

_LISTED = "listed"
_UNKNOWN = "unknown"


def listed(database: Database, leader: str, own: str, server: str) -> bool | None:
    """Ask the leader at that address whether a server is in its list; None: ask again, it has not answered yet.

    `server` is the beginning of the id of the only server at the address `own`, or where there is none yet a word that
    was never used. Raises ToolError.
    """
    remote = tls.remote(leader, database.port)
    said, _, answer = _notes(remote).get(own, "").partition(" ")
    if said != server:
        _write(remote, own, server)
    elif answer:
        _write(remote, own, "")
        return answer == _LISTED
    return None


def attend(database: Database, status: raft.Status) -> None:
    """As the leader, remove servers that were replaced at their address, then answer. Raises ToolError.

    A server that was heard a moment ago stays, whatever a note says.
    """
    remote = f"unix:{database.socket}"
    for address, note in _notes(remote).items():
        server, _, answer = note.partition(" ")
        if answer:
            continue
        before = [one for one in status.servers if raft.host(one.address) == address and one.id != server]
        if not before:
            _write(remote, address, f"{server} {_LISTED if _has(status.servers, server) else _UNKNOWN}")
        elif before[0].silent > status.election:
            say(f"{database.name}: {before[0].id} at {address} has lost its data; removing it from the cluster")
            raft.kick(database, before[0])
            return  # one at a time: each is a vote


def forget(database: Database) -> None:
    """Remove all notes: they were for an earlier leader. Raises ToolError."""
    _transact(f"unix:{database.socket}", {"op": "update", "row": {"external_ids": ["map", []]}})


def _has(servers: Iterable[raft.Server], id: str) -> bool:
    return any(one.id == id for one in servers)


def _notes(remote: str) -> dict[str, str]:
    """By address: a server's id, and after a space the answer."""
    rows = _transact(remote, {"op": "select", "columns": ["external_ids"]})["rows"]
    return dict(rows[0]["external_ids"][1]) if rows else {}


def _write(remote: str, address: str, note: str) -> None:
    new = [["external_ids", "insert", ["map", [[address, note]]]]] if note else []
    _transact(remote, {"op": "mutate", "mutations": [["external_ids", "delete", ["set", [address]]], *new]})


def _transact(remote: str, operation: dict[str, object]) -> dict[str, list[dict[str, list[list[list[str]]]]]]:
    question = json.dumps(["Local_Config", {"table": "Connection", "where": [], **operation}])
    said = run("ovsdb-client", *tls.options(), "--timeout=3", "transact", remote, question, timeout=5)
    result: dict[str, list[dict[str, list[list[list[str]]]]]] = json.loads(said)[0]
    return result

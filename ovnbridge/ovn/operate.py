"""Operator commands for the databases, run in a container of `ovn-central`: status, backup, restore, recovery."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.output import Result
from ovnbridge.ovn import raft, store
from ovnbridge.ovn.databases import DATABASES, Database
from ovnbridge.ovn.members import latest, own_address
from ovnbridge.ovn.tools import ToolError, run

_SECONDS: Final = 60
_NOT_COMPARED: Final = frozenset({"Connection", "SSL"})
"""The tables that a server changes by itself."""


@dataclass(frozen=True)
class ServerState:
    """The status of one database. `members` maps each member's address to a description of its state."""

    database: str
    healthy: bool
    state: str
    members: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Copied:
    """The result of a backup or a restore."""

    database: str
    file: str
    rows: int


@dataclass(frozen=True)
class Recovering:
    """The result of a recovery request."""

    database: str


def status() -> Result[list[ServerState]]:
    """Report the state of each database server and its cluster. The exit status is 1 if any is unhealthy."""
    states = [_status(database) for database in DATABASES.values()]
    return Result(states, _status_lines, 0 if all(state.healthy for state in states) else 1)


def _status_lines(states: list[ServerState]) -> Iterator[str]:
    for server in states:
        yield f"{server.database}: {server.state}"
        yield from (f"  {address:<15} {text}" for address, text in server.members.items())


def _status(database: Database) -> ServerState:
    if not database.control.exists():
        return ServerState(database.name, False, f"no server runs here ({database.control} is missing)")
    if not store.clustered(database.file):
        return ServerState(
            database.name, True, f"one server, {database.file.stat().st_size >> 10} KiB in {database.file}"
        )
    cluster = raft.status(database)
    members = {raft.host(server.address): _member_state(server, cluster) for server in cluster.servers}
    missing = {address: "has not joined" for address in latest(()) if address not in members}
    healthy = cluster.member and not missing
    return ServerState(database.name, healthy, f"{cluster.state}, {cluster.role}", members | missing)


def _member_state(server: raft.Server, status: raft.Status) -> str:
    if server.id == status.own:
        return "this one"
    if status.role != "leader":
        return "member; run this on the leader for the time of its last message"
    return "silent" if server.silent == float("inf") else f"heard {server.silent:.1f} s ago"


def back_up(database: Database, file: Path) -> Result[Copied]:
    """Write a complete backup of a database to a file, atomically. Raises ToolError."""
    command = ["ovsdb-client", f"--timeout={_SECONDS}", "backup", f"unix:{database.socket}", database.name]
    with tempfile.NamedTemporaryFile(dir=file.resolve().parent, prefix=f".{file.name}.", delete=False) as new:
        try:
            _transfer(command, stdout=new)
            os.fsync(new.fileno())
            rows = _rows_of_file(Path(new.name), database)
            os.replace(new.name, file)
        except ToolError:
            os.unlink(new.name)
            raise
    copied = Copied(database.name, str(file), sum(rows.values()))
    return Result(copied, lambda done: [f"{done.file}: {done.rows} rows of {done.database}"])


def restore(database: Database, file: Path) -> Result[Copied]:
    """Replace a running database with a backup, in one transaction. Raises ToolError."""
    if (name := run("ovsdb-tool", "db-name", file)) != database.name:
        raise ToolError(f"{file} is a backup of {name}, not of {database.name}")
    wanted = _rows_of_file(file, database)
    remote = f"unix:{database.socket}"
    with file.open("rb") as content:
        _transfer(["ovsdb-client", f"--timeout={_SECONDS}", "--force", "restore", remote, database.name], stdin=content)
    restored = _count(database, list(wanted), lambda query: run("ovsdb-client", "query", remote, query))
    wrong = [table for table, rows in wanted.items() if rows != restored[table] and table not in _NOT_COMPARED]
    if wrong:
        raise ToolError(f"{', '.join(wrong)} differ from the backup already: ovnbridge or northd has written since")
    copied = Copied(database.name, str(file), sum(wanted.values()))
    return Result(copied, lambda done: [f"{done.database}: {done.rows} rows restored and compared"])


def _transfer(command: list[str], **files: object) -> None:
    done = subprocess.run(command, stderr=subprocess.PIPE, timeout=_SECONDS + 10, check=False, **files)  # type: ignore[call-overload]
    if done.returncode:
        raise ToolError(done.stderr.decode().strip())


def _rows_of_file(file: Path, database: Database) -> dict[str, int]:
    """Count the rows of each table in a backup. Raises ToolError if the file is not a complete database."""
    with file.open("rb") as opened:
        opened.readline()
        try:
            tables = sorted(json.loads(opened.readline())["tables"])
        except (ValueError, LookupError):
            raise ToolError(f"{file} is not a database backup") from None
    return _count(database, tables, lambda query: run("ovsdb-tool", "query", file, query))


def _count(database: Database, tables: list[str], execute: Callable[[str], str]) -> dict[str, int]:
    selects = [{"op": "select", "table": table, "where": [], "columns": ["_uuid"]} for table in tables]
    answers = json.loads(execute(json.dumps([database.name, *selects])))
    return {table: len(answer["rows"]) for table, answer in zip(tables, answers, strict=True)}


def recover(database: Database) -> Result[Recovering]:
    """Make this member bootstrap a new cluster from its data. Returning members join it. Raises ToolError."""
    if not store.clustered(database.file):
        raise ToolError(f"{database.file} does not belong to a Raft cluster: there is nothing to recover")
    if any(server.connected for server in raft.ask(database, [own_address()])):
        raise ToolError("this member is part of a quorum: the cluster works")
    store.recovery_asked(database).touch()
    hint = "its server restarts within seconds; see `ovnbridge ovn status`"
    return Result(Recovering(database.name), lambda done: [f"{done.database}: {hint}"])


former_names(__name__, show_status="ovnbridge.compat.unused:show_status")

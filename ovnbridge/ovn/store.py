"""Ensures, before each start, that the server has a database file that it can open.

An unreadable file is renamed, never deleted. The server then proceeds as with an empty disk: a Raft member joins the
others, and a standalone server starts empty. The controller rewrites NB from Kubernetes, and northd and the nodes
rewrite SB.

The problem: a Raft member without a file must create one that either bootstraps a new cluster or joins an existing one.
An empty disk does not tell which is right. It looks the same in a new installation and after a disk was replaced. If
the member wrongly bootstraps, there are two clusters, and clients write to whichever they reach.

The invariant: there is never a second cluster with a quorum. So the member asks all others (`join_or_bootstrap`):

    the answers                            the first member                      any other member
    one has data                           joins                                 joins
    all are empty                          bootstraps                            joins the first
    a majority is empty, the rest silent   bootstraps after `raft.patience`      joins the first
    no majority answers                    waits                                 joins the first

Only the first member of the list may bootstrap, so two empty members cannot both do it. The others can always choose
to join, because a joining server only waits. It answers "empty" meanwhile, which the first member needs to hear. An
empty majority is enough, because the silent members are then too few for a quorum. The first member still waits for
them for a while, since they may be booting and have the data.

Example: of the members A, B and C, A gets a new disk while B and C are rebooting. Only A is known to be empty, so it
waits. When B answers with a cluster ID, A joins that cluster. Before that, it has the leader remove A's former entry,
which would otherwise count as a voter that never votes (`presence.py`).
"""

from __future__ import annotations

import json
import os
import re
import secrets
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.ovn import presence
from ovnbridge.ovn.databases import Database, run_directory
from ovnbridge.ovn.raft import Other, ask, leader, patience, settled
from ovnbridge.ovn.tools import ToolError, log_line, run
from ovnbridge.pki import tls

_PROBE: Final = 3_600_000
"""The inactivity probe interval in milliseconds.

ovn-controller and ovn-northd answer no probe while they recompute, and recompute again after each disconnection. A dead
client costs only its connection, which TCP ends when an update stays unacknowledged.
"""
_SHORT_PROBE: Final = 60_000
"""The interval after a member was lost. The connection of its host's northd must end, to release northd's lock."""
LOCAL_SCHEMA: Final = "/usr/share/openvswitch/local-config.ovsschema"


def prepare(database: Database, members: Sequence[str], own: str) -> None:
    """Create, convert or replace the file as necessary. Waits while a cluster may exist. Raises ToolError."""
    file = database.file
    file.parent.mkdir(parents=True, exist_ok=True)
    run_directory().mkdir(parents=True, exist_ok=True)
    if recovery_asked(database).exists():
        bootstrap_again(database, own or members[0])
    if file.exists() and not readable(file):
        put_aside(file, "unreadable")
    if file.exists() and has_left(file):
        put_aside(file, "outside")
    if not file.exists():
        if members:
            join_or_bootstrap(database, members, own)
        else:
            run("ovsdb-tool", "create", file, database.schema)
            log_line(f"{database.name}: new database")
    elif not clustered(file):
        if members:  # convert a standalone database to a cluster
            _bootstrap(database, own)
        elif run("ovsdb-tool", "needs-conversion", file, database.schema) == "yes":
            run("ovsdb-tool", "convert", file, database.schema)
            log_line(f"{database.name}: converted to the schema of this OVN")


def readable(file: Path) -> bool:
    """Return whether a server can open the file. A truncated last record is fine: the server ignores it."""
    try:
        run("ovsdb-tool", "db-cid" if clustered(file) else "db-version", file)
    except ToolError as error:
        log_line(f"{file}: {error}")
        return False
    return True


def clustered(file: Path) -> bool:
    """Return whether the file belongs to a Raft member. Only the first line is read."""
    with file.open("rb") as opened:
        return opened.readline(64).startswith(b"OVSDB CLUSTER")


def names_itself(file: Path) -> bool:
    """Return whether the file's member list includes this server.

    A power failure may have truncated the record that added it, and ovsdb-server cannot open such a file.
    """
    command = ["ovsdb-tool", "show-log", os.fspath(file)]  # prints the intact records, then fails
    log = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False).stdout
    *_, members = ["", *re.findall(r"^ (?:prev_)?servers: (.*)$", log, re.MULTILINE)]
    return f'{run("ovsdb-tool", "db-sid", file)[:4]}("' in members


def has_left(file: Path) -> bool:
    """Return whether the file records that this member was removed. ovsdb-server cannot open such a file."""
    with file.open("rb") as opened:
        opened.seek(max(0, file.stat().st_size - 1024))
        return b'"note":"left"' in opened.read()


def put_aside(file: Path, why: str) -> Path:
    """Rename a file with `why` as its suffix, replacing any earlier file with that suffix."""
    target = file.with_suffix(f".{why}")
    file.replace(target)
    file.with_name(f".{file.name}.~lock~").unlink(missing_ok=True)
    log_line(f"{file} is {why}: kept as {target}")
    return target


def join_or_bootstrap(
    database: Database, members: Sequence[str], own: str, pause: Callable[[float], None] = time.sleep
) -> None:
    """Create the file of a member without data, to join or bootstrap a cluster. Raises ToolError."""
    if own not in members:
        raise ToolError(f"{own or 'this host'} is not among the members {', '.join(members)}")
    others = [address for address in members if address != own]
    since = time.monotonic()
    logged = 0.0
    while True:
        answers = ask(database, others)
        holders = [other for other in answers if other.cluster]
        if holders or own != members[0]:
            if holders:
                holders = _announce(database, own, others, pause) or holders
            _join(database, own, holders, members[0])
            return
        if may_bootstrap(answers, time.monotonic() - since):
            _bootstrap(database, own)
            return
        if time.monotonic() - logged > patience():
            logged = time.monotonic()
            silent = ", ".join(other.address for other in answers if not other.answers)
            log_line(f"{database.name}: waiting for {silent}, which may have the cluster's data")
        pause(1.0)


def may_bootstrap(answers: Sequence[Other], waited: float) -> bool:
    """Return whether the first member may bootstrap: all members are empty or, after a timeout, a majority is."""
    empty = 1 + sum(other.answers and not other.cluster for other in answers)  # with this member
    total = len(answers) + 1
    return empty == total or (waited > patience() and 2 * empty > total)


def _announce(database: Database, own: str, others: Sequence[str], pause: Callable[[float], None]) -> list[Other]:
    """Have the leader remove this host's stale entry, and return the members that have data.

    If there is no leader for a while, return anyway: this server must start so that the others see that it has no data.
    """
    token = f"none-{secrets.token_hex(4)}"
    led = time.monotonic()
    end = led + patience()  # a leader of an older version does not know the handshake
    while True:
        answers = ask(database, others)
        holders = [other for other in answers if other.cluster]
        if leading := leader(answers):
            led = time.monotonic()
            with suppress(ToolError):  # the leader has just stopped
                if presence.listed(database, leading, own, token) is not None:
                    return holders
        if time.monotonic() > min(led + settled(), end):
            return holders
        pause(0.5)


def _join(database: Database, own: str, holders: Sequence[Other], first_member: str) -> None:
    """Create a file that joins the cluster with a quorum or, if there is none, any member that has data."""
    known = next((holder.cluster for holder in holders if holder.connected), "")
    addresses = [holder.address for holder in holders if holder.cluster == known or not known] or [first_member]
    name = [f"--cid={known}"] if known else []
    remotes = [tls.remote(address, database.raft_port) for address in addresses]
    own_remote = tls.remote(own, database.raft_port)
    run("ovsdb-tool", *name, "join-cluster", database.file, database.name, own_remote, *remotes)
    log_line(f"{database.name}: joins the cluster of {', '.join(addresses)}")


def _bootstrap(database: Database, own: str) -> None:
    """Bootstrap a cluster, with the data of the standalone file if there is one."""
    file = database.file
    new = file.with_suffix(".new")  # The file gets its name only when it is complete.
    new.unlink(missing_ok=True)
    contents = file if file.exists() else database.schema
    election = os.environ.get("OVN_ELECTION_TIMER", "5000")  # the default of 1 s is too short for a busy disk
    run(
        "ovsdb-tool",
        f"--election-timer={election}",
        "create-cluster",
        new,
        contents,
        tls.remote(own, database.raft_port),
    )
    if file.exists():
        put_aside(file, "standalone")
    new.replace(file)
    log_line(f"{database.name}: bootstrapped a cluster at {own}")


def recovery_asked(database: Database) -> Path:
    """Return the marker file with which `ovnbridge ovn recover` requests `bootstrap_again`."""
    return database.file.with_suffix(".recover")


def bootstrap_again(database: Database, own: str) -> None:
    """Bootstrap a new one-member cluster from this member's data, after a permanent loss of quorum."""
    if database.file.exists() and clustered(database.file):
        old = put_aside(database.file, "before-recovery")
        run("ovsdb-tool", "cluster-to-standalone", database.file, old)
    _bootstrap(database, own)
    recovery_asked(database).unlink()


def listeners(name: str, port: int, addresses: Sequence[str], role: str = "") -> Path:
    """Create a Local_Config database with the server's listeners and inactivity probe, and return its path.

    It is local to this host, unlike NB_Global.connections, which all members share. If `role` is set, the RBAC_Role of
    that name restricts the clients' writes. Raises ToolError.
    """
    file = run_directory() / f"{name}_listeners.db"
    file.unlink(missing_ok=True)
    file.with_name(f".{file.name}.~lock~").unlink(missing_ok=True)
    run("ovsdb-tool", "create", file, LOCAL_SCHEMA)
    rows = ",".join(
        f'{{"op":"insert","table":"Connection","uuid-name":"c{number}",'
        f'"row":{{"target":"{tls.listener(address, port)}","inactivity_probe":{_PROBE},"role":"{role}"}}}}'
        for number, address in enumerate(addresses)
    )
    names = ",".join(f'["named-uuid","c{number}"]' for number in range(len(addresses)))
    config = f'{{"op":"insert","table":"Config","row":{{"connections":["set",[{names}]]}}}}'
    run("ovsdb-tool", "transact", file, f'["Local_Config",{rows},{config}]')
    return file


def set_probe(database: Database, *, short: bool) -> None:
    """Change the inactivity probe of a running server's listeners. Raises ToolError."""
    row = {"inactivity_probe": _SHORT_PROBE if short else _PROBE}
    update = json.dumps(["Local_Config", {"op": "update", "table": "Connection", "where": [], "row": row}])
    run("ovsdb-client", "--timeout=3", "transact", f"unix:{database.socket}", update, timeout=5)


former_names(__name__, found_anew="bootstrap_again", join_or_found="join_or_bootstrap", may_found="may_bootstrap")

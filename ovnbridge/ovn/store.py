"""Makes sure that there is a database file that the server can open, before each of its starts.

A file that cannot be read is put aside, never deleted. What then happens is the same as with a new disk: a raft member
joins the others, and one server starts empty; ovnbridge's controller writes NB again from Kubernetes, northd and the
nodes write SB.

Who founds a raft cluster is the delicate question, since two clusters would each be right. The first member does, when
a majority of all members say that they have no data either: then no other cluster can have a quorum.
"""

from __future__ import annotations

import os
import re
import secrets
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.ovn import presence
from ovnbridge.ovn.databases import Database, run_directory
from ovnbridge.ovn.raft import Other, ask, leader, patience, settled
from ovnbridge.ovn.tools import ToolError, run, say
from ovnbridge.pki import tls

_PROBE: Final = 60_000
"""Milliseconds after which a silent client is asked whether it is there. A busy ovn-controller is silent for long."""
LOCAL_SCHEMA: Final = "/usr/share/openvswitch/local-config.ovsschema"


def prepare(database: Database, members: Sequence[str], own: str) -> None:
    """Leave a file that can be opened. Waits while it is not clear whether a cluster exists. Raises ToolError."""
    file = database.file
    file.parent.mkdir(parents=True, exist_ok=True)
    run_directory().mkdir(parents=True, exist_ok=True)
    if recovery_asked(database).exists():
        found_anew(database, own or members[0])
    if file.exists() and not readable(file):
        put_aside(file, "unreadable")
    if file.exists() and has_left(file):
        put_aside(file, "outside")
    if not file.exists():
        if members:
            join_or_found(database, members, own)
        else:
            run("ovsdb-tool", "create", file, database.schema)
            say(f"{database.name}: new database")
    elif not clustered(file):
        if members:  # from one server to several: this one has the data
            _found(database, own)
        elif run("ovsdb-tool", "needs-conversion", file, database.schema) == "yes":
            run("ovsdb-tool", "convert", file, database.schema)
            say(f"{database.name}: converted to the schema of this OVN")


def readable(file: Path) -> bool:
    """Whether a server opens it. A last record that was cut off is no hindrance: the server leaves it out."""
    try:
        run("ovsdb-tool", "db-cid" if clustered(file) else "db-version", file)
    except ToolError as error:
        say(f"{file}: {error}")
        return False
    return True


def clustered(file: Path) -> bool:
    """Whether it is a raft member's; looks at the first line alone."""
    with file.open("rb") as opened:
        return opened.readline(64).startswith(b"OVSDB CLUSTER")


def names_itself(file: Path) -> bool:
    """Whether this member is in the list of members that it has.

    The record that added it may have been in the end that a power cut took; no server opens such a file.
    """
    command = ["ovsdb-tool", "show-log", os.fspath(file)]  # it fails where the damage begins, after all that is good
    log = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False).stdout
    *_, members = ["", *re.findall(r"^ (?:prev_)?servers: (.*)$", log, re.MULTILINE)]
    return f'{run("ovsdb-tool", "db-sid", file)[:4]}("' in members


def has_left(file: Path) -> bool:
    """Whether the others removed this member while it could hear them: no server opens such a file again."""
    with file.open("rb") as opened:
        opened.seek(max(0, file.stat().st_size - 1024))
        return b'"note":"left"' in opened.read()


def put_aside(file: Path, why: str) -> Path:
    """Rename a file; one of each kind is kept."""
    target = file.with_suffix(f".{why}")
    file.replace(target)
    file.with_name(f".{file.name}.~lock~").unlink(missing_ok=True)
    say(f"{file} is {why}: kept as {target}")
    return target


def join_or_found(
    database: Database, members: Sequence[str], own: str, pause: Callable[[float], None] = time.sleep
) -> None:
    """A member without data. Returns when its file says what to do. Raises ToolError."""
    if own not in members:
        raise ToolError(f"{own or 'this machine'} is not among the members {', '.join(members)}")
    others = [address for address in members if address != own]
    since, told = time.monotonic(), 0.0
    while True:
        answers = ask(database, others)
        holders = [one for one in answers if one.cluster]
        if holders or own != members[0]:
            if holders:
                holders = _announce(database, own, others, pause) or holders
            _join(database, own, holders, members[0])
            return
        if may_found(answers, time.monotonic() - since):
            _found(database, own)
            return
        if time.monotonic() - told > patience():
            told = time.monotonic()
            silent = ", ".join(one.address for one in answers if not one.answers)
            say(f"{database.name}: waiting for {silent}, which may have the cluster's data")
        pause(1.0)


def may_found(answers: Sequence[Other], waited: float) -> bool:
    """Whether the first member may found a cluster, after what the others say: all at first, later a majority."""
    empty = 1 + sum(one.answers and not one.cluster for one in answers)
    everybody = len(answers) + 1
    return empty == everybody or (waited > patience() and 2 * empty > everybody)


def _announce(database: Database, own: str, others: Sequence[str], pause: Callable[[float], None]) -> list[Other]:
    """Let the leader remove what this machine was before it lost its data; returns who has data after that.

    Where nobody has led for a while, this member has to be there for the others to see that it has none.
    """
    nobody = f"none-{secrets.token_hex(4)}"
    led = time.monotonic()
    end = led + patience()  # a leader of an older version does not know of notes
    while True:
        answers = ask(database, others)
        holders = [one for one in answers if one.cluster]
        if leading := leader(answers):
            led = time.monotonic()
            with suppress(ToolError):  # it has just ended
                if presence.listed(database, leading, own, nobody) is not None:
                    return holders
        if time.monotonic() > min(led + settled(), end):
            return holders
        pause(0.5)


def _join(database: Database, own: str, holders: Sequence[Other], founder: str) -> None:
    """Those with a quorum know best which cluster it is; without any the first that answers will do."""
    known = next((one.cluster for one in holders if one.connected), "")
    addresses = [one.address for one in holders if one.cluster == known or not known] or [founder]
    name = [f"--cid={known}"] if known else []
    remotes = [tls.remote(address, database.raft_port) for address in addresses]
    own_remote = tls.remote(own, database.raft_port)
    run("ovsdb-tool", *name, "join-cluster", database.file, database.name, own_remote, *remotes)
    say(f"{database.name}: joins the cluster of {', '.join(addresses)}")


def _found(database: Database, own: str) -> None:
    """Found a cluster with the data of a standalone file, if there is one."""
    file, new = database.file, database.file.with_suffix(".new")
    new.unlink(missing_ok=True)
    contents = file if file.exists() else database.schema
    election = os.environ.get("OVN_ELECTION_TIMER", "5000")  # OVS' own second is over soon on a busy disk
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
    say(f"{database.name}: founded a cluster at {own}")


def recovery_asked(database: Database) -> Path:
    """The file by which `ovnbridge ovn recover` asks for `found_anew`."""
    return database.file.with_suffix(".recover")


def found_anew(database: Database, own: str) -> None:
    """Make a new cluster of one from what this member has, when the old one will never have a quorum again."""
    if database.file.exists() and clustered(database.file):
        old = put_aside(database.file, "before-recovery")
        run("ovsdb-tool", "cluster-to-standalone", database.file, old)
    _found(database, own)
    recovery_asked(database).unlink()


def listeners(name: str, port: int, addresses: Sequence[str], role: str = "") -> Path:
    """A small database that tells the server where to listen and how long a client may be silent.

    It is this machine's own, unlike NB_Global.connections, which all members of a cluster share. What clients may write
    is said by the database's RBAC_Role of that name, if one is given. Raises ToolError.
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

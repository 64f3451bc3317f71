"""Reads the raft status of database servers: remote ones over the network, the local one by its control socket."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from ovnbridge.ovn.databases import Database
from ovnbridge.ovn.tools import ToolError, run
from ovnbridge.pki import tls


def patience() -> float:
    """Seconds of silence after which a member is taken for gone, and a majority decides without it."""
    return float(os.environ.get("OVN_RAFT_PATIENCE", "30"))


def settled() -> float:
    """Seconds after which what all members say is no passing state, such as an election or a server's start."""
    return patience() / 3


class Other(NamedTuple):
    """What another member's server says of itself."""

    address: str
    answers: bool
    cluster: str = ""
    """Id of the cluster whose data it has; empty while it waits to join one."""
    connected: bool = False
    """Whether it is part of a quorum."""
    leads: bool = False
    """Whether it leads that quorum."""


def ask(database: Database, addresses: Iterable[str]) -> list[Other]:
    """Ask servers at these addresses, all at once."""
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda address: _ask(database, address), addresses))


def _ask(database: Database, address: str) -> Other:
    """A server that waits to join answers as well, and may know the cluster's id: but it has no schema yet."""
    where = [["name", "==", database.name]]
    question = [
        "_Server",
        {"op": "select", "table": "Database", "columns": ["cid", "connected", "leader", "schema"], "where": where},
    ]
    remote = tls.remote(address, database.port)
    try:
        said = run("ovsdb-client", *tls.options(), "--timeout=3", "query", remote, json.dumps(question), timeout=5)
        row = json.loads(said)[0]["rows"][0]
    except (ToolError, ValueError, LookupError):
        return Other(address, answers=False)
    cluster = row["cid"][1] if row["cid"][0] == "uuid" and isinstance(row["schema"], str) else ""
    leads = row["connected"] and row["leader"]
    return Other(address, answers=True, cluster=cluster, connected=row["connected"], leads=leads)


def leader(others: Iterable[Other]) -> str:
    """The address of who leads a quorum; empty while nobody does, or several say so."""
    leading = [one.address for one in others if one.leads]
    return leading[0] if len(leading) == 1 else ""


class Server(NamedTuple):
    """A member as the cluster's own list has it."""

    id: str
    address: str
    silent: float
    """Seconds since its last message; infinite when there was none. Only the leader knows."""


class Status(NamedTuple):
    """What `cluster/status` says."""

    state: str
    role: str
    cluster: str
    own: str
    led: bool
    """Whether it knows a leader."""
    servers: tuple[Server, ...]
    election: float
    """Seconds without the leader after which the others elect one; who is alive is heard more often."""

    @property
    def joining(self) -> bool:
        """Whether it waits to be let into a cluster."""
        return self.state == "joining cluster"

    @property
    def member(self) -> bool:
        """Whether it takes part in a cluster that works."""
        return self.state == "cluster member" and self.led


_SERVER = re.compile(r"^ {4}(\w+) \(\w+ at (\S+)\)(.*)$", re.MULTILINE)
_LAST = re.compile(r"last msg (\d+) ms ago")


def parse_status(text: str) -> Status:
    """Read the output of `cluster/status`."""

    def value(name: str) -> str:
        found = re.search(rf"^{name}: (.*)$", text, re.MULTILINE)
        return found[1] if found else ""

    def silent(rest: str) -> float:
        if "(self)" in rest:
            return 0.0
        last = _LAST.search(rest)
        return int(last[1]) / 1000 if last else float("inf")

    identity = re.compile(r"\(([0-9a-f-]{36})\)")
    cluster, own = identity.search(value("Cluster ID")), identity.search(value("Server ID"))
    servers = tuple(Server(id, address, silent(rest)) for id, address, rest in _SERVER.findall(text))
    return Status(
        value("Status"),
        value("Role"),
        cluster[1] if cluster else "",
        own[1][:4] if own else "",
        value("Leader") != "unknown",
        servers,
        int(value("Election timer") or 0) / 1000,
    )


def status(database: Database) -> Status:
    """Of this machine's server. Raises ToolError."""
    return parse_status(run("ovs-appctl", "-T", "5", "-t", database.control, "cluster/status", database.name))


def kick(database: Database, server: Server) -> None:
    """Remove a member from the cluster's list. Raises ToolError."""
    run("ovs-appctl", "-T", "5", "-t", database.control, "cluster/kick", database.name, server.id)


def host(address: str) -> str:
    """`10.0.0.1` of `tcp:10.0.0.1:6643`, `fd00::1` of `ssl:[fd00::1]:6643`."""
    return address.partition(":")[2].rpartition(":")[0].strip("[]")

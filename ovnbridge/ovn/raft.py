"""Reads the Raft status of database servers: remote ones over the network, and the local one by its control socket."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

from ovnbridge.former import former_length
from ovnbridge.ovn.control import call
from ovnbridge.ovn.databases import Database
from ovnbridge.ovn.tools import ToolError, run
from ovnbridge.pki import tls

_CONTROL_SECONDS: Final = 5.0


def patience() -> float:
    """Return the seconds of silence after which a member counts as gone and a majority proceeds without it."""
    return float(os.environ.get("OVN_RAFT_PATIENCE", "30"))


def settled() -> float:
    """Return the seconds after which a state is no longer considered transient, like an election or a start."""
    return patience() / 3


class Other(NamedTuple):
    """The state that another member's server reports."""

    address: str
    answers: bool
    cluster: str = ""
    """The ID of the cluster whose data it has. Empty while it waits to join."""
    connected: bool = False
    """Whether it is part of a quorum."""
    leads: bool = False
    """Whether it leads that quorum."""


def ask(database: Database, addresses: Iterable[str]) -> list[Other]:
    """Query the servers at these addresses concurrently."""
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda address: _query(database, address), addresses))


def _query(database: Database, address: str) -> Other:
    """Query one server. One that waits to join may know the cluster ID, but it has no schema yet."""
    where = [["name", "==", database.name]]
    query = [
        "_Server",
        {"op": "select", "table": "Database", "columns": ["cid", "connected", "leader", "schema"], "where": where},
    ]
    remote = tls.remote(address, database.port)
    try:
        output = run("ovsdb-client", *tls.options(), "--timeout=3", "query", remote, json.dumps(query), timeout=5)
        row = json.loads(output)[0]["rows"][0]
    except (ToolError, ValueError, LookupError):
        return Other(address, answers=False)
    cluster = row["cid"][1] if row["cid"][0] == "uuid" and isinstance(row["schema"], str) else ""
    leads = row["connected"] and row["leader"]
    return Other(address, answers=True, cluster=cluster, connected=row["connected"], leads=leads)


def leader(others: Iterable[Other]) -> str:
    """Return the leader's address, or "" unless exactly one server claims to lead."""
    leading = [other.address for other in others if other.leads]
    return leading[0] if len(leading) == 1 else ""


class Server(NamedTuple):
    """An entry of the cluster's member list."""

    id: str
    address: str
    silent: float
    """The seconds since its last message, or infinity. Only the leader tracks this."""


@former_length(7)
class Status(NamedTuple):
    """The parsed output of `cluster/status`."""

    state: str
    role: str
    cluster: str
    own: str
    led: bool
    """Whether it knows a leader."""
    servers: tuple[Server, ...]
    election: float
    """The election timeout in seconds. A live member sends messages more often than this."""
    leader: str = ""
    """The leader's server ID as `cluster/status` prints it, which may be `self` or `unknown`."""

    @property
    def joining(self) -> bool:
        """Whether the server is waiting to join a cluster."""
        return self.state == "joining cluster"

    @property
    def member(self) -> bool:
        """Whether the server is a member of a cluster that has a leader."""
        return self.state == "cluster member" and self.led


_SERVER = re.compile(r"^ {4}(\w+) \(\w+ at (\S+)\)(.*)$", re.MULTILINE)
_LAST = re.compile(r"last msg (\d+) ms ago")


def parse_status(text: str) -> Status:
    """Parse the output of `cluster/status`."""

    def value(name: str) -> str:
        line = re.search(rf"^{name}: (.*)$", text, re.MULTILINE)
        return line[1] if line else ""

    def silent(rest: str) -> float:
        if "(self)" in rest:
            return 0.0
        last = _LAST.search(rest)
        return int(last[1]) / 1000 if last else float("inf")

    identity = re.compile(r"\(([0-9a-f-]{36})\)")
    cluster = identity.search(value("Cluster ID"))
    server = identity.search(value("Server ID"))
    servers = tuple(Server(id, address, silent(rest)) for id, address, rest in _SERVER.findall(text))
    return Status(
        value("Status"),
        value("Role"),
        cluster[1] if cluster else "",
        server[1][:4] if server else "",
        value("Leader") != "unknown",
        servers,
        int(value("Election timer") or 0) / 1000,
        value("Leader"),
    )


def status(database: Database) -> Status:
    """Return the status of the local server. Raises ToolError."""
    return parse_status(call(database.control, "cluster/status", database.name, seconds=_CONTROL_SECONDS))


def kick(database: Database, server: Server) -> None:
    """Remove a member from the cluster's list. Raises ToolError."""
    call(database.control, "cluster/kick", database.name, server.id, seconds=_CONTROL_SECONDS)


def host(address: str) -> str:
    """Extract the IP address from a remote such as `tcp:10.0.0.1:6643` or `ssl:[fd00::1]:6643`."""
    return address.partition(":")[2].rpartition(":")[0].strip("[]")

"""The containers of `ovn-central`: two database servers and northd.

A server that is a raft member also keeps its cluster in order. The leader removes members that are gone for good, and
brings the schema up to this OVN's; a member that the others have given up puts its data aside and joins again.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from typing import Final

from ovnbridge.ovn import presence, raft, store
from ovnbridge.ovn.databases import DATABASES, NODES_PORT, NORTHBOUND, SOUTHBOUND, Database, run_directory
from ovnbridge.ovn.members import latest, members_at_start, own_address
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import reconnect, run, say
from ovnbridge.ovn.versions import newer
from ovnbridge.pki import tls

QUIET: Final = ("-vconsole:info", "-vsyslog:off", "-vfile:off")
_CERTIFICATES: Final = "certificates, which ovnbridge's controller makes"
_LOOKS: Final = 2.0
"""Seconds between looks at the cluster. Members that are outside wait for the leader's."""
_HOUSEKEEPING: Final = 10.0
"""Seconds between looks for members that are no more, and for a newer schema."""
_JOINING: Final = 4
"""Times the patience that joining may take, while others have a quorum, before it begins anew."""


class DatabaseServer:
    """One database's server in this container."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._members: tuple[str, ...] = ()
        self._own = own_address()
        self._outside_since: float | None = None
        self._alone_since: float | None = None
        self._leads = False
        self._kept_house = 0.0

    def run(self) -> int:
        """See `Supervisor.run`."""
        file = self._database.file
        while True:
            status = Supervisor(self.command, self.look_after, interval=_LOOKS).run()
            if not status or not store.clustered(file) or store.names_itself(file):
                return status
            store.put_aside(file, "outside")

    def command(self) -> Sequence[str]:
        """Prepare the file; returns the server's command line. Raises ToolError."""
        database = self._database
        wait_for(_CERTIFICATES, tls.have)
        self._members = latest(self._members) if self._members else members_at_start(self._own)
        self._outside_since = None
        store.prepare(database, self._members, self._own)
        listening = store.listeners(f"ovn{database.kind}", database.port, listen_addresses())
        return [
            "ovsdb-server",
            *QUIET,
            *tls.options(),
            f"--pidfile={run_directory() / f'ovn{database.kind}_db.pid'}",
            f"--unixctl={database.control}",
            f"--remote=punix:{database.socket}",
            "--remote=db:Local_Config,Config,connections",
            os.fspath(database.file),
            os.fspath(listening),
        ]

    def look_after(self) -> bool:
        """Keep the cluster in order; returns whether this server has to start again. Raises ToolError."""
        database = self._database
        if store.recovery_asked(database).exists():
            return True
        if not store.clustered(database.file):
            return False
        if store.has_left(database.file):
            return True
        status = raft.status(database)
        led, self._leads = self._leads, status.member and status.role == "leader"
        if not status.member:
            return self._outside(status)
        self._outside_since = None
        if self._leads and not led:
            presence.forget(database)
        elif self._leads:
            presence.attend(database, status)
            if time.monotonic() - self._kept_house > _HOUSEKEEPING:
                self._kept_house = time.monotonic()
                self._keep_house(status)
        return False

    def _keep_house(self, status: raft.Status) -> None:
        database = self._database
        self._members = latest(self._members)
        for server in superfluous(status, self._members):
            say(f"{database.name}: {server.address} ({server.id}) is gone for good; removing it from the cluster")
            raft.kick(database, server)
            return  # one at a time: each is a vote
        remote = f"unix:{database.socket}"
        if newer(
            run("ovsdb-tool", "schema-version", database.schema),
            run("ovsdb-client", "get-schema-version", remote, database.name),
        ):
            run("ovsdb-client", "--timeout=60", "convert", remote, database.schema, timeout=70)
            say(f"{database.name}: converted to the schema of this OVN")

    def _outside(self, status: raft.Status) -> bool:
        """What to do without a leader: nothing, unless it is certain that none will come."""
        database, now = self._database, time.monotonic()
        self._outside_since = self._outside_since or now
        self._members = latest(self._members)
        others = raft.ask(database, [one for one in self._members if one != self._own])
        if any(one.connected for one in others):
            if status.joining:
                another = status.cluster and status.cluster not in {one.cluster for one in others if one.connected}
                over = bool(another) or now - self._outside_since > _JOINING * raft.patience()
            else:
                leader = raft.leader(others)
                over = bool(leader) and presence.listed(database, leader, self._own, status.own) is False
            if over:
                say(f"{database.name}: {status.state}, but not of the cluster that the others have; joining again")
                store.put_aside(database.file, "outside")
            return over
        if not last_with_data(status, others, self._members, self._own):
            self._alone_since = None
            return False
        self._alone_since = self._alone_since or now
        if now - self._alone_since < raft.settled():
            return False
        self._alone_since = None
        say(f"{database.name}: too many of the others have lost their data for the cluster to work again")
        store.recovery_asked(database).touch()
        return True


class Relay:
    """SB for nodes: a server without a file, which hands on what OVN's access control lets a node write.

    Nodes' certificates are of another authority than those of controllers and members: the databases' own ports refuse
    them, and this one refuses all others.
    """

    def __init__(self) -> None:
        self._cluster = ""

    def run(self) -> int:
        """See `Supervisor.run`."""
        return Supervisor(self.command, self.look_after).run()

    def command(self) -> Sequence[str]:
        """Returns the server's command line. Raises ToolError."""
        wait_for(_CERTIFICATES, lambda: tls.have(cacert="nodes"))
        self._cluster = ""
        listening = store.listeners("ovnsb_relay", NODES_PORT, listen_addresses(), role="ovn-controller")
        return [
            "ovsdb-server",
            *QUIET,
            *tls.options(cacert="nodes"),
            f"--pidfile={run_directory() / 'ovnsb_relay.pid'}",
            f"--unixctl={run_directory() / 'ovnsb_relay.ctl'}",
            "--remote=db:Local_Config,Config,connections",
            f"relay:{SOUTHBOUND.name}:unix:{SOUTHBOUND.socket}",
            os.fspath(listening),
        ]

    def look_after(self) -> bool:
        """Returns whether there is another cluster, which a relay takes for the old one that lags. Raises ToolError."""
        if not SOUTHBOUND.file.exists() or not store.clustered(SOUTHBOUND.file):
            return False
        before, self._cluster = self._cluster, run("ovsdb-tool", "db-cid", SOUTHBOUND.file)
        return before not in ("", self._cluster)


def last_with_data(status: raft.Status, others: Sequence[raft.Other], members: Sequence[str], own: str) -> bool:
    """Whether the data here is the best there is, and too few members have any for a quorum. All have to answer."""
    if status.joining or not all(one.answers for one in others):
        return False
    holders = [own, *(one.address for one in others if one.cluster)]
    return 2 * len(holders) <= len(members) and own == min(holders, key=members.index)


def superfluous(status: raft.Status, members: Sequence[str]) -> list[raft.Server]:
    """Members that will not come back: replaced at the same address, or on a node that is no member any more."""
    heard = {server.address for server in status.servers if server.silent <= status.election}
    replaced = [one for one in status.servers if one.silent > status.election and one.address in heard]
    silent = [one for one in status.servers if one.silent > raft.patience()]
    return replaced + [one for one in silent if members and raft.host(one.address) not in members]


def listen_addresses() -> tuple[str, ...]:
    """All addresses of the machine, or with ENABLE_BIND_LOCAL_IP those of the pod."""
    given = os.environ.get("POD_IPS") or os.environ.get("POD_IP", "")
    if os.environ.get("ENABLE_BIND_LOCAL_IP", "").lower() == "true" and given:
        return tuple(part.strip() for part in given.split(","))
    return ("::",)


class Northd:
    """northd; all members run one, and a lock in SB decides which of them works."""

    def __init__(self) -> None:
        self._members: tuple[str, ...] = ()

    def run(self) -> int:
        """See `Supervisor.run`."""
        return Supervisor(self.command, self.look_after, interval=10.0).run()

    def command(self) -> Sequence[str]:
        """Wait for NB, set its options; returns northd's command line."""
        wait_for(_CERTIFICATES, tls.have)
        self._members = self._members or members_at_start()
        remotes = {database.kind: self.remotes(database) for database in (NORTHBOUND, SOUTHBOUND)}
        settings = [f"options:northd_probe_interval={os.environ.get('OVN_NORTHD_PROBE_INTERVAL', '5000')}"]
        settings += ["options:use_logical_dp_groups=true"]
        client = ["ovn-nbctl", *tls.options(), f"--db={remotes['nb']}", "--timeout=5"]
        wait_for("a leader of OVN_Northbound", lambda: run(*client, "init", "--", "set", "NB_Global", ".", *settings))
        return [
            "ovn-northd",
            *QUIET,
            *tls.options(),
            f"--pidfile={run_directory() / 'ovn-northd.pid'}",
            f"--unixctl={run_directory() / 'ovn-northd.ctl'}",
            f"--ovnnb-db={remotes['nb']}",
            f"--ovnsb-db={remotes['sb']}",
            f"--n-threads={os.environ.get('OVN_NORTHD_N_THREADS', '1')}",
        ]

    def remotes(self, database: Database) -> str:
        """Of all members: only the leader takes writes."""
        if not self._members:
            return f"unix:{database.socket}"
        return ",".join(tls.remote(address, database.port) for address in self._members)

    def look_after(self) -> bool:
        """Returns whether there are other members, which northd learns by a restart only. Raises ToolError."""
        before, self._members = self._members, latest(self._members)
        if before != self._members:
            return True
        for kind in DATABASES:
            reconnect(run_directory() / "ovn-northd.ctl", f"{kind}-connection-status", kind)
        return False

"""Runs the containers of `ovn-central`: the two database servers, the SB relay and northd.

The supervisor of a Raft member also maintains its cluster. The leader removes members that are permanently gone and
upgrades the schema. A member that the cluster has removed renames its file and joins again.
"""

from __future__ import annotations

import functools
import math
import os
import shutil
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ovnbridge.ovn import presence, raft, store
from ovnbridge.ovn.control import Busy, call, invoke, listens
from ovnbridge.ovn.databases import DATABASES, NODES_PORT, NORTHBOUND, SOUTHBOUND, Database, run_directory
from ovnbridge.ovn.inactivity import ProbeInterval
from ovnbridge.ovn.leader_labels import LeaderLabel, Role, database_view, northd_view
from ovnbridge.ovn.members import latest, members_at_start, own_address
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import SECONDS, ToolError, log_line, reconnect, run
from ovnbridge.ovn.versions import newer
from ovnbridge.pki import tls

QUIET: Final = ("-vconsole:info", "-vsyslog:off", "-vfile:off")
_CERTIFICATES: Final = "certificates from ovnbridge's controller"
_CHECK_SECONDS: Final = 2.0
"""The seconds between cluster checks. A member that wants to join waits for the leader's next check."""
_HOUSEKEEPING: Final = 10.0
"""The seconds between checks for stale members and for a newer schema."""
_SUSPICION_SECONDS: Final = 180.0
"""Longer than the short probe needs to end a connection, also one from before a quick reboot."""
_EXIT_SECONDS: Final = 2.0
_NORTHD_POLL_SECONDS: Final = 0.5
_RESTART_BYTES: Final = 8 << 20
_JOINING: Final = 4
"""The multiple of `raft.patience` after which a join restarts, if the other members have a quorum."""


class DatabaseServer:
    """Supervises the ovsdb-server of one database."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._members: tuple[str, ...] = ()
        self._own = own_address()
        self._outside_since: float | None = None
        self._alone_since: float | None = None
        self._leads = False
        self._maintained = 0.0
        self._member_silent_at = -math.inf
        self._suspects_client = False

    def run(self) -> int:
        """Run the server and return its exit status. If the file lacks this member's entry, rejoin instead."""
        file = self._database.file
        LeaderLabel(self._database.kind, lambda: database_view(self._database)).start()
        while True:
            status = Supervisor(self.command, self.look_after, interval=_CHECK_SECONDS, stopping=self._hand_over).run()
            if not status or not store.clustered(file) or store.names_itself(file):
                return status
            store.put_aside(file, "outside")

    def _hand_over(self) -> None:
        """Stop the server with `exit`, at which a leader names a successor. After SIGTERM an election would be due."""
        control = self._database.control
        try:
            call(control, "exit")
        except ToolError:
            return
        deadline = time.monotonic() + _EXIT_SECONDS
        while listens(control) and time.monotonic() < deadline:
            time.sleep(0.05)

    def command(self) -> Sequence[str]:
        """Prepare the database file and return the server's command line. Raises ToolError."""
        database = self._database
        wait_for(_CERTIFICATES, tls.have)
        self._members = latest(self._members) if self._members else members_at_start(self._own)
        self._outside_since = None
        self._suspects_client = False
        store.prepare(database, self._members, self._own)
        listening = store.listeners(database.stem, database.port, listen_addresses())
        return [
            "ovsdb-server",
            *QUIET,
            *tls.options(),
            f"--pidfile={run_directory() / f'{database.stem}_db.pid'}",
            f"--unixctl={database.control}",
            f"--remote=punix:{database.socket}",
            "--remote=db:Local_Config,Config,connections",
            os.fspath(database.file),
            os.fspath(listening),
        ]

    def look_after(self) -> bool:
        """Maintain the cluster, and return whether the server must restart. Raises ToolError."""
        database = self._database
        if store.recovery_asked(database).exists():
            return True
        if not store.clustered(database.file):
            return False
        if store.has_left(database.file):
            return True
        status = raft.status(database)
        led = self._leads
        self._leads = status.member and status.role == "leader"
        if status.state == "failed":
            return self._can_write_again()
        if not status.member:
            return self._outside(status)
        self._outside_since = None
        if database is SOUTHBOUND:
            self._watch_lock_holder(status)
        if self._leads and not led:
            presence.forget(database)
        elif self._leads:
            presence.attend(database, status)
            if time.monotonic() - self._maintained > _HOUSEKEEPING:
                self._maintained = time.monotonic()
                self._maintain(status)
        return False

    def _watch_lock_holder(self, status: raft.Status) -> None:
        """Probe SB's clients sooner after a member was silent. The lost northd of its host may still hold the lock."""
        now = time.monotonic()
        if self._leads and any(server.silent > status.election for server in status.servers):
            self._member_silent_at = now
        suspects = now - self._member_silent_at < _SUSPICION_SECONDS
        if suspects != self._suspects_client:
            store.set_probe(self._database, short=suspects)
            self._suspects_client = suspects

    def _can_write_again(self) -> bool:
        """Return whether to restart a member after a write error, which it never gets over by itself."""
        if shutil.disk_usage(self._database.file).free < _RESTART_BYTES:
            return False
        log_line(f"{self._database.name}: a write has failed, and the disk has free space; restarting")
        return True

    def _maintain(self, status: raft.Status) -> None:
        database = self._database
        self._members = latest(self._members)
        for server in superfluous(status, self._members):
            log_line(
                f"{database.name}: {server.address} ({server.id}) is permanently gone; removing it from the cluster"
            )
            raft.kick(database, server)
            return  # one at a time, because each removal needs a quorum
        served = invoke(database.socket, "get_schema", database.name, seconds=SECONDS)
        if newer(_schema_version(database), served["version"]):
            remote = f"unix:{database.socket}"
            run("ovsdb-client", "--timeout=60", "convert", remote, database.schema, timeout=70)
            log_line(f"{database.name}: converted to the schema of this OVN")

    def _outside(self, status: raft.Status) -> bool:
        """Handle a server without a leader. Return True to restart it, but only if it cannot recover by itself."""
        database = self._database
        now = time.monotonic()
        self._outside_since = self._outside_since or now
        self._members = latest(self._members)
        others = raft.ask(database, [address for address in self._members if address != self._own])
        if any(other.connected for other in others):
            if not self._is_excluded(status, others, seconds_outside=now - self._outside_since):
                return False
            log_line(f"{database.name}: {status.state}, but not a member of the current cluster; joining again")
            store.put_aside(database.file, "outside")
            return True
        if not last_with_data(status, others, self._members, self._own):
            self._alone_since = None
            return False
        self._alone_since = self._alone_since or now
        if now - self._alone_since < raft.settled():
            return False
        self._alone_since = None
        log_line(f"{database.name}: too many members have lost their data for a quorum; starting recovery")
        store.recovery_asked(database).touch()
        return True

    def _is_excluded(self, status: raft.Status, others: Sequence[raft.Other], seconds_outside: float) -> bool:
        """Return whether the other members have a quorum that this server's file cannot be part of."""
        if status.joining:
            working_clusters = {other.cluster for other in others if other.connected}
            if status.cluster and status.cluster not in working_clusters:
                return True
            return seconds_outside > _JOINING * raft.patience()
        leader = raft.leader(others)
        if not leader:
            return False
        return presence.listed(self._database, leader, self._own, status.own) is False


@functools.cache
def _schema_version(database: Database) -> str:
    return run("ovsdb-tool", "schema-version", database.schema)


class Relay:
    """Runs an SB relay for nodes, which forwards only the writes that OVN's RBAC allows.

    Node certificates come from a different CA than those of controllers and members. The databases' own ports reject
    them, and the relay accepts only them.
    """

    def __init__(self) -> None:
        self._cluster = ""
        self._read_at = 0
        """The modification time of SB's file when `_cluster` was read from it."""

    def run(self) -> int:
        """Run the relay and return its exit status."""
        return Supervisor(self.command, self.look_after, started=self._stop_probing_source).run()

    def _stop_probing_source(self) -> None:
        """Keep the relay connected to a busy SB. Its Unix socket closes when the server exits. Raises ToolError."""
        control = run_directory() / "ovnsb_relay.ctl"
        wait_for("the relay", lambda: call(control, "ovsdb-server/set-relay-source-probe-interval", "0"), 0.1, 60.0)

    def command(self) -> Sequence[str]:
        """Return the relay's command line. Raises ToolError."""
        wait_for(_CERTIFICATES, lambda: tls.have(cacert="nodes"))
        self._cluster = ""
        self._read_at = 0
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
        """Return whether the SB cluster ID changed. A relay would treat the new cluster as stale. Raises ToolError."""
        if not SOUTHBOUND.file.exists() or not store.clustered(SOUTHBOUND.file):
            return False
        before = self._cluster
        if (modified := SOUTHBOUND.file.stat().st_mtime_ns) != self._read_at:
            self._cluster = run("ovsdb-tool", "db-cid", SOUTHBOUND.file)
            self._read_at = modified
        return before not in ("", self._cluster)


def last_with_data(status: raft.Status, others: Sequence[raft.Other], members: Sequence[str], own: str) -> bool:
    """Return whether this member should bootstrap a new cluster from its data.

    That requires that all members reply, that too few have data for a quorum, and that this is the first of those that
    do.
    """
    if status.joining or not all(other.answers for other in others):
        return False
    holders = [own, *(other.address for other in others if other.cluster)]
    return 2 * len(holders) <= len(members) and own == min(holders, key=members.index)


def superfluous(status: raft.Status, members: Sequence[str]) -> list[raft.Server]:
    """Return the members that will not return: those that were replaced, and those on nodes that were removed."""
    silent = [server for server in status.servers if server.silent > status.election]
    active_addresses = {server.address for server in status.servers if server.silent <= status.election}
    replaced = [server for server in silent if server.address in active_addresses]
    if not members:
        return replaced
    lost = [server for server in status.servers if server.silent > raft.patience()]
    return replaced + [server for server in lost if raft.host(server.address) not in members]


def listen_addresses() -> tuple[str, ...]:
    """Return the wildcard address or, with ENABLE_BIND_LOCAL_IP, the pod's addresses."""
    given = os.environ.get("POD_IPS") or os.environ.get("POD_IP", "")
    if os.environ.get("ENABLE_BIND_LOCAL_IP", "").lower() == "true" and given:
        return tuple(part.strip() for part in given.split(","))
    return ("::",) if Path("/proc/sys/net/ipv6").exists() else ("0.0.0.0",)


class Northd:
    """Supervises ovn-northd. Every member runs one, and a lock in SB selects the active instance."""

    def __init__(self) -> None:
        self._members: tuple[str, ...] = ()
        self._checked = time.monotonic()
        self._polls_as_leader = 0
        """The number of successive polls at which the local member has led SB."""
        self._reconnecting = False
        configured = int(os.environ.get("OVN_NORTHD_PROBE_INTERVAL") or 5000)
        self._probe = ProbeInterval(configured, run_directory() / "ovn-northd-log.sock")
        self._written_probe = configured

    def run(self) -> int:
        """Run northd and return its exit status."""
        LeaderLabel("northd", lambda: northd_view(run_directory() / "ovn-northd.ctl")).start()
        return Supervisor(self.command, self._poll, interval=_NORTHD_POLL_SECONDS).run()

    def command(self) -> Sequence[str]:
        """Wait for NB, set its options, and return northd's command line."""
        wait_for(_CERTIFICATES, tls.have)
        self._members = self._members or members_at_start()
        remotes = {database.kind: self.remotes(database) for database in (NORTHBOUND, SOUTHBOUND)}
        if not self._reconnecting:  # NB has the options then, and may still be electing its own leader
            wait_for("a leader of OVN_Northbound", self._write_options)
        self._reconnecting = False
        return [
            "ovn-northd",
            *QUIET,
            *self._probe.listen(),
            *tls.options(),
            f"--pidfile={run_directory() / 'ovn-northd.pid'}",
            f"--unixctl={run_directory() / 'ovn-northd.ctl'}",
            f"--ovnnb-db={remotes['nb']}",
            f"--ovnsb-db={remotes['sb']}",
            f"--n-threads={os.environ.get('OVN_NORTHD_N_THREADS', '1')}",
        ]

    def _write_options(self) -> None:
        """Create NB_Global unless it exists, and set northd's options. Raises ToolError."""
        client = ["ovn-nbctl", *tls.options(), f"--db={self.remotes(NORTHBOUND)}", "--timeout=5"]
        settings = [f"options:northd_probe_interval={self._probe.milliseconds}", "options:use_logical_dp_groups=true"]
        run(*client, "init", "--", "set", "NB_Global", ".", *settings)
        self._written_probe = self._probe.milliseconds

    def remotes(self, database: Database) -> str:
        """Return the remotes of all members, because only the leader accepts writes."""
        if not self._members:
            return f"unix:{database.socket}"
        return ",".join(tls.remote(address, database.port) for address in self._members)

    def _poll(self) -> bool:
        """Return whether northd must restart. Raises ToolError."""
        if self._misses_new_leader():
            log_line("this member leads OVN_Southbound now; restarting northd, so that it connects at once")
            self._reconnecting = True
            return True
        if time.monotonic() - self._checked < _HOUSEKEEPING:
            return False
        self._checked = time.monotonic()
        return self.look_after()

    def _misses_new_leader(self) -> bool:
        """Return whether the local member has just been elected in SB, and northd has not found it. Raises ToolError.

        During an election northd's delay between attempts grows to 8 s, and each attempt tries only one member.
        """
        if len(self._members) < 2:
            return False
        try:
            leads = database_view(SOUTHBOUND).role is Role.LEADER
        except Busy:
            return False
        self._polls_as_leader = self._polls_as_leader + 1 if leads else 0
        # At the first poll, northd may still be following a leader that handed over without an election.
        if self._polls_as_leader != 2:
            return False
        control = run_directory() / "ovn-northd.ctl"
        return call(control, "sb-connection-status") != "connected"

    def look_after(self) -> bool:
        """Return whether the members changed, which requires a restart of northd. Raises ToolError."""
        before = self._members
        self._members = latest(before)
        if before != self._members:
            return True
        self._probe.update()
        if self._probe.milliseconds != self._written_probe:
            self._write_options()
        for kind in DATABASES:
            reconnect(run_directory() / "ovn-northd.ctl", f"{kind}-connection-status", kind)
        return False

"""Members of a raft cluster as `ovnbridge ovn db nb` runs them, each with a loopback address and a directory."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from ovnbridge.ovn.raft import Status, parse_status
from tests.support.needs import require

DEADLINE = 120.0


def until(what: str, ready: Callable[[], object], deadline: float = DEADLINE) -> None:
    """Wait for a condition."""
    end = time.monotonic() + deadline
    while not ready():
        assert time.monotonic() < end, f"not within {deadline:g} s: {what}"
        time.sleep(0.1)


class Member:
    """One machine of ovn-central. Its power can be cut, and its disk replaced."""

    def __init__(self, directory: Path, address: str, members: Sequence[str]) -> None:
        require("ovn")
        self.directory = directory
        self.address = address
        self.members = list(members)
        self.file = directory / "ovnnb_db.db"
        self.log = directory.with_name(f"{directory.name}.log")
        self.settings: dict[str, str] = {}
        self._processes: list[subprocess.Popen[bytes]] = []
        directory.mkdir(parents=True)

    @property
    def environment(self) -> dict[str, str]:
        own = {"POD_IP": self.address, "POD_IPS": self.address, "ENABLE_BIND_LOCAL_IP": "true"}
        places = {"OVN_DBDIR": str(self.directory), "OVN_RUNDIR": str(self.directory)}
        speed = {"OVN_RAFT_PATIENCE": "3", "OVN_ELECTION_TIMER": "1000"}
        return {**os.environ, **own, **places, **speed, "NODE_IPS": ",".join(self.members), **self.settings}

    def ovn(self, *words: str) -> subprocess.CompletedProcess[str]:
        """`ovnbridge ovn …` in this machine's container."""
        command = [sys.executable, "-m", "ovnbridge.ovn", *words]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60, check=False)

    def start(self, *part: str) -> None:
        """One container's command: the northbound database's server, or another part."""
        command = [sys.executable, "-m", "ovnbridge.ovn", *(part or ("db", "nb"))]
        with self.log.open("ab") as log:
            self._processes.append(
                subprocess.Popen(command, env=self.environment, stdout=log, stderr=log, start_new_session=True)
            )

    def cut_power(self) -> None:
        """Nothing ends in order."""
        for process in self._processes:
            with suppress(ProcessLookupError):  # it has ended by itself
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self._processes.clear()

    def wipe(self) -> None:
        """A new disk."""
        for path in self.directory.iterdir():
            path.unlink()

    def _cluster(self, *words: str) -> subprocess.CompletedProcess[str]:
        action, *rest = words
        control = str(self.directory / "ovnnb_db.ctl")
        command = ["ovs-appctl", "-T", "2", "-t", control, f"cluster/{action}", "OVN_Northbound", *rest]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def status(self) -> Status | None:
        done = self._cluster("status")
        return parse_status(done.stdout) if done.returncode == 0 else None

    def kick(self, server: str) -> None:
        """Remove another one from the cluster's list."""
        assert self._cluster("kick", server).returncode == 0

    def is_member(self) -> bool:
        status = self.status()
        return status is not None and status.member


class Cluster:
    """Members, and a client that connects to the current leader."""

    def __init__(self, directory: Path, count: int, network: str) -> None:
        self._directory = directory
        self.addresses = [f"127.{network}.{number}" for number in range(1, count + 1)]
        self.members = {address: Member(directory / address, address, self.addresses) for address in self.addresses}

    def __getitem__(self, number: int) -> Member:
        return self.members[self.addresses[number]]

    def add(self, address: str, members: Sequence[str]) -> Member:
        member = self.members[address] = Member(self._directory / address, address, members)
        return member

    def nbctl(self, *words: str, timeout: int = 60) -> str:
        remotes = ",".join(f"tcp:{address}:6641" for address in self.members)
        command = ["ovn-nbctl", f"--db={remotes}", f"--timeout={timeout}", *words]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def switches(self) -> set[str]:
        found = json.loads(self.nbctl("-f", "json", "--columns=name", "list", "Logical_Switch"))
        return {row[0] for row in found["data"]}

    def leader(self) -> Member:
        def leading() -> list[Member]:
            states = {member: member.status() for member in self.members.values()}
            return [member for member, status in states.items() if status and status.member and status.role == "leader"]

        until("a leader", leading)
        return leading()[0]

    def listed(self) -> set[str]:
        """Ids of the servers in the leader's list."""
        status = self.leader().status()
        return {server.id for server in status.servers} if status else set()


@contextmanager
def cluster(directory: Path, count: int, network: str, **settings: str) -> Iterator[Cluster]:
    """Started together, as a DaemonSet starts them; ended whatever happens."""
    made = Cluster(directory, count, network)
    try:
        for member in made.members.values():
            member.settings = settings
            member.start()
        until("all have joined", lambda: all(member.is_member() for member in made.members.values()))
        yield made
    finally:
        for member in made.members.values():
            member.cut_power()

"""Raft clusters of real ovsdb-servers that lose members, disks, their quorum or their power.

Each test does what a user would do: nothing, or the one command that the documentation names.
"""

from __future__ import annotations

import json
import random
import subprocess
from pathlib import Path

import pytest
from ovn_harness import Member, cluster, until


@pytest.mark.slow
def test_a_lost_disk_and_a_replaced_node(tmp_path: Path) -> None:
    with cluster(tmp_path, 3, "91.1") as made:
        assert len(made.listed()) == 3, "they found one cluster, not several"
        made.nbctl("ls-add", "kept")

        # The leader's disk is new: it joins again under its address, and its old entry is removed.
        leader = made.leader()
        before = made.listed()
        leader.cut_power()
        leader.wipe()
        leader.start()
        until("the leader of before has joined again", leader.is_member)
        until("its old entry is gone", lambda: len(made.listed()) == 3)
        assert len(made.listed() & before) == 2
        assert made.switches() == {"kept"}
        assert leader.ovn("status").stdout.startswith("OVN_Northbound: cluster member, follower\n  127.91.1.")

        # A node goes for good, another takes its place; the rest learn of it one after the other.
        gone = made[2]
        gone.cut_power()
        del made.members[gone.address]
        members = [made.addresses[0], made.addresses[1], "127.91.1.9"]
        new = made.add("127.91.1.9", members)
        new.start()
        for member in (made[0], made[1]):
            member.cut_power()
            member.members = members
            member.start()
            until("back in the cluster", member.is_member)
        until("the new node has joined", new.is_member)
        until("the old one is removed", lambda: len(made.listed()) == 3)
        made.nbctl("ls-add", "later")
        assert made.switches() == {"kept", "later"}


@pytest.mark.parametrize("times", [5, 20])
@pytest.mark.slow
def test_a_disk_lost_again_and_again_takes_no_quorum(tmp_path: Path, times: int) -> None:
    """A dead entry for each lost disk would soon outvote the live members; and no other restarts (kube-ovn#7138)."""
    with cluster(tmp_path, 3, "91.21", OVN_RAFT_PATIENCE="60") as made:
        made.nbctl("ls-add", "kept")
        unlucky = next(member for member in made.members.values() if member is not made.leader())
        others = [member for member in made.members.values() if member is not unlucky]
        servers = [(member.directory / "ovnnb_db.pid").read_text() for member in others]
        for number in range(times):
            unlucky.cut_power()
            unlucky.wipe()
            unlucky.start()
            until("it has a file again", unlucky.file.exists)
            if number % 2:
                until("it has joined again", unlucky.is_member)
            assert len(made.listed()) <= 3
        until("it has joined again", unlucky.is_member, 60)
        assert len(made.listed()) == 3
        assert made.switches() == {"kept"}
        assert servers == [(member.directory / "ovnnb_db.pid").read_text() for member in others]


def test_a_member_that_was_removed_joins_again(tmp_path: Path) -> None:
    """With its old data it would be outside for ever, or not even start (kube-ovn#6907)."""
    with cluster(tmp_path, 3, "91.22", OVN_RAFT_PATIENCE="60") as made:
        made.nbctl("ls-add", "kept")
        leader = made.leader()
        away, there = (member for member in made.members.values() if member is not leader)
        for member in (away, there):
            known = member.status()
            assert known is not None
            if member is away:
                member.cut_power()
            leader.kick(known.own)
            until("it is removed", lambda known=known: known.own not in made.listed())  # type: ignore[misc]
            if member is away:
                member.start()
            until("it has joined again", member.is_member, 60)
            assert len(made.listed()) == 3
            assert (member.directory / "ovnnb_db.outside").exists()
        assert made.switches() == {"kept"}


def test_quorum_lost_for_good_is_recovered_by_one_command(tmp_path: Path) -> None:
    with cluster(tmp_path, 3, "91.2") as made:
        made.nbctl("ls-add", "kept")
        until(
            "everybody has the row",
            lambda: all(b"kept" in member.file.read_bytes() for member in made.members.values()),
        )
        survivor, *lost = made.members.values()
        rejected = survivor.ovn("recover", "nb")
        assert rejected.returncode == 1
        assert "the cluster works" in rejected.stderr
        for member in lost:
            member.cut_power()
            member.wipe()
        until("no quorum", lambda: not survivor.is_member())
        until(
            "it says so",
            lambda: '"database": "OVN_Northbound"' in survivor.ovn("recover", "nb", "--output=json").stdout,
        )
        until("the survivor leads a cluster of its own", survivor.is_member)
        for member in lost:
            member.start()
        until("the others have joined it", lambda: all(member.is_member() for member in made.members.values()))
        assert made.switches() == {"kept"}


@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.slow)])
def test_power_cut_of_all_with_files_cut_anywhere(tmp_path: Path, seed: int) -> None:
    """Without intervention there is one working cluster again, with the rows if any member still has them."""
    chance = random.Random(seed)
    with cluster(tmp_path, 3, f"91.{10 + seed}") as made:
        for number in range(5):
            made.nbctl("ls-add", f"s{number}")
        for member in made.members.values():
            member.cut_power()
        damaged = chance.sample(list(made.members.values()), seed)
        for member in damaged:
            content = member.file.read_bytes()
            member.file.write_bytes(content[: chance.randrange(len(content))])
        for member in made.members.values():
            member.start()
        until("one cluster again", lambda: all(member.is_member() for member in made.members.values()))
        until("nobody else is in its list", lambda: len(made.listed()) == 3)
        made.nbctl("ls-add", "after")
        assert "after" in made.switches()
        if len(damaged) == 1:
            assert made.switches() >= {f"s{number}" for number in range(5)}


def test_a_member_that_does_not_know_itself(tmp_path: Path) -> None:
    """The power cut took the end of its file, where it was added to the list of members."""
    with cluster(tmp_path, 3, "91.23") as made:
        made.nbctl("ls-add", "kept")
        member = made[1]
        member.cut_power()
        content = member.file.read_bytes()
        log = content.index(b"OVSDB CLUSTER", 1)
        added = content.index(b'"servers":{', log)
        member.file.write_bytes(content[: content.rindex(b"OVSDB CLUSTER", 0, added)])
        member.start()
        until("it has joined again", member.is_member)
        assert made.switches() == {"kept"}


@pytest.mark.slow
def test_northd_accepts_a_cluster_that_is_bootstrapped_again(tmp_path: Path) -> None:
    """It remembers how much the databases had, and takes less for a member that lags behind."""
    with cluster(tmp_path, 1, "91.24") as made:
        databases, northd = made[0], Member(tmp_path / "northd", made[0].address, made.addresses)

        def translated(name: str) -> bool:
            command = ["ovn-sbctl", f"--db=tcp:{databases.address}:6642", "--timeout=5", "list", "Datapath_Binding"]
            return f"name={name}" in subprocess.run(command, capture_output=True, text=True, check=False).stdout

        try:
            databases.start("db", "sb")
            northd.start("northd")
            for number in range(30):
                made.nbctl("ls-add", f"s{number}")
            until("northd works", lambda: translated("s29"))
            databases.cut_power()
            databases.wipe()
            databases.start()
            databases.start("db", "sb")
            until("NB is back", databases.is_member)
            made.nbctl("ls-add", "after")
            until("northd works again", lambda: translated("after"))
        finally:
            northd.cut_power()


def test_backup_and_verified_restore(tmp_path: Path) -> None:
    with cluster(tmp_path, 1, "91.3") as made:
        for name in ("a", "b"):
            made.nbctl("ls-add", name)
        backup = tmp_path / "nb.backup"
        assert "rows of OVN_Northbound" in made[0].ovn("backup", "nb", str(backup)).stdout
        made.nbctl("ls-del", "a", "--", "ls-add", "c")
        restored = made[0].ovn("restore", "nb", str(backup), "--output=json")
        assert restored.returncode == 0, restored.stderr
        again = made[0].ovn("backup", "nb", str(backup), "--output=json")
        assert json.loads(restored.stdout) == json.loads(again.stdout)
        assert json.loads(again.stdout)["file"] == str(backup)
        assert made.switches() == {"a", "b"}
        backup.write_bytes(backup.read_bytes()[:5000])
        assert made[0].ovn("restore", "nb", str(backup)).returncode == 1
        assert made.switches() == {"a", "b"}

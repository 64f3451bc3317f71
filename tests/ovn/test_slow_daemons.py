"""No timeout disconnects or restarts a daemon that is only slow. A stopped process is as silent as a busy one."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import yaml
from ovn_harness import cluster, until

from ovnbridge.pki.openssl import make_authority, make_certificate

MANIFEST = Path(__file__).parents[2] / "manifests" / "ovnbridge.yaml"


@pytest.fixture
def folder():
    with TemporaryDirectory() as directory:  # a socket's path must be short
        yield Path(directory)


def output(*command):
    return subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False).stdout.strip()


@contextmanager
def stopped(member, daemon):
    pid = int((member.directory / f"{daemon}.pid").read_text())
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def northd_is_connected(member):
    return output("ovs-appctl", "-T2", "-t", member.directory / "ovn-northd.ctl", "sb-connection-status") == "connected"


def server_probes(member):
    remote = f"unix:{member.directory / 'ovnsb_db.sock'}"
    return set(
        re.findall(r"\d+", output("ovsdb-client", "dump", remote, "Local_Config", "Connection", "inactivity_probe"))
    )


@pytest.mark.features
def test_northd_gets_a_longer_probe_when_southbound_is_slow_again(folder):
    with cluster(folder, 1, "93.1", OVN_NORTHD_PROBE_INTERVAL="1000") as made:
        member = made[0]
        member.start("db", "sb")
        member.start("northd")

        def timeouts():
            return member.log.read_text().count(":6642: no response to inactivity probe")

        for count in (1, 2):
            until("northd is connected", lambda: northd_is_connected(member))
            with stopped(member, "ovnsb_db"):
                until("northd gives up", lambda count=count: timeouts() == count)
        option = ("get", "NB_Global", ".", "options:northd_probe_interval")
        until("the probe is longer", lambda: made.nbctl(*option).strip('"\n') == "4000")


@pytest.mark.slow
def test_the_relay_stays_connected_to_a_busy_southbound(folder):
    files = {**make_certificate(make_authority("servers")), "nodes": make_authority("nodes")["cacert"]}
    for name, content in files.items():
        (folder / name).write_bytes(content)
    with cluster(folder / "members", 1, "93.2", ENABLE_SSL="true", OVN_TLS_DIR=str(folder)) as made:
        member = made[0]
        member.start("db", "sb")
        member.start("relay")
        until("the relay is connected", lambda: "ovnsb_db.sock: connected" in member.log.read_text())
        with stopped(member, "ovnsb_db"):
            time.sleep(13)  # By default, a relay gives up after two intervals of 5 s.
        assert "no response to inactivity probe" not in member.log.read_text()


@pytest.mark.features
def test_southbound_waits_long_for_its_clients_unless_a_member_is_silent(folder):
    with cluster(folder, 3, "93.3") as made:
        members = list(made.members.values())
        for member in members:
            member.start("db", "sb")

        def status(member):
            control = member.directory / "ovnsb_db.ctl"
            return output("ovs-appctl", "-T2", "-t", control, "cluster/status", "OVN_Southbound")

        until("SB has three members", lambda: all("Status: cluster member" in status(one) for one in members))
        follower = next(member for member in members if "Role: follower" in status(member))
        assert server_probes(follower) == {"3600000"}
        follower.cut_power()
        until("the leader probes sooner", lambda: {"60000"} in map(server_probes, members))


def liveness_commands():
    workloads = (obj for obj in yaml.load_all(MANIFEST.read_text(), yaml.CSafeLoader) if obj)
    for workload in workloads:
        if workload["kind"] in ("DaemonSet", "Deployment", "StatefulSet"):
            for container in workload["spec"]["template"]["spec"]["containers"]:
                if command := container.get("livenessProbe", {}).get("exec", {}).get("command"):
                    yield command


def test_the_liveness_probe_passes_a_silent_daemon_only_while_it_computes(folder):
    commands = list(liveness_commands())
    daemons = {Path(command[-1]).name for command in commands}
    assert daemons >= {"ovn-controller", "ovs-vswitchd", "ovn-northd", "ovnsb_db", "ovnsb_relay"}
    (probe,) = {tuple(command[:-1]) for command in commands}

    def passes():
        return subprocess.run([*probe, folder / "daemon"], capture_output=True, check=False).returncode == 0

    with subprocess.Popen(["sh", "-c", "while :; do :; done"]) as daemon:
        try:
            (folder / "daemon.pid").write_text(f"{daemon.pid}\n")
            until("a computing daemon passes", passes)
            daemon.send_signal(signal.SIGSTOP)
            os.waitpid(daemon.pid, os.WUNTRACED)
            assert not passes()
        finally:
            daemon.kill()
    assert not passes()

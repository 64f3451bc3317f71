"""The containers of `ovs-ovn` and `ovn-controller` with the real daemons, in a network namespace of their own."""

from __future__ import annotations

import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from ovn_harness import until

from ovnbridge.ovn.reboot import remove_stale_bridges

pytestmark = pytest.mark.root
PIPELINE = {
    "add-tlv-map": "{class=0x102,type=0x80,len=4}->tun_metadata0",
    "add-meter": "meter=1,pktps,stats,bands=type=drop,rate=20",
    "add-group": "group_id=1,type=select,selection_method=dp_hash,bucket=actions=ct(commit,nat(dst=10.0.0.2:80))",
    "add-flow": "cookie=0x7,table=8,ip,tun_metadata0=5,actions=meter:1,group:1",
}
UNIXCTL = """#!/bin/sh
for word; do
  shift
  case $word in --unixctl=*) ln -sf "ovn-controller.$$.ctl" "${{word#*=}}" ;; *) set -- "$@" "$word" ;; esac
done
exec {program} "$@"
"""


class Node:
    def __init__(self, directory):
        self.directory = directory
        places = {f"{package}_{kind}": str(directory) for package in ("OVS", "OVN") for kind in ("RUNDIR", "DBDIR")}
        self.environment = {**os.environ, **places, "DATAPATH": "netdev", "OVN_DB_IPS": "127.0.0.1"}
        script = "ip link set lo up && echo && exec sleep infinity"
        holder = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", script], stdout=subprocess.PIPE, start_new_session=True
        )
        with holder.stdout:
            holder.stdout.readline()
        self.inside = ("nsenter", f"--net=/proc/{holder.pid}/ns/net")
        self.processes = [holder]

    def start(self, *command):
        with (self.directory / "log").open("ab") as log:
            process = subprocess.Popen(
                [*self.inside, *command], env=self.environment, stdout=log, stderr=log, start_new_session=True
            )
        self.processes.append(process)
        return process

    def container(self, part, *before):
        return self.start(*before, sys.executable, "-m", "ovnbridge.ovn", part)

    def run(self, *command, check=True):
        done = subprocess.run([*self.inside, *command], env=self.environment, capture_output=True, text=True)
        assert not (check and done.returncode), done.stderr
        return done.stdout.strip()

    def vsctl(self, *words):
        return self.run("ovs-vsctl", "--retry", "--timeout=60", *words)

    def setting(self, key):
        return self.vsctl("--if-exists", "get", "Open_vSwitch", ".", key).strip('"')

    def add_pipeline(self):
        self.vsctl("add-br", "br-int", "--", "set", "Bridge", "br-int", "datapath_type=netdev", "fail_mode=secure")
        for command, argument in PIPELINE.items():
            self.run("ovs-ofctl", "-O", "OpenFlow15", command, "br-int", argument)
        self.run("ovs-ofctl", "add-flow", "br-int", "table=9,actions=drop")
        return self.pipeline()

    def pipeline(self):
        dumps = ("dump-tlv-map", "dump-meters", "dump-groups", "dump-flows")
        return [self.run("ovs-ofctl", "-O", "OpenFlow15", "--no-stats", dump, "br-int", check=False) for dump in dumps]

    def emulate_unixctl(self):
        """The image's ovn-controller has the option --unixctl, and that of OVN 23.03 lacks it."""
        wrapper = self.directory / "ovn-controller"
        wrapper.write_text(UNIXCTL.format(program=shutil.which("ovn-controller")))
        wrapper.chmod(0o755)
        self.environment["PATH"] = f"{self.directory}:{os.environ['PATH']}"

    def start_southbound(self):
        file = self.directory / "sb.db"
        self.run("ovsdb-tool", "create", file, "/usr/share/ovn/ovn-sb.ovsschema")
        self.start("ovsdb-server", file, "--remote=ptcp:6642:127.0.0.1")
        until("SB answers", lambda: self.run("ovsdb-client", "list-dbs", "tcp:127.0.0.1:6642", check=False))

    def set_northd_version(self, version):
        setting = f"options:northd_internal_version={version}"
        self.run("ovn-sbctl", "--db=tcp:127.0.0.1:6642", "init", "--", "set", "SB_Global", ".", setting)


@pytest.fixture
def node():
    with TemporaryDirectory() as directory:  # a socket's path must be short
        node = Node(Path(directory))
        if "--unixctl" not in node.run("ovn-controller", "--help"):
            node.emulate_unixctl()
        node.database = node.container("switch-db", "prlimit", "--nofile=256:")
        node.vsctl("--no-wait", "init")
        yield node
        for process in node.processes:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        print((node.directory / "log").read_text()[-4000:])


def test_plain_ovs_appctl_finds_each_daemon_also_after_a_crash(node):
    for _ in range(2):
        switch = node.container("switch")
        until("ovs-vswitchd answers", lambda: "ovs-vswitchd" in node.run("ovs-appctl", "version", check=False), 60)
        assert len(list(node.directory.glob("ovs-vswitchd.*.ctl"))) == 1
        os.killpg(switch.pid, signal.SIGKILL)
        switch.wait()
    assert "Open_vSwitch" in node.run("ovs-appctl", "-t", "ovsdb-server", "ovsdb-server/list-dbs")


def test_a_restart_restores_flows_groups_meters_and_tunnel_options(node):
    switch = node.container("switch")
    before = node.add_pipeline()
    assert "meter:1,group:1" in before[-1]
    switch.terminate()
    assert switch.wait(60) == 0
    node.container("switch")
    until("the bridge has its pipeline again", lambda: node.pipeline() == before, 60)
    until("ovs-vswitchd forwards", lambda: not node.setting("other_config:flow-restore-wait"))


def test_the_flows_outlive_the_pod_although_both_containers_get_sigterm_together(node):
    switch = node.container("switch")
    before = node.add_pipeline()
    node.database.terminate()
    switch.terminate()
    assert (switch.wait(60), node.database.wait(60)) == (0, 0)
    node.container("switch-db")
    node.container("switch")
    until("the bridge has its pipeline again", lambda: node.pipeline() == before, 60)


def test_a_switch_without_its_database_stops_within_the_grace_period(node):
    switch = node.container("switch")
    node.add_pipeline()
    os.kill(int((node.directory / "ovsdb-server.pid").read_text()), signal.SIGKILL)
    node.database.wait(60)
    switch.terminate()
    assert switch.wait(60) == 0


def test_a_switch_without_saved_flows_does_not_wait_for_them(node):
    node.vsctl("--no-wait", "set", "Open_vSwitch", ".", "other_config:flow-restore-wait=true")
    node.container("switch")
    until("the setting of an interrupted restore is gone", lambda: not node.setting("other_config:flow-restore-wait"))


def test_ovn_controller_starts_although_its_predecessor_left_flow_restore_wait(node):
    """On a gateway node, ovn-controller 26.03 sets the option on a running switch and keeps it."""
    node.start_southbound()
    node.container("switch")
    node.add_pipeline()
    node.vsctl("set", "Open_vSwitch", ".", "other_config:flow-restore-wait=true")
    node.container("controller")
    until("ovn-controller starts", (node.directory / "ovn-controller.pid").exists)


def test_a_daemon_may_open_more_files_than_the_soft_limit_of_its_container(node):
    pid = int((node.directory / "ovsdb-server.pid").read_text())
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    assert soft >= min(hard, 65535)


def test_ovn_controller_takes_over_from_the_pod_of_kube_ovn(node):
    """Kube-OVN's ovs-vswitchd has its process ID in the name of its socket, and ends without saving flows for us."""
    older = node.start("ovs-vswitchd", "--disable-system", "--pidfile")
    before = node.add_pipeline()
    node.container("controller")
    until("the flows are saved", (node.directory / "saved-flows").exists)
    assert "older ovs-ovn pod" in node.setting("external_ids:ovn-version-mismatch")
    assert not (node.directory / "ovn-controller.pid").exists()
    older.kill()
    older.wait()
    node.start_southbound()
    node.set_northd_version("21.03.0-20.16.1-56.0")
    node.container("switch")
    until("ovn-controller starts", (node.directory / "ovn-controller.pid").exists)
    until("the bridge has the older pod's pipeline", lambda: node.pipeline() == before, 60)

    # ovn-controller's own log is the reference for both versions.
    logged = re.compile(r"controller version - (\S+) mismatch with northd version - 21\.03\.0")
    until("ovn-controller logs the mismatch", lambda: logged.search((node.directory / "log").read_text()))
    own = logged.search((node.directory / "log").read_text())[1]
    expected = f"ovn-controller is {own.partition('-')[0]} and ovn-northd is 21.03.0"
    assert node.setting("external_ids:ovn-version-mismatch") == expected
    node.set_northd_version(own)
    until("the mismatch is gone", lambda: not node.setting("external_ids:ovn-version-mismatch"))


def test_one_container_takes_over_from_kube_ovn_and_hands_over_to_its_successor():
    """Kube-OVN's DaemonSet starts each new pod beside the old one."""
    with TemporaryDirectory() as directory:
        node = Node(Path(directory))
        for name in ("ovn", "first", "second"):
            (node.directory / name).mkdir()
        node.environment["OVN_RUNDIR"] = str(node.directory / "ovn")
        if "--unixctl" not in node.run("ovn-controller", "--help"):
            node.emulate_unixctl()
        pods = []
        try:
            node.run("ovsdb-tool", "create")
            database = node.start("ovsdb-server", "--pidfile", f"--remote=punix:{node.directory}/db.sock")
            node.vsctl("--no-wait", "init")
            switch = node.start("ovs-vswitchd", "--disable-system", "--pidfile")
            before = node.add_pipeline()
            for name in ("first", "second"):
                pods.append(node.container("node", "env", f"TMPDIR={node.directory / name}"))
                until(f"the {name} pod has taken over", (node.directory / name / "ovnbridge-started").exists)
                until("the bridge has its pipeline again", lambda: node.pipeline() == before)
                for tool in ("ovs-appctl", "ovn-appctl"):
                    until(f"{tool} finds its daemon", lambda tool=tool: node.run(tool, "version", check=False))
            assert (switch.wait(60), database.wait(60)) == (0, 0)
            assert pods[0].poll() is None, "a container that exits would be restarted, and take over again"
        finally:
            for pod in pods:
                pod.terminate()
                pod.wait(60)
            for process in node.processes:
                process.kill()
                process.wait()
            print((node.directory / "log").read_text()[-4000:])


@pytest.mark.parametrize(("northd", "works"), [("21.03.0-20.16.1-56.0", True), ("99.03.0-99.0.0-99.0", False)])
def test_a_node_without_flows_does_not_wait_for_an_older_northd(node, northd, works):
    node.start_southbound()
    node.set_northd_version(northd)
    node.vsctl("--no-wait", "set", "Open_vSwitch", ".", "external_ids:ovn-encap-ip=127.0.0.1")
    node.container("switch")
    node.container("controller")

    def registered():
        return bool(node.run("ovn-sbctl", "--db=tcp:127.0.0.1:6642", "--bare", "--columns=name", "list", "Chassis"))

    def rejected():
        return "mismatch with northd version - 99" in (node.directory / "log").read_text()

    until("ovn-controller registers its chassis, or refuses to", lambda: registered() or rejected())
    assert registered() == works
    assert northd.partition("-")[0] in node.setting("external_ids:ovn-version-mismatch")


@pytest.mark.slow
def test_a_node_that_is_ahead_of_northd_stays_so_when_the_switch_restarts(node):
    check = "external_ids:ovn-match-northd-version"
    node.start_southbound()
    node.set_northd_version("21.03.0-20.16.1-56.0")
    node.container("switch")
    node.container("controller")
    until("the version check is off", lambda: node.setting(check) == "false")
    node.vsctl("--no-wait", "set", "Open_vSwitch", ".", f"{check}=true")  # as the switch's container does at its start
    until("the version check is off again", lambda: node.setting(check) == "false", 60)


def test_only_provider_bridges_of_the_kernel_datapath_are_removed_after_a_reboot(node):
    bridges = {
        "br-int": ["external_ids:vendor=kube-ovn"],
        "br-admin": ["external_ids:owner=admin"],
        "br-user": ["external_ids:provider-network=user", "datapath_type=netdev"],
        "br-net1": ["external_ids:provider-network=net1"],
        "br-theirs": ["external_ids:vendor=kube-ovn"],
        "lo": ["external_ids:provider-network=exchanged"],  # a link has this name, but it is not the bridge's
    }
    for name, settings in bridges.items():
        node.vsctl("--no-wait", "add-br", name, "--", "set", "Bridge", name, *settings)
    mappings = json.dumps("net1:br-net1,admin:br-admin,exchanged:lo")
    node.vsctl("--no-wait", "set", "Open_vSwitch", ".", f"external_ids:ovn-bridge-mappings={mappings}")
    remove_stale_bridges(node.vsctl)
    assert node.vsctl("list-br").split() == ["br-admin", "br-int", "br-user"]
    assert node.setting("external_ids:ovn-bridge-mappings") == "admin:br-admin"


@pytest.mark.features
def test_ovn_controller_gets_a_longer_probe_when_southbound_is_slow_again(node):
    node.environment["OVN_REMOTE_PROBE_INTERVAL"] = "1000"
    node.start_southbound()
    southbound = node.processes[-1]
    node.container("switch")
    node.container("controller")
    status = ("ovs-appctl", "-T2", "-t", node.directory / "ovn-controller.ctl", "connection-status")
    for count in (1, 2):
        until("ovn-controller is connected", lambda: node.run(*status, check=False) == "connected")
        southbound.send_signal(signal.SIGSTOP)
        until("it gives up", lambda n=count: (node.directory / "log").read_text().count("6642: no response") == n)
        southbound.send_signal(signal.SIGCONT)
    until("the probe is longer", lambda: node.setting("external_ids:ovn-remote-probe-interval") == "4000")

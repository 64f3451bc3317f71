"""`kubectl ko` while leaders change, pods fail and names differ (kube-ovn#6351, #2650, #1778).

Pods are objects of an API server without kubelets. A command of `kubectl exec` runs locally, with the sockets of real
servers in place of the pod's. All other commands go to the real kubectl.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from ovn_harness import cluster, until

from tests.api.api_harness import embedded_backend, in_thread
from tests.support import ovsdb

pytestmark = pytest.mark.ovn

ROOT = Path(__file__).parents[2]
SCHEMAS = Path("/usr/share/ovn")
KUBECTL = """#!/usr/bin/env -S {python}
import os, sys
words, places = sys.argv[1:], "{places}"
if "exec" not in words:
    os.execv("{kubectl}", ["kubectl", *words])
start = words.index("--")
(pod,) = set(words[:start]) & set(os.listdir(places))
run = os.path.join(places, pod)
os.environ |= {{"OVN_NB_DB": f"unix:{{run}}/ovnnb_db.sock", "OVS_RUNDIR": run}}
command = [word.replace("/run/ovn/", f"{{run}}/") for word in words[start + 1:]]
os.execvp(command[0], command)
"""


class Plugin:
    """The plug-in on a cluster whose pods are directories."""

    def __init__(self, directory: Path, kubeconfig: Path) -> None:
        self._places = directory / "p"
        self._kubeconfig = kubeconfig
        self._path = directory / "bin"
        for path in (self._places, self._path):
            path.mkdir()
        python = shlex.quote(sys.executable)
        self.program("kubectl", KUBECTL.format(python=python, places=self._places, kubectl=shutil.which("kubectl")))

    def program(self, name: str, text: str) -> None:
        """Something that the plug-in finds before the system's."""
        (self._path / name).write_text(text)
        (self._path / name).chmod(0o755)

    def kubectl(self, *words: str, **objects: Any) -> None:
        command = [shutil.which("kubectl"), f"--kubeconfig={self._kubeconfig}", *words]
        subprocess.run(command, input=json.dumps(objects), text=True, check=True, stdout=subprocess.DEVNULL)

    def pod(self, name: str, app: str, place: Path, *, phase: str = "Running", ready: bool = True, **meta: Any) -> None:
        """A pod on node n; `place` has its sockets."""
        (self._places / name).symlink_to(place)
        space = meta.pop("namespace", "kube-system")
        metadata = {"name": name, "namespace": space, "labels": {"app": app}, **meta}
        spec = {"nodeName": "n", "containers": [{"name": "c", "image": "i"}]}
        self.kubectl("create", "-f", "-", apiVersion="v1", kind="Pod", metadata=metadata, spec=spec)
        state = {"name": "c", "ready": ready, "image": "i", "imageID": "", "restartCount": 0}
        status = json.dumps({"status": {"phase": phase, "containerStatuses": [state]}})
        self.kubectl("-n", space, "patch", "pod", name, "--subresource=status", "--type=merge", "-p", status)

    def __call__(self, *words: str, status: int = 0) -> str:
        """What a command prints; fails when it ends otherwise than with `status`."""
        environment = {**os.environ, "PATH": f"{self._path}:{os.environ['PATH']}", "KUBECONFIG": str(self._kubeconfig)}
        done = subprocess.run(
            [ROOT / "kubectl-ko" / "kubectl-ko", *words],
            env=environment, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            timeout=60, check=False,
        )  # fmt: skip
        assert done.returncode == status, done.stdout
        return done.stdout


@pytest.fixture
def short() -> Iterator[Path]:
    """Names of sockets may have 107 characters."""
    with ovsdb.directory() as path:
        yield path


@pytest.fixture
def ko(short: Path) -> Iterator[Plugin]:
    with in_thread(lambda: embedded_backend(short)) as backend:
        yield Plugin(short, backend.kubeconfig)


@pytest.mark.slow
def test_it_waits_for_a_leader_and_skips_pods_that_do_not_run(ko: Plugin, short: Path) -> None:
    with cluster(short / "d", 3, "91.5") as made:
        ko.pod("a-failed", "ovn-central", short / "nothing", phase="Failed", ready=False)
        ko.pod("a-starting", "ovn-central", short / "nothing", ready=False)
        for number, member in enumerate(made.members.values()):
            ko.pod(f"central-{number}", "ovn-central", member.directory)
        ko("nbctl", "ls-add", "kept")
        # The leader's machine is off, which Kubernetes has not noticed, and the others have not voted yet.
        leader = made.leader()
        leader.cut_power()
        assert "(kept)" in ko("nbctl", "ls-list")
        # No member can lead any more.
        made.leader().cut_power()
        until("no quorum", lambda: not any(member.is_member() for member in made.members.values()))
        ko.program("sleep", "#!/bin/sh\n")  # the outcome of ten tries is the same
        assert ko("nbctl", "ls-list", status=1) == "kubectl ko: OVN_Northbound has no leader: kubectl ko nb status\n"
        assert "no pod with label app=ovs runs on node n " in ko("vsctl", "n", "show", status=1)


def test_the_port_of_a_virtual_machine_has_the_machines_name(ko: Plugin, short: Path) -> None:
    (short / "ovs").mkdir()
    socket = f"--remote=punix:{short}/ovs/db.sock"
    server = ovsdb.Server.standalone(short / "ovs", Path("/usr/share/openvswitch/vswitch.ovsschema"), extra=[socket])
    try:
        ko.pod("ovs-n", "ovs", short / "ovs")
        ko.pod("cni-n", "kube-ovn-cni", short / "ovs")
        owner = {"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "vm", "uid": "1"}
        ko.pod("virt-launcher-vm-x", "vm", short / "nothing", namespace="default", ownerReferences=[owner])
        ids = ("pod_namespace=default", "pod_name=vm", "pod_netns=/run/netns/x")
        ovsdb.vsctl(server, "add-br", "br-int")
        ovsdb.vsctl(server, "set", "interface", "br-int", *(f"external_ids:{one}" for one in ids))
        ko.program("nsenter", '#!/bin/sh\necho "$@"\n')
        assert ko("tcpdump", "virt-launcher-vm-x", "-c1").startswith("--net=/run/netns/x tcpdump ")
    finally:
        server.kill()


def test_databases_that_joined_clusters_share(ko: Plugin, short: Path) -> None:
    assert "interconnection is not configured" in ko("icnbctl", "show", status=1)
    ko.pod("ic", "ovn-ic-controller", short)
    servers, data = [], {"ic-db-host": "127.0.0.1, ::1"}
    try:
        for kind in ("nb", "sb"):
            (short / kind).mkdir()
            port = str(ovsdb.free_port())
            listens = [f"--remote=ptcp:{port}:127.0.0.1"]
            servers.append(ovsdb.Server.standalone(short / kind, SCHEMAS / f"ovn-ic-{kind}.ovsschema", extra=listens))
            data[f"ic-{kind}-port"] = port
        metadata = {"name": "ovn-ic-config", "namespace": "kube-system"}
        ko.kubectl("create", "-f", "-", apiVersion="v1", kind="ConfigMap", metadata=metadata, data=data)
        ko("icnbctl", "ts-add", "ts")
        assert "ts" in ko("icnbctl", "--bare", "--columns=name", "list", "Transit_Switch").split()
        ko("icsbctl", "create", "Availability_Zone", "name=east")
        assert "east" in ko("icsbctl", "show")
    finally:
        for server in servers:
            server.kill()


RECORDING_KUBECTL = """#!/bin/sh
echo "$*" >> {log}
case $* in
    *"ovnbridge trace"*) printf 'DROPPED in s\\nopenflow n web.app icmp,nw_ttl=64\\n'; exit 2 ;;
    *"--columns=ofport"*) echo 7 ;;
    *cluster/status*) echo "Role: leader" ;;
    *ovn-northd.ctl*) echo "Status: active" ;;
    *" apply "*) cat > /dev/null ;;
    *" get "* | "get "*) echo one ;;
esac
"""


@pytest.fixture
def recorded(short: Path) -> tuple[Plugin, Path]:
    """The plug-in on a kubectl that writes down its arguments, and the file with them."""
    ko = Plugin(short, short / "no-kubeconfig")
    ko.program("kubectl", RECORDING_KUBECTL.format(log=short / "calls"))
    ko.program("sleep", "#!/bin/sh\n")
    return ko, short / "calls"


def test_perf_deletes_leaders_only_when_asked(recorded: tuple[Plugin, Path]) -> None:
    ko, calls = recorded
    ko("perf")
    assert "delete pod one" not in calls.read_text()
    ko("perf", "other/image", "--delete-leaders")
    assert calls.read_text().count("delete pod one") == 3
    assert "perf has no flag --delete" in ko("perf", "--delete", status=1)


def test_perf_waits_until_a_northd_is_active(recorded: tuple[Plugin, Path]) -> None:
    ko, calls = recorded
    on_standby = RECORDING_KUBECTL.format(log=calls).replace("Status: active", "Status: standby")
    ko.program("kubectl", on_standby)
    assert "no northd is active" in ko("perf", "--delete-leaders", status=1)
    assert calls.read_text().count("delete pod one") == 2

    calls.unlink()
    from_the_third_question = f'[ $(grep -c ovn-northd.ctl {calls}) -ge 3 ] && echo "Status: active"'
    ko.program(
        "kubectl", on_standby.replace('echo "Status: standby"', f'{from_the_third_question} || echo "Status: standby"')
    )
    assert "northd: all members are ready" in ko("perf", "--delete-leaders")


def test_trace_goes_on_in_open_vswitch(recorded: tuple[Plugin, Path]) -> None:
    ko, calls = recorded
    assert ko("trace", "app/web", "192.0.2.1", status=2) == "DROPPED in s\n\n== Open vSwitch on n\n"
    assert "ofproto/trace br-int in_port=7,icmp,nw_ttl=64" in calls.read_text()
    # Scripts written for Kube-OVN's plug-in expect status 0.
    ko("trace", "app/web", "192.0.2.1", "02:11:22:33:44:55", "icmp")
    ko("trace", "app/web", "192.0.2.1", "arp", "request")

"""The containers of `ovs-ovn` and `ovn-controller` on each node: ovsdb-server, ovs-vswitchd and ovn-controller.

The switch forwards by itself when everything else is away, and nothing here ever restarts it: no check of these
containers looks further than the process that it is about.
"""

from __future__ import annotations

import contextlib
import errno
import json
import math
import os
import socket
import time
import uuid
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from ovnbridge.ovn import versions
from ovnbridge.ovn.central import QUIET
from ovnbridge.ovn.certificate import NodeCertificate
from ovnbridge.ovn.databases import NODES_PORT, SOUTHBOUND
from ovnbridge.ovn.flows import BRIDGE, SavedFlows
from ovnbridge.ovn.members import get, member_addresses
from ovnbridge.ovn.reboot import remove_stale_bridges
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import ToolError, reconnect, run, say
from ovnbridge.pki import tls

SCHEMA: Final = "/usr/share/openvswitch/vswitch.ovsschema"
_FOLLOW: Final = 10.0
"""Seconds between two looks at who the members of the databases are."""
_COMPARE_SECONDS: Final = 60.0
"""Seconds between two comparisons of versions that matched. Each costs SB a connection."""
_RESTORE_SECONDS: Final = 60.0
_RESTORING: Final = "flow-restore-wait"


def run_directory() -> Path:
    """Sockets of Open vSwitch: the host's, since its CNI agent and people use them too."""
    return Path(os.environ.get("OVS_RUNDIR", "/run/openvswitch"))


def database_directory() -> Path:
    """The switch's configuration and identity: must survive everything but a new machine."""
    return Path(os.environ.get("OVS_DBDIR", "/etc/openvswitch"))


def _remote() -> str:
    return f"unix:{run_directory() / 'db.sock'}"


def _vsctl(*words: str) -> str:
    return run("ovs-vsctl", f"--db={_remote()}", "--timeout=20", *words)


def _set_or_remove(column: str, key: str, value: str) -> None:
    """Set an entry of a map in the Open_vSwitch row; an empty value removes it."""
    if value:
        _vsctl("--no-wait", "set", "Open_vSwitch", ".", f"{column}:{key}={json.dumps(value)}")
    else:
        _vsctl("--no-wait", "remove", "Open_vSwitch", ".", column, key)


def _version(control: Path) -> str:
    return run("ovs-appctl", "-T", "2", "-t", control, "version")


def _answers(control: Path) -> bool:
    """Whether a daemon listens on a control socket, however busy it is."""
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(2)
        return client.connect_ex(os.fspath(control)) not in (errno.ENOENT, errno.ECONNREFUSED)


def _userspace() -> bool:
    return os.environ.get("DATAPATH", "system") == "netdev"


def _started(program: str) -> list[str]:
    """The common part of a daemon's command line. Control sockets have fixed names: other containers use them."""
    run_directory().mkdir(parents=True, exist_ok=True)
    files = [
        f"--{option}={run_directory() / f'{program}.{end}'}" for option, end in (("pidfile", "pid"), ("unixctl", "ctl"))
    ]
    return [program, *QUIET, *files]


def database_command() -> Sequence[str]:
    """Open vSwitch's own database. Raises ToolError."""
    file = database_directory() / "conf.db"
    file.parent.mkdir(parents=True, exist_ok=True)
    if not file.exists():
        run("ovsdb-tool", "create", file, SCHEMA)
    elif run("ovsdb-tool", "needs-conversion", file, SCHEMA) == "yes":
        run("ovsdb-tool", "convert", file, SCHEMA)
    remotes = [f"--remote=punix:{run_directory() / 'db.sock'}", "--remote=db:Open_vSwitch,Open_vSwitch,manager_options"]
    return [*_started("ovsdb-server"), *remotes, os.fspath(file)]


def switch_command() -> Sequence[str]:
    """ovs-vswitchd, after this node's identity is in the database. Raises ToolError."""
    wait_for("Open vSwitch's database", lambda: _vsctl("--no-wait", "init"))
    settings = {
        "system-id": system_id(),
        "hostname": os.environ.get("NODE_NAME") or os.uname().nodename,
        "ovn-encap-type": os.environ.get("TUNNEL_TYPE", "geneve"),
        "ovn-remote-probe-interval": os.environ.get("OVN_REMOTE_PROBE_INTERVAL", "10000"),
        "ovn-openflow-probe-interval": os.environ.get("OVN_REMOTE_OPENFLOW_INTERVAL", "180"),
        "ovn-match-northd-version": "true",
    }
    userspace = _userspace()
    if userspace:
        settings["ovn-bridge-datapath-type"] = "netdev"
    else:
        load_module()
        remove_stale_bridges(_vsctl)
    offload = os.environ.get("HW_OFFLOAD", "false").lower()
    _vsctl("--no-wait", "set", "Open_vSwitch", ".", f"other_config:hw-offload={offload}", *_external(settings))
    if userspace and (interface := os.environ.get("TUNNEL_IFACE", "")):
        tunnel_bridge(interface)
    return [*_started("ovs-vswitchd"), *(["--disable-system"] if userspace else []), _remote()]


def load_module() -> None:
    """The kernel's own switch. Raises ToolError with the way out when there is none."""
    if Path("/sys/module/openvswitch").exists():
        return
    try:
        run("modprobe", "openvswitch")
    except ToolError as error:
        way = "install the kernel's extra modules, or use the chart's values in examples/no-kernel-module.yaml"
        raise ToolError(f"this kernel has no module openvswitch ({error}): {way}") from None


def tunnel_bridge(interface: str) -> None:
    """Without the kernel module tunnels end at a bridge: `br-phy` takes over an interface and its addresses.

    It should not be the one that the node itself lives on, which would be cut off whenever the switch is down.
    """
    bridge = ["--may-exist", "add-br", "br-phy", "--", "set", "bridge", "br-phy", "datapath_type=netdev"]
    _vsctl("--no-wait", *bridge, "fail_mode=standalone", "--", "--may-exist", "add-port", "br-phy", interface)


def _external(settings: dict[str, str]) -> list[str]:
    return [f'external_ids:{name}="{value}"' for name, value in settings.items()]


def system_id() -> str:
    """The name of this node's chassis. Kube-OVN keeps it in the same file."""
    file = database_directory() / "system-id.conf"
    if not file.exists() or not file.read_text().strip():
        file.write_text(f"{uuid.uuid4()}\n")
    return file.read_text().strip()


class Switch:
    """ovs-vswitchd, whose flows survive a restart."""

    def __init__(self) -> None:
        self._flows = SavedFlows(run_directory())
        self._restoring = False

    def run(self) -> int:
        """See `Supervisor.run`."""
        return Supervisor(self.command, started=self.started, stopping=self.stopping).run()

    def command(self) -> Sequence[str]:
        """Prepare the database; returns the command line. Raises ToolError."""
        command = switch_command()
        self._restoring = self._flows.usable()
        # With flow-restore-wait, ovs-vswitchd leaves the kernel's cached flows alone and accepts no controller.
        _set_or_remove("other_config", _RESTORING, "true" if self._restoring else "")
        return command

    def started(self) -> None:
        """Restore the flows, and the tunnel address of the userspace datapath. Raises ToolError."""
        if self._restoring:
            try:
                wait_for(BRIDGE, self._flows.wait_for_bridge, 0.05, seconds=_RESTORE_SECONDS)
                self._flows.restore()
                say(f"restored the flows of {BRIDGE}")
            except (ToolError, OSError) as error:
                say(f"cannot restore the flows of {BRIDGE}; ovn-controller installs them again: {error}")
            self._flows.discard()
            wait_for("Open vSwitch's database", lambda: _set_or_remove("other_config", _RESTORING, ""))
            self._restoring = False
        if _userspace() and (interface := os.environ.get("TUNNEL_IFACE", "")):
            wait_for("ovs-vswitchd", lambda: _version(run_directory() / "ovs-vswitchd.ctl"))
            wait_for("br-phy", lambda: move_addresses(interface, "br-phy"), seconds=_RESTORE_SECONDS)

    def stopping(self) -> None:
        """Save the flows for the next ovs-vswitchd."""
        if not self._restoring:
            try:
                say(f"saved {self._flows.save()} flows of {BRIDGE}")
            except (ToolError, OSError) as error:
                say(f"cannot save the flows of {BRIDGE}: {error}")


class OvnController:
    """ovn-controller, which is told where the members of SB are whenever that changes."""

    def __init__(self) -> None:
        self._told: frozenset[str] = frozenset()
        self._certificate: NodeCertificate | None = None
        self._release = ""
        self._mismatch: str | None = None
        self._ahead = False
        """Whether ovn-controller works although northd is older."""
        self._compared = -math.inf
        self._saved = -math.inf

    def run(self) -> int:
        """See `Supervisor.run`."""
        return Supervisor(self.command, self.look_after, interval=_FOLLOW).run()

    def command(self) -> Sequence[str]:
        """Wait for the switch; returns ovn-controller's command line."""
        self._release = versions.release(run("ovn-controller", "--version"))
        wait_for("ovs-vswitchd", self._have_switch, 0.5)
        if tls.of_node():
            self._certificate = NodeCertificate(system_id())
            wait_for("this node's certificate, which ovnbridge's controller signs", self._certificate.have, 1.0)
        wait_for("an address of the southbound database", self._follow_members, 1.0)
        try:
            self._compare_versions()
        except ToolError:  # ovn-controller starts all the same, but its rollout must wait
            self._publish("ovn-controller has not reached the southbound database to compare its version")
        return [*_started("ovn-controller"), *tls.options(), _remote()]

    def look_after(self) -> bool:
        """Nothing here needs a restart: ovn-controller follows. Raises ToolError."""
        self._follow_members()
        connected = reconnect(run_directory() / "ovn-controller.ctl", "connection-status", "sb")
        if self._certificate is not None:
            if not connected:
                self._certificate.check((address, NODES_PORT) for address in sorted(self._told))
            self._certificate.renew()
        if not connected:
            self._compared = -math.inf  # an upgrade of northd restarts the database too
        elif self._mismatch != "" or time.monotonic() - self._compared > _COMPARE_SECONDS:
            self._compare_versions()
        return False

    def _have_switch(self) -> None:
        """Raises ToolError until ovs-vswitchd runs in a pod that has no ovn-controller of its own.

        The ovs-ovn pods of Kube-OVN and of ovnbridge 0.1.0 have one, and do not save their flows for us when they end.
        """
        directory = run_directory()
        # The control socket of Kube-OVN's ovs-vswitchd has the process ID in its name.
        sockets = (directory / "ovn-controller.ctl", *directory.glob("ovs-vswitchd.*.ctl"))
        if not any(map(_answers, sockets)):
            _version(directory / "ovs-vswitchd.ctl")
            if _vsctl("--if-exists", "get", "Open_vSwitch", ".", f"other_config:{_RESTORING}"):
                raise ToolError("it restores its flows")
            return
        problem = "an older ovs-ovn pod still runs its own ovn-controller"
        self._publish(problem)
        if time.monotonic() - self._saved > _FOLLOW:
            self._saved = time.monotonic()
            SavedFlows(directory).save()
        raise ToolError(problem)

    def _compare_versions(self) -> None:
        northd = versions.northd_version(_southbound_remotes(self._told))
        mismatch = versions.mismatch(self._release, northd)
        # The version check protects installed flows. A bridge without any, as after a reboot, forwards nothing until
        # northd is upgraded, so there a newer ovn-controller goes first, as in OVN's rolling upgrade.
        ahead = bool(mismatch) and versions.newer(self._release, northd)
        ahead = ahead and (self._ahead or SavedFlows(run_directory()).bridge_is_empty())
        self._ahead = ahead
        # Written each time, because each start of ovs-vswitchd turns the check on. An equal value is no change.
        _set_or_remove("external_ids", "ovn-match-northd-version", str(not ahead).lower())
        self._publish(mismatch)
        self._compared = time.monotonic()

    def _publish(self, mismatch: str) -> None:
        if mismatch != self._mismatch:
            _set_or_remove("external_ids", versions.MISMATCH, mismatch)
            self._mismatch = mismatch
            say(mismatch or f"ovn-controller {self._release} matches ovn-northd")

    def _follow_members(self) -> None:
        """Write `ovn-remote` when there is a new member.

        ovn-controller connects anew whenever the list changes, so one that only went away stays in it until then.
        """
        addresses = southbound_addresses()
        if not self._told.issuperset(addresses):
            remotes = ",".join(_southbound_remotes(addresses))
            _vsctl("--no-wait", "set", "Open_vSwitch", ".", *_external({"ovn-remote": remotes}))
            say(f"the southbound database is at {remotes}")
            self._told = frozenset(addresses)


def _southbound_remotes(addresses: Iterable[str]) -> list[str]:
    port = NODES_PORT if tls.of_node() else SOUTHBOUND.port
    return [tls.remote(address, port) for address in addresses]


def southbound_addresses() -> tuple[str, ...]:
    """A fixed list, else the Service's present endpoints, else its own address: there are no names yet."""
    if fixed := os.environ.get("OVN_DB_IPS"):
        return tuple(part.strip(" []") for part in fixed.split(","))
    service = os.environ.get("OVN_SB_SERVICE_HOST", "")
    namespace = os.environ.get("POD_NAMESPACE", "")
    if namespace:
        query = "labelSelector=kubernetes.io/service-name%3Dovn-sb&resourceVersion=0"
        try:
            slices = get(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?{query}")["items"]
        except ToolError as error:
            say(f"endpoints of ovn-sb: {error}")
        else:
            endpoints = [one for part in slices for one in part.get("endpoints") or ()]
            if found := sorted({address for one in endpoints for address in one["addresses"]}):
                return tuple(found)
    return (service,) if service else member_addresses()


def move_addresses(source: str, target: str) -> None:
    """Move an interface's addresses to another one, which is brought up; `ovnbridge uninstall` gives them back.

    Raises ToolError.
    """
    run("ip", "link", "set", target, "up")
    run("ip", "link", "set", source, "up")
    note = database_directory() / "moved-addresses.json"
    moved = set(json.loads(note.read_text())[source]) if note.exists() else set()
    for family in ("-4", "-6"):
        for line in run("ip", "-o", family, "address", "show", "dev", source, "scope", "global").splitlines():
            moved.add(line.split()[3])
    note.write_text(json.dumps({source: sorted(moved)}))
    for address in sorted(moved):
        run("ip", "address", "replace", address, "dev", target)
        with contextlib.suppress(ToolError):  # it may have been moved before
            run("ip", "address", "del", address, "dev", source)

"""Runs the per-node containers of `ovs-ovn`: ovsdb-server and ovs-vswitchd.

ovs-vswitchd keeps forwarding when everything else is down, and nothing here restarts it. Each container's checks cover
only its own process.

The problem: an upgrade must restart ovs-vswitchd, which has its OpenFlow rules only in memory. With the kernel
datapath, open connections survive the stop, because the kernel keeps forwarding by its cached flows. But a new
ovs-vswitchd compares that cache with its own empty tables, and deletes it. The node then drops all pod traffic until
ovn-controller has installed the rules again.

The invariant: the new ovs-vswitchd leaves the kernel's cache alone until br-int has its rules, or until a bounded wait
for them has ended. The setting `flow-restore-wait` does that. A restart of the pod has these steps:

1. The kubelet signals both containers. ovsdb-server stays (`_outlive_switch`), because step 2 needs it.
2. `Switch.stopping` saves the rules of br-int in a directory of the host (`flows.py`), and ovs-vswitchd stops.
   The host's own addresses on a provider bridge then get flows of their own (`host_flows.py`).
3. In the new pod, `Switch.command` finds them, sets `flow-restore-wait`, and starts ovs-vswitchd.
4. `Switch.started` installs the saved rules, and removes the setting. It does so after a failure too, because the
   setting also keeps new connections from working.

For example, a running download continues through all four steps, whereas a new connection has to wait from step 2 to
step 4. The userspace datapath has no cache in the kernel, so there all traffic waits.

After a crash, nothing was saved. If ovn-controller runs, it still has the rules, and step 4 waits for it to install
them. A reboot clears both the saved rules and the cache, so ovs-vswitchd then starts without the setting.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import time
import uuid
from collections.abc import Sequence
from typing import IO, Final

from ovnbridge.former import former_names
from ovnbridge.ovn.central import QUIET
from ovnbridge.ovn.control import call, listens
from ovnbridge.ovn.dpdk import standby
from ovnbridge.ovn.flows import BRIDGE, SavedFlows
from ovnbridge.ovn.host_flows import keep_host_reachable
from ovnbridge.ovn.local_ovs import (
    database_directory,
    database_remote,
    dpdk_record,
    has_kernel_datapath,
    run_directory,
    vsctl,
)
from ovnbridge.ovn.reboot import remove_stale_bridges
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import ToolError, log_line, run

SCHEMA: Final = "/usr/share/openvswitch/vswitch.ovsschema"
_RESTORE_SECONDS: Final = 60.0
"""The longest wait for a new ovs-vswitchd to create a bridge."""
_REINSTALL_SECONDS: Final = 20.0
"""The longest wait for ovn-controller's flows. It reconnects within 8 s, and no bridge gets a new flow meanwhile."""
_OUTLIVE_SECONDS: Final = 45.0
"""The longest time for which a stopping database waits for ovs-vswitchd. The pod's grace period is 60 s."""
_DPDK_SECONDS: Final = 2.0
PROBE_KEY: Final = "ovn-remote-probe-interval"
RESTORING_KEY: Final = "flow-restore-wait"


def set_or_remove(column: str, key: str, value: str) -> None:
    """Set an entry of a map in the Open_vSwitch row. An empty value removes it."""
    if value:
        vsctl("--no-wait", "set", "Open_vSwitch", ".", f"{column}:{key}={json.dumps(value)}")
    else:
        vsctl("--no-wait", "remove", "Open_vSwitch", ".", column, key)


def _userspace() -> bool:
    return os.environ.get("DATAPATH", "system") == "netdev"


def daemon_command(program: str, pid_file: str = "") -> list[str]:
    """Return the common part of a daemon's command line. Control sockets have fixed names for other containers."""
    directory = run_directory()
    directory.mkdir(parents=True, exist_ok=True)
    pid_file = pid_file or f"{directory / program}.pid"
    return [program, *QUIET, f"--pidfile={pid_file}", f"--unixctl={directory / program}.ctl"]


def database_command() -> Sequence[str]:
    """Create or convert the OVS database, and return ovsdb-server's command line. Raises ToolError."""
    file = database_directory() / "conf.db"
    file.parent.mkdir(parents=True, exist_ok=True)
    if not file.exists():
        run("ovsdb-tool", "create", file, SCHEMA)
    elif run("ovsdb-tool", "needs-conversion", file, SCHEMA) == "yes":
        run("ovsdb-tool", "convert", file, SCHEMA)
    remotes = [
        f"--remote=punix:{run_directory() / 'db.sock'}",
        "--remote=db:Open_vSwitch,Open_vSwitch,manager_options",
    ]
    return [*daemon_command("ovsdb-server"), *remotes, os.fspath(file)]


def run_database() -> int:
    """Run ovsdb-server and return its exit status."""
    return Supervisor(database_command, stopping=_outlive_switch).run()


def _outlive_switch() -> None:
    """Wait until ovs-vswitchd has stopped. The kubelet signals both containers of the pod at the same moment.

    Without its database, ovs-vswitchd answers no OpenFlow request, so its supervisor could not save the flows.
    """
    if dpdk_record().exists():  # that ovs-vswitchd belongs to another pod
        return
    deadline = time.monotonic() + _OUTLIVE_SECONDS
    while listens(run_directory() / "ovs-vswitchd.ctl") and time.monotonic() < deadline:
        time.sleep(0.05)


def switch_command() -> Sequence[str]:
    """Write the node's identity to the database, and return ovs-vswitchd's command line. Raises ToolError."""
    userspace = _userspace()
    write_identity(userspace=userspace)
    if userspace and (interface := os.environ.get("TUNNEL_IFACE", "")):
        tunnel_bridge(interface)
    command = daemon_command("ovs-vswitchd")
    if userspace:
        command.append("--disable-system")
    return [*command, database_remote()]


def configured_probe() -> int:
    return int(os.environ.get("OVN_REMOTE_PROBE_INTERVAL") or 10000)


def write_identity(*, userspace: bool) -> None:
    wait_for("Open vSwitch's database", lambda: vsctl("--no-wait", "init"))
    settings = {
        "system-id": system_id(),
        "hostname": os.environ.get("NODE_NAME") or os.uname().nodename,
        "ovn-encap-type": os.environ.get("TUNNEL_TYPE", "geneve"),
        PROBE_KEY: str(configured_probe()),
        "ovn-openflow-probe-interval": os.environ.get("OVN_REMOTE_OPENFLOW_INTERVAL", "180"),
        "ovn-match-northd-version": "true",
    }
    if userspace:
        settings["ovn-bridge-datapath-type"] = "netdev"
    else:
        load_module()
        remove_stale_bridges(vsctl)
    offload = os.environ.get("HW_OFFLOAD", "false").lower()
    vsctl("--no-wait", "set", "Open_vSwitch", ".", f"other_config:hw-offload={offload}", *external_ids(settings))


def load_module() -> None:
    """Load the openvswitch kernel module. Raises ToolError, with a remedy, if it is missing."""
    if has_kernel_datapath():
        return
    try:
        run("modprobe", "openvswitch")
    except ToolError as error:
        remedy = "install the kernel's extra modules, or use the chart's values in examples/no-kernel-module.yaml"
        raise ToolError(f"this kernel has no module openvswitch ({error}): {remedy}") from None


def tunnel_bridge(interface: str) -> None:
    """Create `br-phy` for the tunnels of the userspace datapath, and attach an interface to it.

    Do not use the node's primary interface: it would be cut off whenever ovs-vswitchd is down.
    """
    add_bridge = ["--may-exist", "add-br", "br-phy"]
    configure = ["set", "bridge", "br-phy", "datapath_type=netdev", "fail_mode=standalone"]
    add_port = ["--may-exist", "add-port", "br-phy", interface]
    vsctl("--no-wait", *add_bridge, "--", *configure, "--", *add_port)


def external_ids(settings: dict[str, str]) -> list[str]:
    return [f'external_ids:{name}="{value}"' for name, value in settings.items()]


def system_id() -> str:
    """Return the node's chassis name, generating it on first use. Kube-OVN uses the same file."""
    file = database_directory() / "system-id.conf"
    if not file.exists() or not file.read_text().strip():
        file.write_text(f"{uuid.uuid4()}\n")
    return file.read_text().strip()


class Switch:
    """Supervises ovs-vswitchd and preserves its flows across restarts."""

    def __init__(self) -> None:
        self._flows = SavedFlows(run_directory())
        self._restoring = False
        self._awaits_controller = False
        self._lock: IO[str] | None = None

    def run(self) -> int:
        """Run ovs-vswitchd and return its exit status."""
        must_stop = dpdk_record().exists
        status = Supervisor(self.command, must_stop, started=self.started, stopping=self.stopping).run()
        if not _userspace():
            keep_host_reachable()
        return status

    def command(self) -> Sequence[str]:
        """Prepare the database and return the command line. Raises ToolError."""
        command = self._prepare()
        self._restoring = self._flows.usable()
        self._awaits_controller = not self._restoring and self._controller_can_reinstall()
        # With flow-restore-wait, ovs-vswitchd leaves the kernel's cached flows alone and accepts no controller.
        set_or_remove("other_config", RESTORING_KEY, "true" if self._restoring or self._awaits_controller else "")
        return command

    def _controller_can_reinstall(self) -> bool:
        """Return whether the kernel may still forward, and a running ovn-controller has the flows of the bridge."""
        if _userspace() or dpdk_record().exists():
            return False
        return any(listens(control) for control in run_directory().glob("ovn-controller*.ctl"))

    def _prepare(self) -> Sequence[str]:
        wait_for("DPDK to leave this node", self._have_node, _DPDK_SECONDS)
        return switch_command()

    def _have_node(self) -> None:
        """Take the lock that keeps the supervisor of DPDK out. Raises ToolError while the node uses DPDK."""
        self._take_lock(fcntl.LOCK_SH)  # this blocks as long as that supervisor runs
        if not dpdk_record().exists():
            return
        try:
            standby.take_back()
        except ToolError:
            self._take_lock(fcntl.LOCK_UN)
            raise

    def _take_lock(self, operation: int) -> None:
        """Apply `flock` to the file that the supervisors of ovs-vswitchd share. Raises ToolError if it is busy."""
        if self._lock is None:
            run_directory().mkdir(parents=True, exist_ok=True)
            self._lock = (run_directory() / "ovs-vswitchd.lock").open("a")
        try:
            fcntl.flock(self._lock, operation)
        except BlockingIOError:
            raise ToolError("another pod runs ovs-vswitchd on this node") from None

    def started(self) -> None:
        """Restore the flows, and the tunnel address of the userspace datapath. Raises ToolError."""
        if self._restoring:
            try:
                wait_for(BRIDGE, self._flows.wait_for_bridge, 0.05, seconds=_RESTORE_SECONDS)
                self._flows.restore()
                log_line(f"restored the flows of {BRIDGE}")
            except (ToolError, OSError) as error:
                log_line(f"cannot restore the flows of {BRIDGE}; ovn-controller installs them again: {error}")
            self._flows.discard()
            wait_for("Open vSwitch's database", lambda: set_or_remove("other_config", RESTORING_KEY, ""))
            self._restoring = False
        elif self._awaits_controller:
            self._await_controller()
        self._restore_address()

    def _await_controller(self) -> None:
        """Keep the kernel's cached flows until ovn-controller has installed the flows that were not saved."""
        try:
            wait_for("ovn-controller's flows", self._have_flows, 0.2, seconds=_REINSTALL_SECONDS)
            log_line(f"ovn-controller has installed the flows of {BRIDGE}")
        except ToolError as error:
            log_line(f"continuing without ovn-controller's flows: {error}")
        wait_for("Open vSwitch's database", lambda: set_or_remove("other_config", RESTORING_KEY, ""))
        self._awaits_controller = False

    def _have_flows(self) -> None:
        if self._flows.bridge_is_empty():
            raise ToolError(f"{BRIDGE} has no flows")

    def _restore_address(self) -> None:
        if _userspace() and (interface := os.environ.get("TUNNEL_IFACE", "")):
            wait_for("ovs-vswitchd", lambda: call(run_directory() / "ovs-vswitchd.ctl", "version"))
            wait_for("br-phy", lambda: move_addresses(interface, "br-phy"), seconds=_RESTORE_SECONDS)

    def stopping(self) -> None:
        """Save the flows for the next ovs-vswitchd."""
        if self._restoring:  # The bridge may have only some flows, and they would replace the saved ones.
            return
        if not listens(run_directory() / "db.sock"):
            log_line(f"cannot save the flows of {BRIDGE}: without its database, ovs-vswitchd does not answer")
            return
        try:
            log_line(f"saved {self._flows.save()} flows of {BRIDGE}")
        except (ToolError, OSError) as error:
            log_line(f"cannot save the flows of {BRIDGE}: {error}")


def move_addresses(source: str, target: str) -> None:
    """Move an interface's addresses to another one, and set both up. Raises ToolError.

    The addresses are recorded, so that `ovnbridge uninstall` can move them back.
    """
    run("ip", "link", "set", target, "up")
    run("ip", "link", "set", source, "up")
    record = database_directory() / "moved-addresses.json"
    moved = set(json.loads(record.read_text())[source]) if record.exists() else set()
    for family in ("-4", "-6"):
        for line in run("ip", "-o", family, "address", "show", "dev", source, "scope", "global").splitlines():
            moved.add(line.split()[3])
    record.write_text(json.dumps({source: sorted(moved)}))
    for address in sorted(moved):
        run("ip", "address", "replace", address, "dev", target)
        with contextlib.suppress(ToolError):  # it may already have been moved
            run("ip", "address", "del", address, "dev", source)


former_names(
    __name__,
    OvnController="ovnbridge.ovn.controller:OvnController",
    southbound_addresses="ovnbridge.ovn.controller:southbound_addresses",
    database_directory="ovnbridge.ovn.local_ovs:database_directory",
    run_directory="ovnbridge.ovn.local_ovs:run_directory",
)

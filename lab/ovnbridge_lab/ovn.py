"""Starts the OVN and OVS daemons of a lab, in order.

The programs come from the host or, with `ovs_root`, from another root directory, such as a debootstrap root with a
newer OVN. Mounts under that root are visible only in the lab's mount namespace.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from ovnbridge.ovn import malloc
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.machine import Holder, node_addressing
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Component, run, wait_for_socket

NORTHBOUND_PORT = 6641
SOUTHBOUND_PORT = 6642
_RAFT_OFFSET = 2

_DATABASES = {
    "nb": ("OVN_Northbound", "ovn-nb", NORTHBOUND_PORT),
    "sb": ("OVN_Southbound", "ovn-sb", SOUTHBOUND_PORT),
}
_PROGRAMS = ("ovsdb-tool", "ovsdb-server", "ovs-vswitchd", "ovs-vsctl", "ovn-northd", "ovn-controller", "ovn-nbctl")
_QUIET = "-vconsole:off"
_START_TIMEOUT = 30.0 * SLOWDOWN
_PROBE_MILLISECONDS = 3_600_000
"""The inactivity probe of the chart's database servers."""


def check_programs(ovs_root: str) -> None:
    """Raise LabError if an OVS or OVN program is missing."""
    folders = [f"{ovs_root}/{folder}" for folder in ("usr/bin", "usr/sbin", "bin", "sbin")] if ovs_root else None
    for program in _PROGRAMS:
        if shutil.which(program, path=":".join(folders) if folders else None) is None:
            where = (
                f"in {ovs_root}"
                if ovs_root
                else "on this host (Debian: apt-get install openvswitch-switch ovn-central ovn-host)"
            )
            raise LabError(f"{program} is not {'there ' if ovs_root else 'installed '}{where}")


def runs_under_supervisors() -> bool:
    """Return whether this host's ovn-controller accepts its supervisor's options. That of OVN 23.03 does not."""
    if shutil.which("ovn-controller") is None:
        return True  # `check_programs` reports that
    probe = ("ovn-controller", "--unixctl=none", "--version")
    return subprocess.run(probe, capture_output=True, check=False).returncode == 0


class Daemons:
    """Starts the daemons of one lab, and registers each as a component."""

    def __init__(self, options: LabOptions, paths: LabPaths, register: Callable[[Component], Component]) -> None:
        self._options = options
        self._paths = paths
        self._register = register
        self._chroot = ("chroot", options.ovs_root) if options.ovs_root else ()
        self._blank = paths.central / "blank.db"

    async def prepare(self) -> None:
        """Set up the mounts of the alternative root, and create the empty OVS database that each node copies."""
        root = self._options.ovs_root
        self._paths.central.mkdir(exist_ok=True)
        if root:
            for folder in ("dev", "proc", "sys", "run"):
                (Path(root) / folder).mkdir(exist_ok=True)
                await run("mount", "--rbind", f"/{folder}", f"{root}/{folder}")
        await run(*self._chroot, "ovsdb-tool", "create", str(self._blank), "/usr/share/openvswitch/vswitch.ovsschema")

    def environment(self, directory: Path) -> dict[str, str]:
        """Return the environment that directs all files of the daemons to one directory."""
        run_directory = str(directory / "run")
        return {
            f"{package}_{kind}": run_directory for package in ("OVS", "OVN") for kind in ("RUNDIR", "LOGDIR", "DBDIR")
        }

    def command(self, holder: Holder, *command: str) -> tuple[str, ...]:
        """Return the command line that runs an OVS or OVN program on a machine, with the chart's allocator."""
        variables = [f"{name}={value}" for name, value in malloc.environment(command[0]).items()]
        with_allocator = ("env", *variables) if variables else ()
        return holder.enter(*(self._chroot or with_allocator), *command)  # Another root has other libraries.

    async def start_central(self, holder: Holder) -> None:
        """Start the databases and northd. Returns when both databases respond and NB_Global exists."""
        directory = self._paths.central
        environment = self.environment(directory)
        for index in range(self._count):
            for kind in _DATABASES:
                await self._create_listener(kind, index)
        servers = [
            self._database(holder, environment, kind, index) for index in range(self._count) for kind in _DATABASES
        ]
        await asyncio.gather(*(self._start_server(*server) for server in servers))
        northd = Component(
            "northd",
            self.command(
                holder,
                "ovn-northd",
                *(f"--ovn{kind}-db={self._local_remotes(kind)}" for kind in _DATABASES),
                f"--pidfile={directory}/run/ovn-northd.pid",
                f"--log-file={self._paths.log('northd')}",
                _QUIET,
            ),
            log=self._paths.log("northd"),
            environment=environment,
        )
        await self._register(northd).start()
        settings = (f"options:northd_probe_interval={5000 * SLOWDOWN:.0f}", "options:use_logical_dp_groups=true")
        await run(
            *self.command(holder, "ovn-nbctl", f"--db={self._local_remotes('nb')}", "--timeout=20"),
            *("init", "--", "set", "NB_Global", ".", *settings),
            environment=environment,
        )

    @property
    def _count(self) -> int:
        return len(self._options.central_addresses)

    def server_name(self, kind: str, index: int) -> str:
        """Return a server's component name: `nb` or `sb`, or `nb1` … `sb3` in a Raft cluster."""
        return kind if self._count == 1 else f"{kind}{index + 1}"

    def socket(self, kind: str, index: int = 0) -> Path:
        return self._paths.central / "run" / f"{file_stem(kind, index)}.sock"

    def _local_remotes(self, kind: str) -> str:
        if self._count == 1:
            return f"unix:{self.socket(kind)}"
        return self._options.remotes(_DATABASES[kind][2])

    def _listener_file(self, kind: str, index: int) -> str:
        return f"{self._paths.central}/run/{file_stem(kind, index)}.listener"

    async def _create_listener(self, kind: str, index: int) -> None:
        """Store a server's TCP listener. One on the command line would disconnect a client that is busy for 10 s."""
        host = self._options.central_addresses[index] if self._count > 1 else "0.0.0.0"
        _, _, port = _DATABASES[kind]
        connection = {"target": f"ptcp:{port}:{host}", "inactivity_probe": _PROBE_MILLISECONDS}
        transaction = [
            "Local_Config",
            {"op": "insert", "table": "Connection", "uuid-name": "listener", "row": connection},
            {"op": "insert", "table": "Config", "row": {"connections": ["named-uuid", "listener"]}},
        ]
        file = self._listener_file(kind, index)
        await run(*self._chroot, "ovsdb-tool", "create", file, "/usr/share/openvswitch/local-config.ovsschema")
        await run(*self._chroot, "ovsdb-tool", "transact", file, json.dumps(transaction))

    def _database(
        self, holder: Holder, environment: Mapping[str, str], kind: str, index: int
    ) -> tuple[Component, Path, tuple[str, ...]]:
        """Return a database server, its socket, and the command that creates its file."""
        database, schema, port = _DATABASES[kind]
        name, stem = self.server_name(kind, index), file_stem(kind, index)
        addresses = self._options.central_addresses
        directory = self._paths.central / "run"
        file = self._paths.central / "etc" / f"{stem}.db"
        schema_file = f"/usr/share/ovn/{schema}.ovsschema"
        raft = [f"tcp:{address}:{port + _RAFT_OFFSET}" for address in addresses]
        creation: tuple[str, ...]
        if self._count == 1:
            creation = ("ovsdb-tool", "create", str(file), schema_file)
        elif index == 0:
            creation = ("ovsdb-tool", "create-cluster", str(file), schema_file, raft[0])
        else:
            creation = ("ovsdb-tool", "join-cluster", str(file), database, raft[index], raft[0])
        component = Component(
            name,
            self.command(
                holder,
                "ovsdb-server",
                f"--pidfile={directory}/{stem}.pid",
                f"--unixctl={directory}/{stem}.ctl",
                f"--log-file={self._paths.log(name)}",
                _QUIET,
                f"--remote=punix:{self.socket(kind, index)}",
                "--remote=db:Local_Config,Config,connections",
                f"--remote=db:{database},{'NB_Global' if kind == 'nb' else 'SB_Global'},connections",
                str(file),
                self._listener_file(kind, index),
            ),
            log=self._paths.log(name),
            environment=environment,
        )
        return component, self.socket(kind, index), self.command(holder, *creation)

    async def _start_server(self, component: Component, socket: Path, creation: tuple[str, ...]) -> None:
        await run(*creation)
        await self._register(component).start()
        await wait_for_socket(socket, component, _START_TIMEOUT)

    async def start_node(self, name: str, number: int, holder: Holder) -> None:
        """Start a node's ovsdb-server, ovs-vswitchd and ovn-controller, and assign its address to br-phy or eth0."""
        directory = self._paths.node(name) / "run"
        environment = self.environment(self._paths.node(name))
        database = f"unix:{directory}/db.sock"
        etc = self._paths.node(name) / "etc"
        (etc / "conf.db").write_bytes(self._blank.read_bytes())
        (etc / "system-id.conf").write_text(f"{name}\n")

        def end_flow_restore() -> None:
            """ovn-controller may leave this key set, and a new ovs-vswitchd then forwards nothing."""
            removal = ("--no-wait", "--timeout=20", "remove", "Open_vSwitch", ".", "other_config", "flow-restore-wait")
            command = self.command(holder, "ovs-vsctl", f"--db={database}", *removal)
            subprocess.run(command, capture_output=True, check=False)  # a test may have stopped the database

        def daemon(program: str, *arguments: str, label: str = "") -> Component:
            log = self._paths.log(f"{label or program}-{name}")
            command = (program, *arguments, f"--pidfile={directory}/{program}.pid", f"--log-file={log}", _QUIET)
            return self._register(
                Component(
                    f"{label or program}-{name}",
                    self.command(holder, *command),
                    log=log,
                    environment=environment,
                    before=end_flow_restore if program == "ovs-vswitchd" else None,
                    # Open vSwitch 3.1 fails an assertion in userspace connection tracking under load.
                    revived=program == "ovs-vswitchd",
                )
            )

        remotes = (f"--remote=punix:{directory}/db.sock", "--remote=db:Open_vSwitch,Open_vSwitch,manager_options")
        server = daemon("ovsdb-server", f"{etc}/conf.db", *remotes, label="ovsdb")
        await server.start()
        await wait_for_socket(directory / "db.sock", server, _START_TIMEOUT)
        settings = self._start_settings(name, number)
        await self.vsctl(name, holder, "--no-wait", "init", "--", "set", "Open_vSwitch", ".", *settings)
        if self._options.datapath == "kernel":
            await self.address_node(name, number, holder)
            await self._register(self._product_switch(name, holder)).start()
        else:
            await daemon("ovs-vswitchd", database, "--disable-system", label="vswitchd").start()
            await self.address_node(name, number, holder)
        await daemon("ovn-controller", database).start()

    async def vsctl(self, name: str, holder: Holder, *arguments: str) -> None:
        """Run ovs-vsctl on a node."""
        directory = self._paths.node(name)
        command = self.command(holder, "ovs-vsctl", f"--db=unix:{directory}/run/db.sock", "--timeout=20", *arguments)
        await run(*command, environment=self.environment(directory))

    async def address_node(self, name: str, number: int, holder: Holder) -> None:
        """Assign a node's addresses. The userspace datapath has them on br-phy, which needs ovs-vswitchd."""
        if self._options.datapath == "kernel":
            await run("ip", "-netns", name, "-batch", "-", stdin=node_addressing(self._options, number))
            return
        await self.vsctl(name, holder, *_switches("br-phy", "eth0"))
        lines = [f"link set {link} up" for link in ("eth0", "eth1", "br-phy")]
        lines += [f"addr add {interface} dev br-phy nodad" for interface in self._options.node_interfaces(number)]
        lines += [f"route add default via {address} dev br-phy" for address in self._options.router_addresses]
        await run("ip", "-netns", name, "-batch", "-", stdin="\n".join(lines) + "\n")

    def _product_switch(self, name: str, holder: Holder) -> Component:
        """ovs-vswitchd as the DaemonSet ovs-ovn runs it."""
        directory, label = self._paths.node(name), f"vswitchd-{name}"
        settings = {"OVS_DBDIR": str(directory / "etc"), "NODE_NAME": name, "TUNNEL_TYPE": self._options.tunnel}
        settings["OVN_REMOTE_PROBE_INTERVAL"] = f"{10000 * SLOWDOWN:.0f}"
        command = holder.enter(sys.executable, "-m", "ovnbridge.ovn", "switch")
        return Component(label, command, log=self._paths.log(label), environment=self.environment(directory) | settings)

    def _start_settings(self, name: str, number: int) -> list[str]:
        """Return the external_ids that Kube-OVN's start-ovs.sh sets, and the datapath type. The agent sets the rest."""
        identifiers = {
            "system-id": name,
            "hostname": name,
            "ovn-remote": self._options.remotes(SOUTHBOUND_PORT),
            "ovn-remote-probe-interval": f"{10000 * SLOWDOWN:.0f}",
            "ovn-openflow-probe-interval": "180",
            "ovn-match-northd-version": "true",
            "ovn-enable-lflow-cache": "false",
            "ovn-monitor-all": "true",
            "ovn-encap-type": self._options.tunnel,
        }
        if self._options.datapath == "userspace":
            identifiers["ovn-bridge-datapath-type"] = "netdev"
        if not self._options.cni:
            identifiers["ovn-encap-ip"] = self._options.node_addresses(number)[0]
        return [f'external_ids:{key}="{value}"' for key, value in identifiers.items()]


def file_stem(kind: str, index: int = 0) -> str:
    """Return the standard file stem, such as `ovnnb_db`. Raft members after the first get a number."""
    return f"ovn{kind}_db{index + 1 if index else ''}"


def _switches(bridge: str, port: str) -> tuple[str, ...]:
    settings = ("set", "bridge", bridge, "datapath_type=netdev", "fail_mode=standalone")
    return ("add-br", bridge, "--", *settings, "--", "add-port", bridge, port)

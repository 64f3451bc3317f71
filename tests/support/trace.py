"""Traces packets through a real NB and SB database and northd, with `ovn-trace`.

    with northd() as ovn:
        cluster = Cluster(database=ovn.database)
        cluster.apply(…).run()
        assert ovn.trace("a.app", "10.16.0.9").reaches("b.app")

By default a packet is the first of its connection. Any warning from northd or ovn-trace fails the test.

`Mirror` is the in-memory NB of `memory.py`, and also sends every transaction to the real server. The traced rows are
therefore written by the real differ and transactions, and accepted by the real schema.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from ovnbridge.compile.options import Options
from ovnbridge.compile.ovn_defects import is_placeholder
from ovnbridge.ovsdb.schema import DatabaseSchema
from tests.support.cluster import Cluster, Json, ip, mac_of, namespace, node, pod
from tests.support.memory import _SCHEMA, Content, MemoryDatabase, publish_release
from tests.support.needs import require
from tests.support.ovsdb import NB_SCHEMA, SB_SCHEMA, dump, spawn
from tests.support.waiting import wait_until

needs_ovn = pytest.mark.ovn

NODES = (node("n-1", "192.168.0.11", "fd01::11"), node("n-2", "192.168.0.12", "fd01::12"))
JOINS = (ip("n-1", "join", "100.64.0.2"), ip("n-2", "join", "100.64.0.3"))
OUTSIDE = "198.51.100.1"

# The distribution's OVN lacks Kube-OVN's patches.
UNPATCHED = Options(vpc_source_routes=False)

_RESOLUTIONS = re.compile(r"^( *)(?:arp|nd_ns)[^\n]*\{\n.*?^\1\};\n", re.MULTILINE | re.DOTALL)
"""Matches the blocks in which a router sends ARP or a neighbour solicitation instead of the packet."""
_RAISE_NB_CFG = {"op": "mutate", "table": "NB_Global", "where": [], "mutations": [["nb_cfg", "+=", 1]]}


class Verdict(msgspec.Struct, frozen=True):
    """A packet's output ports, its header changes, and ovn-trace's output."""

    ports: tuple[str, ...]
    changes: str
    text: str

    def reaches(self, port: str) -> bool:
        """Whether it came out of this switch port, and of no other."""
        return self.ports == (port,)

    @property
    def dropped(self) -> bool:
        return not self.ports


class Mirror(MemoryDatabase):
    """An NB database in memory, and the same in a server.

    Each has its own `nb_cfg`, because `ovn-nbctl` raises that of the server too. When the controller raises the one in
    memory, this raises the server's and calls `confirm`, which answers for ovn-northd.
    """

    def __init__(self, path: Path, confirm: Callable[[], None]) -> None:
        self._confirm = confirm
        real = json.loads(NB_SCHEMA.read_text())
        tables = {
            table: {**real["tables"][table], "columns": {c: s for c, s in known["columns"].items() if c in columns}}
            for table, (columns, _) in _SCHEMA.items()
            if (known := real["tables"].get(table)) is not None
        }
        if "health_checks" in real["tables"]["Logical_Switch_Port"]["columns"]:  # The controller detects 26.03 by it.
            tables["Logical_Switch_Port"]["columns"]["health_checks"] = {"type": {"key": "uuid", "min": 0, "max": 1}}
        super().__init__(DatabaseSchema.from_json({**real, "tables": tables}))
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(str(path))
        self._socket.settimeout(20)
        self._decoder = json.JSONDecoder()

    def transact(self, operations: Iterable[dict[str, Any]]) -> list[dict[str, int]]:
        operations = list(operations)
        results = super().transact(operations)
        sent = [_RAISE_NB_CFG if "nb_cfg" in operation.get("row", ()) else operation for operation in operations]
        request = {"method": "transact", "params": ["OVN_Northbound", *sent], "id": 1}
        self._socket.sendall(json.dumps(request).encode())
        answer = self._answer()
        errors = [r for r in answer["result"] or () if r and "error" in r]
        assert not answer["error"], (answer["error"], sent)
        assert not errors, (errors, sent)
        if _RAISE_NB_CFG in sent:
            self._confirm()
        return results

    def _answer(self) -> dict[str, Any]:
        text = ""
        while True:
            text += self._socket.recv(1 << 20).decode()
            with contextlib.suppress(json.JSONDecodeError):
                message: dict[str, Any] = self._decoder.raw_decode(text)[0]
                return message

    def close(self) -> None:
        self._socket.close()


class Ovn:
    """The databases and northd."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []
        self._complaints: list[str] = []
        self._synced = -1
        self._is_lagging = False
        self.known: list[str] = ["Unknown chassis", "|timeval|"]
        """Substrings of expected warnings: no ovn-controller runs here, and a busy host delays the poll loop."""
        for name, schema in (("nb", NB_SCHEMA), ("sb", SB_SCHEMA)):
            subprocess.run(["ovsdb-tool", "create", str(directory / f"{name}.db"), str(schema)], check=True)
            self._start("ovsdb-server", name, f"--remote=punix:{self._path(name)}", str(directory / f"{name}.db"))
            wait_until(lambda name=name: self._answers(self._path(name)), f"{name} answering")
        remotes = [f"--ovn{name}-db=unix:{self._path(name)}" for name in ("nb", "sb")]
        self._start("ovn-northd", "northd", *remotes)
        self._nbctl("init")
        self.database = Mirror(self._path("nb"), self._confirm_nb_cfg)
        (nb_global,) = dump(f"unix:{self._path('nb')}", "OVN_Northbound", "NB_Global")
        publish_release(self.database, northd_release(), uuid=nb_global["_uuid"][1])

    def _start(self, program: str, name: str, *arguments: str) -> None:
        control = self._directory / f"{name}.ctl"
        quiet = ("-vconsole:off", f"--log-file={self._directory / f'{name}.log'}")
        self._processes.append(spawn(program, "--no-chdir", *quiet, f"--unixctl={control}", *arguments))

    @property
    def southbound_remote(self) -> str:
        return f"unix:{self._path('sb')}"

    def _path(self, name: str) -> Path:
        return self._directory / f"{name}.sock"

    @staticmethod
    def _answers(path: Path) -> bool:
        with socket.socket(socket.AF_UNIX) as probe, contextlib.suppress(OSError):
            probe.connect(str(path))
            return True
        return False

    def _nbctl(self, *command: str) -> None:
        subprocess.run(
            ["ovn-nbctl", f"--db=unix:{self._path('nb')}", "--no-leader-only", "--timeout=20", *command], check=True
        )

    def add_ports(self, switch: str, names: Iterable[str]) -> None:
        """Add ports to a switch of the server, of which the controller does not learn."""
        self._nbctl("--wait=sb", *(word for name in names for word in ("--", "lsp-add", switch, name)))

    def recomputes(self) -> int:
        """Return how often ovn-northd has recomputed all logical flows, once it has processed every change."""
        self._nbctl("--wait=sb", "sync")
        command = [
            "ovs-appctl",
            "-t",
            str(self._directory / "northd.ctl"),
            "inc-engine/show-stats",
            "lflow",
            "recompute",
        ]
        return int(subprocess.run(command, capture_output=True, check=True).stdout)

    @contextlib.contextmanager
    def lagging(self) -> Iterator[None]:
        """Stop ovn-northd while the block lasts, so that it processes all of the block's changes in one iteration."""
        self.sync()
        northd = self._processes[-1]
        northd.send_signal(signal.SIGSTOP)
        self._is_lagging = True
        try:
            yield
        finally:
            self._is_lagging = False
            northd.send_signal(signal.SIGCONT)
        self._confirm_nb_cfg()

    def _confirm_nb_cfg(self) -> None:
        """Set `sb_cfg` in memory once ovn-northd has caught up. The controller deletes a port group only after that."""

        def confirm(content: Content) -> None:
            (row,) = content["NB_Global"].values()
            row["sb_cfg"] = row["nb_cfg"]

        if not self._is_lagging:
            self.sync()
            self.database.edit(confirm)

    def recompute(self) -> None:
        """Make ovn-northd compute SB from nothing but NB."""
        self.sync()
        subprocess.run(["ovs-appctl", "-t", str(self._directory / "northd.ctl"), "inc-engine/recompute"], check=True)
        self._nbctl("--wait=sb", "sync")

    def stop(self) -> None:
        self.database.close()
        for process in self._processes:
            process.kill()
            process.wait()

    # -- tracing

    def trace(self, port: str, to: str, *, by: str = "", match: str = "", reply: bool = False) -> Verdict:
        """Trace a ping from a switch port to an address, using the port's first address of that family.

        `by` overrides the destination MAC. `match` is an OVN microflow without addresses that replaces the echo
        request. `reply` makes the packet a reply in a connection that the other side opened.
        """
        version = ipaddress.ip_address(to).version
        mac, addresses = self._addresses(port)
        address = next(a for a in addresses if ipaddress.ip_address(a).version == version)
        flow = match or f"icmp{version}.type == {8 if version == 4 else 128} && icmp{version}.code == 0"
        switch = self._row("Logical_Switch_Port", port)["external_ids"]["ls"]
        packet = (
            f"eth.src == {mac} && eth.dst == {by or self._next_mac(switch, to)} && "
            f"ip{version}.src == {address} && ip{version}.dst == {to} && ip.ttl == 64 && {flow}"
        )
        return self.inject(port, packet, reply=reply)

    def inject(self, port: str, packet: str, *, reply: bool = False) -> Verdict:
        """Trace a packet, given as an OVN microflow, from a switch port."""
        self.sync()
        switch = self._row("Logical_Switch_Port", port)["external_ids"]["ls"]
        tracking = ("--ct=est,rpl",) * 8 if reply else ("--ct=new",) * 8
        command = [
            "ovn-trace",
            f"--db=unix:{self._path('sb')}",
            "--no-leader-only",
            "--detailed",
            "--minimal",
            *tracking,
        ]
        microflow = f'inport == "{port}" && {packet}'
        done = subprocess.run([*command, switch, microflow], capture_output=True, text=True, check=True, timeout=30)
        self._complaints += re.findall(r"^.*\|(?:WARN|ERR|EMER)\|.*$", done.stderr, re.MULTILINE)
        text, _, minimal = done.stdout.partition("# Minimal trace.")
        own = _RESOLUTIONS.sub("", minimal)
        return Verdict(tuple(re.findall(r'^\s*output\("([^"]+)"\)', own, re.MULTILINE)), minimal, text)

    def asks(self, port: str, address: str) -> Verdict:
        """Trace an ARP request for an IPv4 address from a switch port.

        IPv6 has no equivalent, because ovn-trace 23.03 aborts when a router answers a neighbour solicitation.
        """
        mac, addresses = self._addresses(port)
        own = next(a for a in addresses if ":" not in a)
        asked = f"arp.op == 1 && arp.sha == {mac} && arp.spa == {own} && arp.tpa == {address}"
        return self.inject(port, f"eth.src == {mac} && eth.dst == ff:ff:ff:ff:ff:ff && {asked}")

    def learn(self, router: str, port: str, address: str, mac: str) -> None:
        """Add a MAC binding for a router's neighbour, as ovn-controller does after an ARP reply."""
        paths = self.southbound("Datapath_Binding")
        path = next(row["_uuid"][1] for row in paths if ["name", router] in row["external_ids"][1])
        columns = (f"logical_port={port}", f'ip="{address}"', f'mac="{mac}"', f"datapath={path}")
        fresh = f"timestamp={time.time_ns() // 1_000_000}"  # northd removes what is too old
        remote = f"--db=unix:{self._path('sb')}"
        subprocess.run(
            ["ovn-sbctl", remote, "--no-leader-only", "create", "MAC_Binding", *columns, fresh],
            check=True,
            capture_output=True,
        )

    def bfd(self, address: str, status: str) -> None:
        """Set the status of the BFD sessions with an address, as ovn-controller does."""
        self.sync()
        remote = f"--db=unix:{self._path('sb')}"
        found = subprocess.run(
            ["ovn-sbctl", remote, "--no-leader-only", "--bare", "--columns=_uuid", "find", "BFD", f"dst_ip={address}"],
            check=True,
            capture_output=True,
            text=True,
        )
        for uuid in found.stdout.split():
            subprocess.run(
                ["ovn-sbctl", remote, "--no-leader-only", "set", "BFD", uuid, f"status={status}"], check=True
            )
        self._synced = -1

    def sync(self) -> None:
        """Wait until northd has propagated NB to SB."""
        if self._synced != self.database.operations:
            self._synced = self.database.operations
            self._nbctl("--wait=sb", "sync")

    def southbound(self, table: str) -> list[dict[str, Any]]:
        """All rows of an SB table, in OVSDB's notation."""
        self.sync()
        return dump(f"unix:{self._path('sb')}", "OVN_Southbound", table)

    def flows(self, switch_or_router: str) -> list[dict[str, Any]]:
        """Logical flows of a switch or router."""
        paths = self.southbound("Datapath_Binding")
        path = next(row["_uuid"] for row in paths if ["name", switch_or_router] in row["external_ids"][1])
        groups = [g["_uuid"] for g in self.southbound("Logical_DP_Group") if path in _elements(g["datapaths"])]
        wanted = [path, *groups]
        return [
            row
            for row in self.southbound("Logical_Flow")
            if row["logical_datapath"] in wanted or row["logical_dp_group"] in wanted
        ]

    def complaints(self) -> list[str]:
        """Return the warnings and errors of northd, and of ovn-trace, which parses every logical flow."""
        self.sync()
        return self._complaints + re.findall(
            r"^.*\|(?:WARN|ERR|EMER)\|.*$", (self._directory / "northd.log").read_text(), re.MULTILINE
        )

    def mac(self, port: str) -> str:
        """MAC address of a switch port."""
        return self._addresses(port)[0]

    def router_mac(self, port: str) -> str:
        """MAC address of a router port."""
        found: str = self._row("Logical_Router_Port", port)["mac"]
        return found

    def _row(self, table: str, name: str) -> dict[str, Any]:
        return next(row for row in self.database.content[table].values() if row["name"] == name)

    def _addresses(self, port: str) -> tuple[str, list[str]]:
        entries = self._row("Logical_Switch_Port", port)["addresses"] - {"unknown"}
        mac, _, addresses = next(iter(entries)).partition(" ")
        return mac, addresses.split(" ")

    def _next_mac(self, switch: str, to: str) -> str:
        """Return the MAC of the switch's port with this address, or else the router's."""
        router = None
        for row in self.database.content["Logical_Switch_Port"].values():
            if row["external_ids"].get("ls") != switch:
                continue
            if row["type"] == "router" and not is_placeholder(row["name"]):
                router = self._row("Logical_Router_Port", row["options"]["router-port"])["mac"]
            for entry in row["addresses"]:
                mac, _, addresses = entry.partition(" ")
                if to in addresses.split(" "):
                    return mac
        return router or "0a:00:00:00:00:01"


def _elements(value: list[Any]) -> list[Any]:
    return list(value[1]) if value[0] == "set" else [value]


def northd_release() -> str:
    """Return the release of the host's ovn-northd, such as 26.03.1."""
    return subprocess.run(["ovn-northd", "--version"], capture_output=True, text=True, check=True).stdout.split()[1]


def northd_version() -> tuple[int, ...]:
    return tuple(map(int, northd_release().split(".")[:2]))


@contextlib.contextmanager
def northd() -> Iterator[Ovn]:
    """OVN's central part in a temporary directory."""
    require("ovn")
    directory = Path(tempfile.mkdtemp(prefix="ovn-", dir="/tmp"))
    ovn = Ovn(directory)
    try:
        yield ovn
        # Newer versions of ovn-northd also name the router.
        lines = [re.sub(r" on router \S+;", ";", line) for line in ovn.complaints()]
        if found := [line for line in lines if not any(text in line for text in ovn.known)]:
            raise AssertionError("OVN complains:\n" + "\n".join(found))
    finally:
        ovn.stop()
        shutil.rmtree(directory, ignore_errors=True)


def cluster_of(ovn: Ovn, *objects: Json, options: Options = UNPATCHED, joins: tuple[Json, ...] = JOINS) -> Cluster:
    """A settled cluster whose rows OVN has, with two nodes; `joins` are their addresses in the join subnet."""
    cluster = Cluster(database=ovn.database, options=options)
    cluster.apply(namespace("app"), *NODES, *joins, *objects).run()
    return cluster


def at(name: str, place: str, address: str, on: str = "n-1", **notes: str) -> Json:
    """A pod `app/<name>` with this address (`v4`, `v6` or both) in a subnet."""
    mac = mac_of(f"{place}/{name}")
    return pod(f"app/{name}", on, logical_switch=place, ip_address=address, mac_address=mac, **notes)

"""Exports metrics of OVN's databases, northd, logical switches and chassis, under Kube-OVN's names.

The Raft member on this host is queried through its control socket. Every member is also watched through a database
connection, so each has its own sample even when it has left the cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import shutil
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.model.numbers import whole
from ovnbridge.monitor.ovs import publish_files
from ovnbridge.monitor.query import Row, select
from ovnbridge.observe.metrics import Metrics
from ovnbridge.ovn.control import ControlError, ask
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError
from ovnbridge.ovsdb.transport import TlsFiles
from ovnbridge.pki.openssl import CertificateError, validity

DATABASES: Final = {"OVN_Northbound": "ovsdb-server-northbound", "OVN_Southbound": "ovsdb-server-southbound"}
"""Kube-OVN's `component` label for each database."""
_CONNECTIONS: Final = {
    "outbound_connections_total": re.compile(r"(?<!\()->"),
    "inbound_connections_total": re.compile(r"(?<!\()<-"),
    "outbound_connections_error_total": re.compile(r"\(->"),
    "inbound_connections_error_total": re.compile(r"\(<-"),
}
_LITERAL: Final = frozenset({"router", "unknown", "dynamic"})


class ClusterStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The parsed output of a Raft member's `cluster/status`."""

    fields: Mapping[str, str]
    servers: str
    """The text after "Servers:"."""

    @property
    def ids(self) -> tuple[str, str]:
        """Short ids of the server and its cluster."""
        server_id = self.fields.get("Server ID", "").partition(" ")[0]
        cluster_id = self.fields.get("Cluster ID", "").partition(" ")[0]
        return server_id, cluster_id

    def figures(self) -> dict[str, float]:
        """Return the metric values, by name without the prefix."""
        fields = self.fields
        (server, _) = self.ids
        log = re.findall(r"\d+", fields.get("Log", "")) + ["0", "0"]
        connections = fields.get("Connections", "")
        return {
            "cluster_term": _number(fields.get("Term")),
            "cluster_leader_self": float(fields.get("Leader") == "self"),
            "cluster_vote_self": float(fields.get("Vote") in ("self", server)),
            "cluster_election_timer": _number(fields.get("Election timer")),
            "cluster_log_not_committed": _number(fields.get("Entries not yet committed")),
            "cluster_log_not_applied": _number(fields.get("Entries not yet applied")),
            "cluster_log_index_start": float(log[0]),
            "cluster_log_index_next": float(log[1]),
            **{f"cluster_{name}": float(len(form.findall(connections))) for name, form in _CONNECTIONS.items()},
        }


def _number(text: str | None) -> float:
    return float(whole(text or "") or 0)


def read_cluster_status(text: str) -> ClusterStatus:
    """Parse the output of `cluster/status DATABASE`."""
    head, _, servers = text.partition("\nServers:")
    pairs = (line.partition(": ") for line in head.splitlines())
    return ClusterStatus(
        fields={name: value.strip() for name, separator, value in pairs if separator}, servers=servers.strip()
    )


class Member:
    """A connection to one database server that watches only its Raft role."""

    def __init__(self, name: str, remote: str, tls: TlsFiles | None) -> None:
        self.remote = remote
        self.database = Database(name=name, remotes=[remote], columns={}, leader_only=False, tls=tls)

    def sample(self) -> tuple[Sequence[str], float]:
        """Return the member's labels and its value, which is 1 while it serves the database."""
        server = self.database.server
        if server is None or not self.database.connected:
            return (self.database.name, self.remote, "none"), 0.0
        role = "leader" if server.leader else "follower"
        return (self.database.name, self.remote, role), 1.0


class OvnMonitor:
    """Collects the metrics of OVN's central components.

    `controls` are control sockets, by database name or `northd`.
    """

    def __init__(
        self,
        *,
        node: str,
        remotes: Mapping[str, Sequence[str]],
        tls: TlsFiles | None,
        controls: Mapping[str, Path],
        logs: Mapping[str, Path],
        data: Mapping[str, Path],
        interval: float,
    ) -> None:
        self._node = node
        self._controls = controls
        self._tls = tls
        self._logs = logs
        self._data = data
        self._interval = interval
        self._members = [Member(name, remote, tls) for name, addresses in remotes.items() for remote in addresses]
        self._readers = {
            name: Database(name=name, remotes=addresses, columns={}, leader_only=False, tls=tls)
            for name, addresses in remotes.items()
        }
        self._failures = 0
        self._last_update = -interval

    async def run(self) -> None:
        """Maintain the database connections until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for database in (*self._readers.values(), *(member.database for member in self._members)):
                tasks.create_task(database.run(), name=f"{database.name} {database.remote}")

    async def publish(self, metrics: Metrics) -> None:
        """Update the metrics. OVN is queried at most once every `interval` seconds, regardless of the scrape rate."""
        now = asyncio.get_running_loop().time()
        if now - self._last_update < self._interval:
            return
        self._last_update = now
        labels = ("db_name", "member", "role")
        members = [member.sample() for member in self._members]
        await metrics.family("ovnbridge_ovn_member_up", "Whether a member serves its database", labels, members)
        await _publish_disks(metrics, self._node, self._data)
        await _publish_certificates(metrics, self._node, self._tls)
        await self._publish_daemons(metrics)
        await publish_files(metrics, self._node, self._logs, self._data)
        try:
            await self._publish_switches(metrics)
        except OvsdbError:
            self._failures += 1
        failed = [((self._node,), float(self._failures))]
        await metrics.family("kube_ovn_failed_req_count", "Failed requests", ("hostname",), failed)

    # -- daemons

    async def _ask(self, daemon: str, command: str, *arguments: str) -> str:
        path = self._controls.get(daemon)
        if path is None:
            return ""
        try:
            return await ask(path, command, *arguments)
        except ControlError:
            self._failures += 1
            return ""

    async def _publish_daemons(self, metrics: Metrics) -> None:
        """Publish the roles of the local database servers and northd: 1 leader or active, 2 otherwise, 0 down."""
        status: list[tuple[Sequence[str], float]] = []
        content: list[tuple[Sequence[str], float]] = []
        healthy: list[tuple[Sequence[str], float]] = []
        clusters: dict[str, ClusterStatus] = {}
        for name, component in DATABASES.items():
            if name not in self._controls:
                continue
            reader = self._readers[name].server
            text = await self._ask(name, "cluster/status", name) if reader is None or reader.clustered else ""
            answers = bool(text or await self._ask(name, "version"))
            role = "leader"
            if text:
                clusters[name] = read_cluster_status(text)
                role = clusters[name].fields.get("Role", "")
                content.append(((self._node, component, clusters[name].servers), 1.0))
            state = 0.0
            if answers:
                state = 1.0 if role == "leader" else 2.0
            status.append(((self._node, component), state))
            storage = await self._ask(name, "ovsdb-server/get-db-storage-status", name)
            healthy.append(((self._node, name), float("status: ok" in storage)))
        if "northd" in self._controls:
            role = (await self._ask("northd", "status")).removeprefix("Status:").strip()
            status.append(((self._node, "ovn-northd"), {"active": 1.0, "standby": 2.0}.get(role, 0.0)))
        await metrics.family("kube_ovn_ovn_status", "1 leader, 2 follower, 0 down", ("hostname", "component"), status)
        labels = ("hostname", "component", "status")
        await metrics.family("kube_ovn_ovn_status_content", "Raft servers known to a member", labels, content)
        await metrics.family("kube_ovn_db_status", "Whether storage works", ("hostname", "db_name"), healthy)
        await self._publish_clusters(metrics, clusters)

    async def _publish_clusters(self, metrics: Metrics, clusters: Mapping[str, ClusterStatus]) -> None:
        enabled = [((self._node, name), float(name in clusters)) for name in DATABASES if name in self._controls]
        await metrics.family(
            "kube_ovn_cluster_enabled", "Whether the database is clustered", ("hostname", "db_name"), enabled
        )
        who = ("hostname", "db_name", "server_id", "cluster_id")
        for name, label, field in (("role", "server_role", "Role"), ("status", "server_status", "Status")):
            samples = [
                ((self._node, db, *cluster.ids, cluster.fields.get(field, "")), 1.0) for db, cluster in clusters.items()
            ]
            await metrics.family(f"kube_ovn_cluster_{name}", f"{field} of the member", (*who, label), samples)
        values = {db: status.figures() for db, status in clusters.items()}
        for name in ClusterStatus(fields={}, servers="").figures():
            of_all = [((self._node, db, *clusters[db].ids), figures[name]) for db, figures in values.items()]
            await metrics.family(f"kube_ovn_{name}", "Value from cluster/status", who, of_all)

    # -- database contents

    async def _publish_switches(self, metrics: Metrics) -> None:
        """Publish chassis, switches and ports. Rows are queried for each update and not kept in memory."""
        north = self._readers["OVN_Northbound"]
        south = self._readers["OVN_Southbound"]
        chassis = await select(south, "Chassis", ("_uuid", "name", "hostname", "encaps"))
        tunnels = {row["_uuid"]: row["ip"] for row in await select(south, "Encap", ("_uuid", "ip"))}
        samples = []
        for row in chassis:
            tunnel_ips = ",".join(sorted(tunnels.get(encap, "") for encap in row["encaps"]))
            samples.append(((row["hostname"], row["_uuid"], row["name"], tunnel_ips), 1.0))
        await metrics.family("kube_ovn_chassis_info", "A node's chassis", ("hostname", "uuid", "name", "ip"), samples)
        switches = await select(north, "Logical_Switch", ("_uuid", "name", "external_ids", "ports"))
        host = self._node
        infos = [((host, switch["_uuid"], switch["name"]), 1.0) for switch in switches]
        await metrics.family("kube_ovn_logical_switch_info", "A logical switch", ("hostname", "uuid", "name"), infos)
        ids = []
        for switch in switches:
            for key, value in switch["external_ids"].items():
                ids.append(((host, switch["_uuid"], key, value, switch["name"]), 1.0))
        labels = ("hostname", "uuid", "key", "value", "logical_switch_name")
        await metrics.family("kube_ovn_logical_switch_external_id", "external_ids of a switch", labels, ids)
        of_switch = ("hostname", "uuid", "logical_switch_name")
        counts = [((host, switch["_uuid"], switch["name"]), float(len(switch["ports"]))) for switch in switches]
        await metrics.family("kube_ovn_logical_switch_ports_num", "Ports of a switch", of_switch, counts)
        paths = await select(south, "Datapath_Binding", ("_uuid", "tunnel_key", "external_ids"))
        keys = {path["external_ids"].get("name", ""): path["tunnel_key"] for path in paths}
        tunnel = [((host, switch["_uuid"], switch["name"]), float(keys.get(switch["name"], 0))) for switch in switches]
        await metrics.family("kube_ovn_logical_switch_tunnel_key", "Tunnel key of a switch", of_switch, tunnel)
        await self._publish_ports(metrics, switches, {row["_uuid"]: row["name"] for row in chassis})

    async def _publish_ports(self, metrics: Metrics, switches: Iterable[Row], chassis: Mapping[str, str]) -> None:
        """Publish Kube-OVN's three metric families for switch ports, from one query of each database."""
        host = self._node
        north = self._readers["OVN_Northbound"]
        south = self._readers["OVN_Southbound"]
        switch_of = {port: switch["name"] for switch in switches for port in switch["ports"]}
        columns = ("_uuid", "logical_port", "chassis", "datapath", "tunnel_key")
        bound = {row["logical_port"]: row for row in await select(south, "Port_Binding", columns)}
        ports = await select(north, "Logical_Switch_Port", ("_uuid", "name", "addresses"))
        of_switch = [((host, port["_uuid"], port["name"], switch_of.get(port["_uuid"], "")), 1.0) for port in ports]
        labels: tuple[str, ...] = ("hostname", "uuid", "port", "logical_switch_name")
        await metrics.family("kube_ovn_logical_switch_port_binding", "A port of a switch", labels, of_switch)
        labels = ("hostname", "uuid", "name", "chassis", "logical_switch_name", "datapath", "port_binding",
                  "mac_address", "ip_address")  # fmt: skip
        info = ((self._port_labels(port, switch_of, bound, chassis), 1.0) for port in ports)
        await metrics.family("kube_ovn_logical_switch_port_info", "Chassis and addresses of a port", labels, info)
        keys = (
            (
                (host, port["_uuid"], switch_of.get(port["_uuid"], ""), port["name"]),
                float(bound[port["name"]]["tunnel_key"]),
            )
            for port in ports
            if port["name"] in bound
        )
        labels = ("hostname", "uuid", "logical_switch_name", "port_name")
        await metrics.family("kube_ovn_logical_switch_port_tunnel_key", "Tunnel key of a port", labels, keys)

    def _port_labels(
        self, port: Row, switch_of: Mapping[str, str], bound: Mapping[str, Row], chassis: Mapping[str, str]
    ) -> tuple[str, ...]:
        binding: Mapping[str, Any] = bound.get(port["name"], {})
        mac, ip = port_addresses(port["addresses"])
        return (
            self._node,
            port["_uuid"],
            port["name"],
            chassis.get(binding.get("chassis") or "", ""),
            switch_of.get(port["_uuid"], ""),
            binding.get("datapath", ""),
            binding.get("_uuid", ""),
            mac,
            ip,
        )


def port_addresses(addresses: Iterable[str]) -> tuple[str, str]:
    """Return a port's MAC and IP addresses. A keyword such as `router` or `unknown` is returned as both."""
    for text in sorted(addresses):
        if text in _LITERAL:
            return text, text
        mac, _, ips = text.partition(" ")
        return mac, ips
    return "", ""


async def _publish_disks(metrics: Metrics, node: str, files: Mapping[str, Path]) -> None:
    """Export the free space beside each database file of this host."""
    samples = []
    for database, file in files.items():
        with contextlib.suppress(OSError):  # the database is on another host
            samples.append(((node, database), float(shutil.disk_usage(file).free)))
    doc = "Free space in the file system of a database"
    await metrics.family("ovnbridge_ovn_disk_free_bytes", doc, ("hostname", "db_name"), samples)


async def _publish_certificates(metrics: Metrics, node: str, tls: TlsFiles | None) -> None:
    """Export when the databases' certificate and its CA expire. The monitor mounts the same Secret as they do."""
    files = {"certificate": Path(tls.certificate), "ca": Path(tls.ca_certificate)} if tls else {}
    samples = []
    for name, file in files.items():
        if not file.exists():
            continue
        try:
            _, expiry = await asyncio.to_thread(validity, file)
        except CertificateError:
            expiry = 0  # an unreadable certificate is as useless as an expired one
        samples.append(((node, name), float(expiry)))
    doc = "When the databases' certificate or its CA expires, in seconds since the epoch"
    await metrics.family("ovnbridge_ovn_certificate_expiry_seconds", doc, ("hostname", "file"), samples)

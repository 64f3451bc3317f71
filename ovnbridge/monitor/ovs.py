"""Exports metrics of one node's Open vSwitch, under Kube-OVN's names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from ovnbridge.model.numbers import is_whole
from ovnbridge.monitor.query import Row, select
from ovnbridge.observe.metrics import Metrics
from ovnbridge.ovn.control import ControlError, ask, control_socket
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError

COLUMNS: Final = {"Open_vSwitch": ("external_ids", "ovs_version", "db_version", "system_type", "system_version")}
"""The monitored columns of the local database. All others are queried at each scrape."""
_INTERFACE: Final = (
    "_uuid", "name", "external_ids", "admin_state", "link_state", "mac_in_use", "mtu", "ofport", "ifindex", "statistics"
)  # fmt: skip
_STATISTICS: Final = {
    **{name: name for name in ("tx_packets", "tx_bytes", "rx_packets", "rx_bytes", "rx_crc_err", "rx_dropped",
                               "rx_errors", "rx_frame_err", "rx_over_err", "tx_dropped", "tx_errors", "collisions",
                               "rx_multicast_packets")},
    "rx_missed_err": "rx_missed_errors",
}  # fmt: skip
_INTERFACE_METRICS: Final = {
    "admin_state": "admin_state",
    "link_state": "link_state",
    "mtu": "mtu",
    "of_port": "ofport",
    "if_index": "ifindex",
}
_STATES: Final = {"down": 0.0, "up": 1.0}
_PORT: Final = re.compile(r"\s*port (\d+): (\S+)(?: \((\w+))?")
_DATAPATH_METRICS: Final = {
    "dp_flows_total": ("flows", ""),
    "dp_flows_lookup_hit": ("lookups", "hit"),
    "dp_flows_lookup_missed": ("lookups", "missed"),
    "dp_flows_lookup_lost": ("lookups", "lost"),
    "dp_masks_hit": ("masks", "hit"),
    "dp_masks_total": ("masks", "total"),
    "dp_masks_hit_ratio": ("masks", "hit/pkt"),
}

Sample = tuple[Sequence[str], float]


class Datapath(NamedTuple):
    """The parsed output of `dpctl/show` for one datapath."""

    name: str
    figures: Mapping[str, float]
    ports: tuple[tuple[str, str, str], ...]
    """The name, type and number of each port."""


def read_datapath(text: str) -> Datapath:
    """Parse the output of `dpctl/show DATAPATH`."""
    lines = text.splitlines()
    by_subject: dict[str, dict[str, float]] = {}
    ports = []
    for line in lines[1:]:
        if port := _PORT.match(line):
            ports.append((port[2], port[3] or "system", port[1]))
            continue
        subject, _, rest = line.strip().partition(":")
        values = {name: float(value) for name, value in re.findall(r"([\w/]+):([\d.]+)", rest)}
        if not values and is_whole(rest.strip()):
            values = {"": float(rest)}
        by_subject[subject] = values
    figures = {name: by_subject.get(line, {}).get(field, 0.0) for name, (line, field) in _DATAPATH_METRICS.items()}
    return Datapath(lines[0].rstrip(":") if lines else "", figures, tuple(ports))


class SwitchMonitor:
    """Collects the metrics of Open vSwitch. `directory` holds the daemons' sockets; `files` are their logs by
    component.
    """

    def __init__(
        self, *, node: str, database: Database, directory: Path, data: Path, files: Mapping[str, Path]
    ) -> None:
        self._node = node
        self._database = database
        self._directory = directory
        self._data = data
        self._files = files
        self._failures = 0

    async def publish(self, metrics: Metrics) -> None:
        """Update the metrics from the daemons and the database."""
        await self._publish_daemons(metrics)
        await self._publish_datapaths(metrics)
        await self._publish_interfaces(metrics)
        await publish_files(metrics, self._node, self._files, {"OVS_DB": self._data})
        samples = [((self._node,), float(self._failures))]
        await metrics.family("kube_ovn_failed_req_count", "Failed requests", ("hostname",), samples)

    async def _ask(self, daemon: str, command: str, *arguments: str) -> str:
        """Run a command on a daemon. Returns its output, or "" if it fails."""
        try:
            return await ask(control_socket(self._directory, daemon), command, *arguments)
        except ControlError:
            self._failures += 1
            return ""

    async def _publish_daemons(self, metrics: Metrics) -> None:
        status = []
        for daemon in ("ovsdb-server", "ovs-vswitchd"):
            version = await self._ask(daemon, "version")
            status.append(((self._node, daemon), 1.0 if version else 0.0))
        await metrics.family("kube_ovn_ovs_status", "Whether the daemon answers", ("hostname", "component"), status)
        labels = ("system_id", "rundir", "hostname", "system_type", "system_version", "ovs_version", "db_version")
        rows = self._database.rows["Open_vSwitch"].values()
        info = [(self._identity(row), 1.0) for row in rows]
        await metrics.family("kube_ovn_ovs_info", "The switch and its versions", labels, info)

    def _identity(self, row: Mapping[str, Any]) -> tuple[str, ...]:
        ids = row.get("external_ids") or {}
        versions = (row.get(name) or "" for name in ("system_type", "system_version", "ovs_version", "db_version"))
        return (ids.get("system-id", ""), ids.get("rundir", str(self._directory)), self._node, *versions)

    async def _publish_datapaths(self, metrics: Metrics) -> None:
        names = (await self._ask("ovs-vswitchd", "dpctl/dump-dps")).split()
        datapaths = [read_datapath(await self._ask("ovs-vswitchd", "dpctl/show", name)) for name in names]
        host = self._node
        await metrics.family("kube_ovn_dp_total", "Datapaths", ("hostname",), [((host,), float(len(datapaths)))])
        kinds = [((host, datapath.name, datapath.name.partition("@")[0]), 1.0) for datapath in datapaths]
        await metrics.family("kube_ovn_datapath", "A datapath", ("hostname", "datapath", "type"), kinds)
        ports = [((host, datapath.name, *port), 1.0) for datapath in datapaths for port in datapath.ports]
        labels = ("hostname", "datapath", "port", "type", "ofPort")
        await metrics.family("kube_ovn_dp_if", "A port of a datapath", labels, ports)
        totals = [((host, datapath.name), float(len(datapath.ports))) for datapath in datapaths]
        await metrics.family("kube_ovn_dp_if_total", "Ports of a datapath", ("hostname", "datapath"), totals)
        for name in _DATAPATH_METRICS:
            samples = [((host, datapath.name), datapath.figures[name]) for datapath in datapaths]
            await metrics.family(f"kube_ovn_{name}", "Value from dpctl/show", ("hostname", "datapath"), samples)

    async def _publish_interfaces(self, metrics: Metrics) -> None:
        try:
            rows = await select(self._database, "Interface", _INTERFACE)
        except OvsdbError:
            self._failures += 1
            rows = []
        names = ("hostname", "uuid", "interfaceName")
        samples = [((self._node, row["_uuid"], row["name"]), 1.0) for row in rows]
        await metrics.family("kube_ovn_interface", "An interface", names, samples)
        for name, column in _INTERFACE_METRICS.items():
            of_all = [((self._node, row["name"]), _value(row[column])) for row in rows]
            doc = f"{column} of an interface"
            await metrics.family(f"kube_ovn_interface_{name}", doc, ("hostname", "interfaceName"), of_all)
        macs = [((self._node, row["name"], row["mac_in_use"] or ""), 1.0) for row in rows]
        with_mac = ("hostname", "interfaceName", "mac_address")
        await metrics.family("kube_ovn_interface_mac_in_use", "MAC of an interface", with_mac, macs)
        with_pod = ("hostname", "interfaceName", "pod_name", "pod_namespace")
        for name, key in _STATISTICS.items():
            doc = f"{key} of an interface"
            await metrics.family(f"kube_ovn_interface_{name}", doc, with_pod, self._statistic_samples(rows, key))

    def _statistic_samples(self, rows: Iterable[Row], key: str) -> Iterator[Sample]:
        for row in rows:
            ids = row["external_ids"]
            pod = (ids.get("pod_name", ""), ids.get("pod_namespace", ""))
            yield (self._node, row["name"], *pod), float(row["statistics"].get(key, 0))


async def publish_files(metrics: Metrics, node: str, logs: Mapping[str, Path], data: Mapping[str, Path]) -> None:
    """Publish the sizes of log files by component, and of database files by name. Missing files are omitted."""
    labels = ("hostname", "component", "filename")
    log_sizes = []
    for component, path in logs.items():
        if size := _size(path):
            log_sizes.append(((node, component, str(path)), float(size)))
    await metrics.family("kube_ovn_log_file_size_bytes", "Size of a log file", labels, log_sizes)
    db_sizes = []
    for name, path in data.items():
        if size := _size(path):
            db_sizes.append(((node, name), float(size)))
    await metrics.family("kube_ovn_db_file_size_bytes", "Size of a database file", ("hostname", "db_name"), db_sizes)


def _value(value: Any) -> float:
    """Convert a column value to a sample value. A state becomes 0 for down, 1 for up, and 2 otherwise."""
    return _STATES.get(value, 2.0) if isinstance(value, str) else float(value or 0)


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0

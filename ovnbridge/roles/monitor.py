"""The monitor role: exports metrics of OVN's databases, northd, logical switches and chassis."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import socket
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from ovnbridge.monitor.ovn import OvnMonitor
from ovnbridge.observe.refresh import without_blocking
from ovnbridge.ovn.control import ControlError, control_socket
from ovnbridge.ovn.remotes import TLS_FLAGS, northbound_remotes, remote_problems, southbound_remotes, tls_files
from ovnbridge.roles.serving import SERVING_FLAGS, problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, boolean

_NORTH, _SOUTH = "OVN_Northbound", "OVN_Southbound"

FLAGS: Final = (
    Flag("enable-metrics", True, "serve /metrics", boolean),
    Flag("metrics-port", 10661, "port of /metrics, /livez and /readyz", int),
    Flag("node-name", "", "name of this node", env="NODE_NAME"),
    Flag("ovs.timeout", 2, "accepted, without effect", int),
    Flag("ovs.poll-interval", 30, "minimum seconds between two polls of OVN", int),
    Flag("ovn-nb-addr", "", "OVN NB remotes; by default from OVN_DB_IPS or the Service", env="OVN_NB_ADDR"),
    Flag("ovn-sb-addr", "", "OVN SB remotes; by default from OVN_DB_IPS or the Service", env="OVN_SB_ADDR"),
    *TLS_FLAGS,
    *SERVING_FLAGS,
    Flag("system.run.dir", "/run/ovn", "directory of northd's pid file and socket"),
    Flag("database.northbound.socket.control", "/run/ovn/ovnnb_db.ctl", "control socket of NB's server"),
    Flag("database.northbound.file.data.path", "/etc/ovn/ovnnb_db.db", "database file of NB"),
    Flag("database.northbound.file.log.path", "/var/log/ovn/ovsdb-server-nb.log", "log of NB's server"),
    Flag("database.southbound.socket.control", "/run/ovn/ovnsb_db.ctl", "control socket of SB's server"),
    Flag("database.southbound.file.data.path", "/etc/ovn/ovnsb_db.db", "database file of SB"),
    Flag("database.southbound.file.log.path", "/var/log/ovn/ovsdb-server-sb.log", "log of SB's server"),
    Flag("service.ovn.northd.file.log.path", "/var/log/ovn/ovn-northd.log", "log of ovn-northd"),
)


class _Role:
    name = "monitor"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Check that both databases have valid remotes."""
        for name, remotes in (
            ("NB", northbound_remotes(settings.ovn_nb_addr)),
            ("SB", southbound_remotes(settings.ovn_sb_addr)),
        ):
            if not remotes:
                flag = f"--ovn-{name.lower()}-addr"
                yield f"no address of OVN {name}: give {flag}, or set OVN_{name}_ADDR or OVN_DB_IPS"
            yield from remote_problems(remotes)
        yield from problems(settings)

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Monitor OVN until cancelled."""
        values = vars(settings)
        controls = {
            _NORTH: Path(values["database.northbound.socket.control"]),
            _SOUTH: Path(values["database.southbound.socket.control"]),
        }
        present: dict[str, Path] = {}
        monitor = OvnMonitor(
            node=settings.node_name or socket.gethostname(),
            remotes={
                _NORTH: northbound_remotes(settings.ovn_nb_addr),
                _SOUTH: southbound_remotes(settings.ovn_sb_addr),
            },
            tls=tls_files(settings),
            controls=present,
            logs={
                "ovsdb-server-northbound": Path(values["database.northbound.file.log.path"]),
                "ovsdb-server-southbound": Path(values["database.southbound.file.log.path"]),
                "ovn-northd": Path(values["service.ovn.northd.file.log.path"]),
            },
            data={
                _NORTH: Path(values["database.northbound.file.data.path"]),
                _SOUTH: Path(values["database.southbound.file.data.path"]),
            },
            interval=values["ovs.poll_interval"],
        )

        async def refresh() -> None:
            # A daemon of this pod may start after the monitor. One that has run here stays listed when it is gone.
            with contextlib.suppress(ControlError):
                controls["northd"] = control_socket(Path(values["system.run.dir"]), "ovn-northd")
            present.update({name: path for name, path in controls.items() if path.exists()})
            await monitor.publish(shared.health.metrics)

        if settings.enable_metrics:
            shared.health.before_scrape(without_blocking(refresh))
        await serve(settings, shared, settings.metrics_port)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(monitor.run(), name="monitor")


role = _Role()

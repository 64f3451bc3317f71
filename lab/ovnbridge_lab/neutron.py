"""Runs OpenStack's Neutron against a lab's OVN: its API server, its maintenance worker and a MariaDB.

`tools/neutron` installs the programs. They use this host's files, and the network namespace of a machine or a pod.
"""

from __future__ import annotations

import asyncio
import configparser
import contextlib
import json
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from ovnbridge_lab import kubernetes
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.processes import Component, complete, run, wait_for_socket

ENVIRONMENT: Final = kubernetes.built().with_name("neutron")
"""The virtual environment of Neutron."""
_API: Final = "127.0.0.1:9696"
_TIMEOUT: Final = 600.0
# Neutron's migrations take minutes, and its models give the same tables.
_CREATE_TABLES: Final = """
import sys, sqlalchemy
from neutron.db.migration.models import head
head.get_metadata().create_all(sqlalchemy.create_engine(sys.argv[1]))
"""

Settings = Mapping[str, Mapping[str, str]]
"""Options of `neutron.conf`, by section."""


class Neutron:
    """One Neutron without authentication. `prefix` runs a command in its network namespace."""

    def __init__(self, directory: Path, prefix: Sequence[str]) -> None:
        self._directory = directory
        self._prefix = tuple(prefix)
        self._configuration = directory / "neutron.conf"
        self._socket = directory / "mariadb.sock"
        self._database_url = f"mysql+pymysql://root@localhost/neutron?unix_socket={self._socket}"
        self.components: list[Component] = []

    async def request(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
        """Send a request to the API, and return the decoded response. Raises LabError for an error status."""
        content = ("--header", "Content-Type: application/json", "--data", json.dumps(body)) if body else ()
        command = ("curl", "--silent", "--fail-with-body", "--noproxy", "*", "--request", method, *content)
        done = await complete((*self._prefix, *command, f"http://{_API}/v2.0/{path}"), timeout=_TIMEOUT)
        if done.returncode:
            raise LabError(f"{method} {path}: curl ended with {done.returncode}: {done.stdout}")
        return json.loads(done.stdout or "null")

    async def create(self, kind: str, fields: Mapping[str, Any]) -> Any:
        """Create a resource, such as a `network`, and return it."""
        response = await self.request("POST", f"{kind}s", {kind: {"project_id": "lab", **fields}})
        return response[kind]

    async def start_maintenance(self) -> None:
        """Start the worker that writes Neutron's global settings to the northbound database."""
        program = str(ENVIRONMENT / "bin" / "neutron-ovn-maintenance-worker")
        await self._start("maintenance", *self._prefix, program, f"--config-file={self._configuration}")

    async def synchronise(self, mode: str) -> str:
        """Run `neutron-ovn-db-sync-util` in the mode `log` or `repair`, and return its log."""
        program = str(ENVIRONMENT / "bin" / "neutron-ovn-db-sync-util")
        arguments = (f"--config-file={self._configuration}", f"--ovn-neutron_sync_mode={mode}")
        done = await complete((*self._prefix, program, *arguments), timeout=_TIMEOUT)
        if done.returncode:
            raise LabError(f"neutron-ovn-db-sync-util ended with {done.returncode}: {done.stderr[-2000:]}")
        return done.stdout + done.stderr

    def log(self, name: str) -> str:
        """Return the log of `api` or `maintenance`."""
        return (self._directory / f"{name}.log").read_text()

    async def _start(self, name: str, *command: str) -> Component:
        environment = {"OS_NEUTRON_CONFIG_DIR": str(self._directory), "OS_NEUTRON_CONFIG_FILES": "neutron.conf"}
        component = Component(name, command, log=self._directory / f"{name}.log", environment=environment)
        self.components.append(component)
        await component.start()
        return component

    async def start_database(self) -> None:
        common = ("--no-defaults", "--user=root", f"--datadir={self._directory}/mariadb")
        installation = ("mariadb-install-db", *common, "--force", "--auth-root-authentication-method=normal")
        await run(*installation, timeout=_TIMEOUT)
        server = await self._start("mariadb", "mariadbd", *common, "--skip-networking", f"--socket={self._socket}")
        await wait_for_socket(self._socket, server, _TIMEOUT)
        statement = "create database neutron character set utf8"
        await run("mariadb", "--no-defaults", f"--socket={self._socket}", f"--execute={statement}", timeout=_TIMEOUT)
        await run(str(ENVIRONMENT / "bin" / "python"), "-c", _CREATE_TABLES, self._database_url, timeout=_TIMEOUT)

    def configure(self, settings: Settings) -> None:
        configuration = configparser.ConfigParser(interpolation=None)
        configuration["DEFAULT"] = {
            "auth_strategy": "noauth",
            "core_plugin": "ml2",
            "service_plugins": "ovn-router,segments",
            "transport_url": "fake://",
            "rpc_workers": "0",
            "notify_nova_on_port_status_changes": "false",
            "notify_nova_on_port_data_changes": "false",
            "state_path": str(self._directory),
            "api_paste_config": str(ENVIRONMENT / "etc" / "neutron" / "api-paste.ini"),
            "use_stderr": "true",
        }
        configuration["database"] = {"connection": self._database_url}
        configuration["oslo_concurrency"] = {"lock_path": str(self._directory)}
        configuration["ml2"] = {
            "mechanism_drivers": "ovn",
            "type_drivers": "geneve,vlan",
            "tenant_network_types": "geneve",
            "extension_drivers": "port_security",
        }
        configuration["ml2_type_geneve"] = {"vni_ranges": "1:1000", "max_header_size": "38"}
        configuration.read_dict(settings)
        with self._configuration.open("w") as file:
            configuration.write(file)

    async def start_api(self) -> None:
        server = await self._start(
            "api",
            *self._prefix,
            str(ENVIRONMENT / "bin" / "uwsgi"),
            f"--http-socket={_API}",
            f"--virtualenv={ENVIRONMENT}",
            "--module=neutron.wsgi.api:application",
            "--master",
            "--enable-threads",
            "--lazy-apps",
            "--die-on-term",
            f"--set=start-time={int(time.time())}",  # Neutron's workers identify their group by it.
        )
        deadline = time.monotonic() + _TIMEOUT
        while server.state == "running" and time.monotonic() < deadline:
            with contextlib.suppress(LabError):
                await self.request("GET", "networks")
                return
            await asyncio.sleep(1)
        raise LabError(f"Neutron's API does not answer:\n{self.log('api')[-4000:]}")


@contextlib.asynccontextmanager
async def running(directory: Path, prefix: Sequence[str], settings: Settings) -> AsyncIterator[Neutron]:
    """Run Neutron with its files in an empty directory. `settings` must have the addresses of OVN's databases."""
    if not (ENVIRONMENT / "bin" / "uwsgi").exists():
        raise LabError("Neutron is not installed: run tools/neutron")
    neutron = Neutron(directory, prefix)
    try:
        neutron.configure(settings)
        await neutron.start_database()
        await neutron.start_api()
        yield neutron
    finally:
        for component in reversed(neutron.components):
            await component.stop()

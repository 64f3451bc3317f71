"""The Kubernetes API of a lab: embedded in the supervisor, or a real control plane on the central machine.

Both have two addresses, each with a kubeconfig file: the host's loopback for kubectl and the stand-ins, and the central
machine's underlay address for the roles on the nodes.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from pathlib import Path
from typing import Any, Protocol

import yaml

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import ControlPlaneError, RealControlPlane
from ovnbridge_lab.kubernetes_configuration import API_SERVER, CONTROLLER_MANAGER, ETCD, SCHEDULER
from ovnbridge_lab.machine import CENTRAL, Holder
from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.tasks import Tasks

API_PORT = 6443


class Cluster(Protocol):
    """A Kubernetes API."""

    stand_ins: bool
    """Whether the lab must simulate the scheduler and the workload controllers."""

    async def start(self) -> None:
        """Start the API server, and wait until it responds and the kubeconfig files exist."""

    async def stop(self) -> None: ...

    def components(self) -> dict[str, int | None]:
        """Return the pid of each component, or None for one that is not running."""

    async def act(self, name: str, action: str) -> None:
        """Apply `kill`, `stop` or `start` to one component."""

    async def control(self, action: str, arguments: dict[str, Any]) -> Any:
        """Inject a fault or read request counters. Only the embedded server supports this."""


class RealCluster:
    """The real control plane on the central machine, and a relay to the host's loopback."""

    stand_ins = False

    def __init__(
        self, options: LabOptions, paths: LabPaths, central: Holder, namespaces: Namespaces, tasks: Tasks
    ) -> None:
        address = options.central_addresses[0]
        self._paths = paths
        self._address = address
        self._relay = Relay(namespaces, tasks, CENTRAL, "127.0.0.1", API_PORT)
        self._plane = RealControlPlane(
            directory=paths.kubernetes,
            service_cidrs=options.network.services.split(","),
            listen_address="0.0.0.0",
            port=API_PORT,
            advertise_address=address,
            extra_sans=(address, "127.0.0.1"),
            namespace_exec=central.enter(),
            # Node names do not resolve here, so logs and exec reach the kubelet by its InternalIP.
            api_flags=("--kubelet-preferred-address-types=InternalIP", *options.api_server_args),
            # Only a real kubelet renews its Lease, so only then does silence mean a lost node.
            controller_manager_flags=("--node-monitor-grace-period=50s",) if options.real_nodes else (),
        )

    async def start(self) -> None:
        try:
            await self._plane.start()
        except ControlPlaneError as error:
            raise LabError(str(error)) from error
        port = await self._relay.start()
        write_kubeconfig(self._paths.kubeconfig, self._plane.kubeconfig(f"https://127.0.0.1:{port}"))
        write_kubeconfig(self._paths.nodes_kubeconfig, self._plane.kubeconfig(f"https://{self._address}:{API_PORT}"))

    @property
    def authority(self) -> Path:
        """The CA certificate with which the API server and the kubelets verify each other."""
        return self._plane.authority

    def node_kubeconfig(self, name: str) -> dict[str, Any]:
        """Return the kubeconfig of one node's kubelet."""
        return self._plane.node_kubeconfig(name, f"https://{self._address}:{API_PORT}")

    async def stop(self) -> None:
        await self._plane.stop()

    def components(self) -> dict[str, int | None]:
        running = self._plane.processes
        return {name: running.get(name) for name in (ETCD, API_SERVER, CONTROLLER_MANAGER, SCHEDULER)}

    async def act(self, name: str, action: str) -> None:
        if action == "start":
            self._plane.launch(name)
            if API_SERVER in self._plane.processes:  # only the API server shows whether etcd is ready
                await self._plane.wait_ready(name)
        else:
            await self._plane.halt(name, kill=action == "kill")

    async def control(self, action: str, arguments: dict[str, Any]) -> Any:
        raise LabError(f"{action}: only the embedded API server supports this")


class Relay:
    """Forwards TCP connections from a loopback port of the host into a network namespace."""

    def __init__(self, namespaces: Namespaces, tasks: Tasks, namespace: str, address: str, port: int) -> None:
        self._namespaces = namespaces
        self._tasks = tasks
        self._target = (namespace, address, port)
        self._server: asyncio.Server | None = None

    async def start(self) -> int:
        self._server = await asyncio.start_server(self._carry, "127.0.0.1", 0)
        port: int = self._server.sockets[0].getsockname()[1]
        return port

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            opened = await self._namespaces.connect(*self._target)
        except OSError:
            writer.close()
            return
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        inner_reader, inner_writer = await asyncio.open_connection(sock=opened)
        copies = {asyncio.create_task(_copy(reader, inner_writer)), asyncio.create_task(_copy(inner_reader, writer))}
        try:
            await asyncio.wait(copies)
        finally:
            for copy in copies:
                copy.cancel()
            writer.close()
            inner_writer.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    with contextlib.suppress(OSError, RuntimeError):
        if writer.can_write_eof():
            writer.write_eof()


def write_kubeconfig(path: Path, value: dict[str, Any]) -> None:
    path.touch(mode=0o600)
    path.write_text(yaml.safe_dump(value, sort_keys=False))

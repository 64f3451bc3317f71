"""Runs the embedded API server in the supervisor, on the host's loopback and on the central machine's address."""

from __future__ import annotations

import functools
import os
import socket
from typing import Any

from ovnbridge_lab.api import ApiServer
from ovnbridge_lab.cluster import API_PORT, write_kubeconfig
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.machine import CENTRAL
from ovnbridge_lab.namespaces import Namespaces, socket_in
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths

API = "api"
_WRITES = ("POST", "PUT", "PATCH", "DELETE")


class EmbeddedCluster:
    """The default Kubernetes API of a lab. It starts immediately and supports fault injection."""

    stand_ins = True

    def __init__(self, options: LabOptions, paths: LabPaths, namespaces: Namespaces) -> None:
        self._options = options
        self._paths = paths
        self._namespaces = namespaces
        self._port = 0
        self._running = False
        self._server = ApiServer(
            service_cidrs=options.network.services.split(","),
            dial=self._dial,
            calls_webhooks=options.chart_defaults and options.webhook,
            authorizes=options.supervised,
            webhook_sockets=functools.partial(socket_in, CENTRAL),
        )

    async def _dial(self, node: str, port: int) -> socket.socket:
        if node not in self._options.node_names:
            raise OSError(f"the lab has no node {node}")
        address = self._options.node_addresses(self._options.node_names.index(node) + 1)[0]
        return await self._namespaces.connect(CENTRAL, address, port)

    async def start(self) -> None:
        address = self._options.central_addresses[0]
        url = f"http://127.0.0.1:{await self._listen()}"
        write_kubeconfig(self._paths.kubeconfig, self._server.kubeconfig(url))
        write_kubeconfig(self._paths.nodes_kubeconfig, self._server.kubeconfig(f"http://{address}:{API_PORT}"))

    async def _listen(self) -> int:
        """Listen, on the same ports as before a stop. Returns the host's loopback port."""
        loopback = socket.create_server(("127.0.0.1", self._port), backlog=256)
        # Bind the wildcard address, which works before the machine has its address and after that changes.
        inner = await self._namespaces.listen(CENTRAL, "0.0.0.0", API_PORT)
        await self._server.start([loopback, inner])
        self._port = loopback.getsockname()[1]
        self._running = True
        return self._port

    async def stop(self) -> None:
        self._running = False
        await self._server.stop()

    def writes(self) -> int:
        """Return the number of write requests, without the periodic ones for Leases."""
        counts = self._server.requests.items()
        return sum(count for (method, resource), count in counts if method in _WRITES and "leases" not in resource)

    def components(self) -> dict[str, int | None]:
        return {API: os.getpid() if self._running else None}

    async def act(self, name: str, action: str) -> None:
        """Start or stop the server. A stopped server keeps its objects, as a real one does in etcd."""
        if action != "start":
            await self.stop()
        elif not self._running:
            await self._listen()

    async def control(self, action: str, arguments: dict[str, Any]) -> Any:
        """Return the `requests` counters, `compact` the history, or call a method of the server's `faults`."""
        if action == "requests":
            counts = [[*key, count] for key, count in self._server.requests.items()]
            if arguments.get("reset"):
                self._server.requests.clear()
            return counts
        if action == "compact":
            self._server.compact()
            return None
        fault = getattr(self._server.faults, action, None)
        if action.startswith("_") or not callable(fault):
            raise LabError(f"unknown fault {action}")
        try:
            fault(**arguments)
        except TypeError as error:
            raise LabError(f"fault {action}: {error}") from error
        return None

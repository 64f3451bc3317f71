"""Follows the ports of the node's own processes, which no tenant may take (`compile/own_ports.py`).

The kernel announces no new listener, so this polls. A port stays the node's for a while after its socket has closed.
A tenant's waiting pod would otherwise get it when the daemon restarts.

The Node's annotation lists those that a tenant has chosen, and all that a Service could get as its node port. The
controller so knows them before a tenant chooses one, and the next agent knows those of a daemon that is down.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from typing import Final

from ovnbridge.model.kernel import HEALTH_PORT
from ovnbridge.model.kube import Node, Service
from ovnbridge.model.names import LISTENING_PORTS, MAX_LISTENING_PORTS
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.service import port_text
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile import own_ports
from ovnbridge.node.compile.endpoints import has_custom_vpc
from ovnbridge.node.compile.host_port_rights import LISTENERS, NODE_PORTS
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux.listeners import Listener, listeners
from ovnbridge.node.reporter import Reporter

POLL_SECONDS: Final = 1.0
KEPT_SECONDS: Final = 600
"""Twice the kubelet's longest pause between two starts of a container."""
_QUESTIONS: Final = 3
"""How often a listener at a health check port is asked whether it is that health check."""
_HOLDS_HOST_PORTS: Final = re.compile(r"cri-o://1\.(2\d|30)\.")
"""These runtimes listen on each host port of a pod."""
_LOOPBACK: Final = {"0.0.0.0": "127.0.0.1", "::": "localhost"}


class Listeners:
    """Fills the World table `LISTENERS`."""

    def __init__(self, *, cluster: ClusterView, machine: Machine, reporter: Reporter) -> None:
        self._cluster = cluster
        self._machine = machine
        self._reporter = reporter
        self._kept_until: dict[str, float] = {}
        self._health_checks: set[Listener] = set()
        self._questions: Counter[Listener] = Counter()
        self._warned: set[tuple[str, str]] = set()

    async def run(self) -> None:
        """Poll until cancelled, while the cluster has a custom VPC."""
        await self._cluster.listed.wait()
        if node := self._cluster.node:
            reported = filter(None, node.metadata.annotation(LISTENING_PORTS).split(","))
            self._kept_until = dict.fromkeys(reported, time.monotonic() + KEPT_SECONDS)
        while True:
            if self._machine.ask(has_custom_vpc) and (node := self._cluster.node) is not None:
                await self.take(node, await asyncio.to_thread(listeners), time.monotonic())
            await asyncio.sleep(POLL_SECONDS)

    async def take(self, node: Node, found: list[Listener], now: float) -> None:
        """Publish the result of one poll."""
        self._health_checks.intersection_update(found)
        self._questions = Counter({listener: self._questions[listener] for listener in found})
        holds_host_ports = _HOLDS_HOST_PORTS.match(node.status.node_info.container_runtime_version)
        for listener in found:
            port = port_text(listener.protocol, listener.port)
            if await self._is_health_check(listener):
                self._kept_until.pop(port, None)
            elif port in self._kept_until:
                self._kept_until[port] = now + KEPT_SECONDS
            elif not (holds_host_ports and self._pods_with(port)):
                self._kept_until[port] = now  # A socket that only one poll finds is not kept.
        self._kept_until = {port: until for port, until in self._kept_until.items() if until >= now}
        if self._cluster.world.replace(LISTENERS, dict.fromkeys(self._kept_until, True)):
            self._machine.wake()
        self._warn_pods()
        reported = ",".join(sorted(filter(self._is_reported, self._kept_until))[:MAX_LISTENING_PORTS])
        if reported != node.metadata.annotation(LISTENING_PORTS):
            await self._reporter.annotate_node({LISTENING_PORTS: reported or None})

    def _pods_with(self, port: str) -> list[str]:
        return list(self._cluster.world.lookup(own_ports.BY_HOST_PORT.name, port))

    def _services_with(self, port: str) -> list[Service]:
        world = self._cluster.world
        return list(
            filter(None, (world.get("Service", key) for key in world.lookup(own_ports.BY_NODE_PORT.name, port)))
        )

    def _is_reported(self, port: str) -> bool:
        number = port.partition("/")[2]
        return (is_whole(number) and int(number) in NODE_PORTS) or bool(
            self._services_with(port) or self._pods_with(port)
        )

    async def _is_health_check(self, listener: Listener) -> bool:
        """Return whether this agent or kube-proxy answers for a Service there. Only the answer shows the second."""
        if listener.protocol != "TCP":
            return False
        if self._machine.health.find(HEALTH_PORT, str(listener.port)) is not None:
            return True
        services = self._services_with(port_text("TCP", listener.port))
        is_expected = any(service.spec.health_check_node_port == listener.port for service in services)
        if is_expected and listener not in self._health_checks and self._questions[listener] < _QUESTIONS:
            self._questions[listener] += 1
            if await _answers_as_health_check(listener):
                self._health_checks.add(listener)
        return listener in self._health_checks

    def _warn_pods(self) -> None:
        displaced = {(key, port) for port in self._kept_until for key in self._pods_with(port)}
        displaced = {
            (key, port) for key, port in displaced if port in self._machine.ask(own_ports.tenants_host_ports, key)
        }
        for key, port in displaced - self._warned:
            meta = self._cluster.pods[key].metadata
            message = f"a process of the node listens on {port}, and keeps it: choose another hostPort"
            self._reporter.pod_event(
                meta.namespace, meta.name, meta.uid, kind="Warning", reason="HostPortInUse", message=message
            )
        self._warned = displaced


async def _answers_as_health_check(listener: Listener) -> bool:
    try:
        async with asyncio.timeout(POLL_SECONDS):
            reader, writer = await asyncio.open_connection(
                _LOOPBACK.get(listener.address, listener.address), listener.port
            )
            try:
                writer.write(b"GET /healthz HTTP/1.0\r\n\r\n")
                await reader.readuntil(b'"localEndpoints"')
            finally:
                writer.close()
    except (OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        return False
    return True

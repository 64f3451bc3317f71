"""The node agent's part: it copies the reports of its node's gateway pods to an annotation of the Node.

A pod has no access to the API server. Many programs watch Nodes, so new handshakes alone are written only now and then.
"""

from __future__ import annotations

import asyncio
import math
import socket
import time
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from ovnbridge.activity import Wakeup
from ovnbridge.model import vpn_plan
from ovnbridge.model.kube import Pod
from ovnbridge.model.vpn_plan import GATEWAY_LABEL, REPORTS, Report
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.reporter import Reporter
from ovnbridge.retry import wait_for_event

_POLL_SECONDS: Final = 2.0
_HANDSHAKES_SECONDS: Final = 25.0
_MAX_BYTES: Final = 32 << 10
"""All annotations of a Node share 256 KiB."""


class VpnReports:
    """Polls the gateway pods. `namespace` is the controller's, because a tenant can give its own pods any label."""

    def __init__(
        self, *, cluster: ClusterView, ports: PodPorts, kernel: Kernel, reporter: Reporter, namespace: str
    ) -> None:
        self._cluster = cluster
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._namespace = namespace
        self._wake = Wakeup("VPN gateways")
        cluster.subscribe(self._on_object)

    def _is_gateway(self, pod: Pod) -> bool:
        return pod.metadata.namespace == self._namespace and bool(pod.metadata.label(GATEWAY_LABEL))

    def _on_object(self, plural: str, key: str) -> None:
        pod = self._cluster.pods.get(key) if plural == PODS else None
        if pod is not None and self._is_gateway(pod):
            self._wake.set()

    async def run(self) -> None:
        """Report until cancelled."""
        await self._cluster.pods_synced.wait()
        await self._cluster.node_synced.wait()
        written_at = -math.inf
        while True:
            self._wake.clear()
            pods = list(filter(self._is_gateway, self._cluster.pods.values()))
            reports = fitting({pod.metadata.uid: report for pod in pods if (report := await self._read(pod))})
            node = self._cluster.node
            text = node.metadata.annotation(REPORTS) if node is not None else ""
            present = vpn_plan.decoded(text, dict[str, Report]) or {}
            is_due = time.monotonic() - written_at >= _HANDSHAKES_SECONDS
            if reports != present and (is_due or _states(reports) != _states(present)):
                written_at = time.monotonic()
                await self._reporter.annotate_node({REPORTS: vpn_plan.encoded(reports) if reports else None})
            await wait_for_event(self._wake, _POLL_SECONDS if pods or present else None)

    async def _read(self, pod: Pod) -> Report | None:
        paths = [port.ids["pod_netns"] for port in self._ports.of(pod).values() if "pod_netns" in port.ids]
        if not paths:
            return None
        loop = asyncio.get_running_loop()
        received = b""
        try:
            with await self._kernel.run(netns.open_socket, paths[0], "127.0.0.1", socket.SOCK_STREAM) as channel:
                async with asyncio.timeout(_POLL_SECONDS * 2):
                    await loop.sock_connect(channel, ("127.0.0.1", vpn_plan.REPORT_PORT))
                    while len(received) < _MAX_BYTES and (more := await loop.sock_recv(channel, _MAX_BYTES)):
                        received += more
        except (OSError, netns.NamespaceGone):
            return None
        return vpn_plan.decoded(received, Report)


def _states(reports: Mapping[str, Report]) -> dict[str, Report]:
    return {uid: replace(report, handshakes={}) for uid, report in reports.items()}


def fitting(reports: dict[str, Report]) -> dict[str, Report]:
    """Return reports that fit into the annotation. The largest ones lose their handshakes."""
    for uid in sorted(reports, key=lambda uid: -len(reports[uid].handshakes)):
        if len(vpn_plan.encoded(reports)) <= _MAX_BYTES:
            break
        reports = reports | {uid: replace(reports[uid], handshakes={})}
    return reports

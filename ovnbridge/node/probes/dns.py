"""Checks from inside each local VpcDns pod that the VpcDns address resolves names.

Only pods of the VPC can reach the address. The query is therefore sent from the server's own network namespace, and
passes through the load balancer like any client's. A Node annotation lists the servers that got a reply, for the
controller (`compile/services/vpc_dns.py`).
"""

from __future__ import annotations

import asyncio
import secrets
import socket
import struct
from typing import Final

from ovnbridge.former import former_names
from ovnbridge.model.service import NAME_SERVER, RESOLVING
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import pod_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter

_PAUSE_SECONDS: Final = 5.0
_ATTEMPTS: Final = 3
_ANSWER_SECONDS: Final = 1.0
_PORT: Final = 53
_NAME: Final = "kubernetes.default.svc.cluster.local"
_TYPES: Final = {4: 1, 6: 28}
_HEADER: Final = struct.Struct("!HHHHHH")
_RECURSION_DESIRED: Final = 0x0100
_RESPONSE: Final = 0x8000
_NO_ERROR = 0
_NO_SUCH_NAME = 3


class NameServers:
    """Probes the VpcDns pods of this node and annotates the Node with the result."""

    def __init__(self, *, cluster: ClusterView, switch: LocalSwitch, kernel: Kernel, reporter: Reporter) -> None:
        self._cluster = cluster
        self._switch = switch
        self._kernel = kernel
        self._reporter = reporter

    async def run(self) -> None:
        """Probe until cancelled."""
        wake = asyncio.Event()
        self._cluster.subscribe(lambda _plural, _key: wake.set())
        await self._cluster.node_synced.wait()
        await self._cluster.pods_synced.wait()
        while True:
            wake.clear()
            pods_by_key = sorted(self._cluster.pods.items())
            annotated = {key: pod.metadata.annotation(NAME_SERVER) for key, pod in pods_by_key}
            servers = {key: address for key, address in annotated.items() if address}
            answers = await asyncio.gather(*(self._resolves(*server) for server in servers.items()))
            resolving = ",".join(key for key, good in zip(servers, answers, strict=True) if good)
            node = self._cluster.node
            if node is not None and node.metadata.annotation(RESOLVING) != resolving:
                await self._reporter.annotate_node({RESOLVING: resolving})
            if servers:
                await asyncio.sleep(_PAUSE_SECONDS)
            else:
                await wake.wait()

    async def _resolves(self, pod: str, address: str) -> bool:
        """Return whether a DNS query from the pod's namespace to the address gets a valid reply."""
        path = self._namespace(pod)
        for _ in range(_ATTEMPTS):
            try:
                async with asyncio.timeout(_ANSWER_SECONDS):
                    if await self._query(path, address):
                        return True
            except (OSError, TimeoutError, netns.NamespaceGone):
                continue
        return False

    async def _query(self, path: str, address: str) -> bool:
        loop = asyncio.get_running_loop()
        with await self._kernel.run(netns.open_socket, path, address, socket.SOCK_DGRAM) as sock:
            await loop.sock_connect(sock, (address, _PORT))
            number = secrets.randbelow(1 << 16)
            await loop.sock_sendall(sock, question(number, _NAME, 6 if ":" in address else 4))
            while True:
                answer = await loop.sock_recv(sock, 4096)
                if len(answer) >= _HEADER.size and _HEADER.unpack_from(answer)[0] == number:
                    return is_conclusive(answer)

    def _namespace(self, pod: str) -> str:
        interfaces = (row["external_ids"] for row in self._switch.interfaces())
        return next((ids.get("pod_netns", "") for ids in interfaces if pod_of(ids) == pod), "")


def question(number: int, name: str, version: int) -> bytes:
    """Build a DNS query for the addresses of a name (RFC 1035, section 4.1)."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return _HEADER.pack(number, _RECURSION_DESIRED, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, _TYPES[version], 1)


def is_conclusive(answer: bytes) -> bool:
    """Return whether a DNS message is a response with NOERROR or NXDOMAIN."""
    flags = _HEADER.unpack_from(answer)[1]
    return bool(flags & _RESPONSE) and flags & 0xF in (_NO_ERROR, _NO_SUCH_NAME)


former_names(__name__, tells="is_conclusive")

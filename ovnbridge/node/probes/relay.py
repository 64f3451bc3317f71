"""Relays kubelet probes from the host to pods in custom VPCs.

The rules of `node/compile/probes.py` redirect probes to a loopback socket. The relay connects to the pod's address from
inside the pod's network namespace. No routing is needed and, as for all probes, network policies do not apply. The
relay also reports which probe ports are listening.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
import struct
from pathlib import Path
from typing import Final

from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile import probes
from ovnbridge.node.compile.probes import LISTENING, Target
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.observe.log import logger

log = logger(__name__)

_ORIGINAL_DESTINATION: Final = 80
_CONNECT_SECONDS: Final = 5.0
_CLOSED_POLL_SECONDS: Final = 0.2
_OPEN_POLL_SECONDS: Final = 1.0
"""The intervals between checks for listening ports: while any is closed, and while all are open."""
_LISTENS: Final = "0A"


class ProbeRelay:
    """A TCP proxy from the host's loopback interface into pod namespaces."""

    def __init__(
        self, *, cluster: ClusterView, machine: Machine, switch: LocalSwitch, kernel: Kernel, port: int
    ) -> None:
        self._cluster = cluster
        self._machine = machine
        self._switch = switch
        self._kernel = kernel
        self._port = port
        self._relays: set[asyncio.Task[None]] = set()

    async def run(self) -> None:
        """Serve until cancelled."""
        if not self._port:
            return
        await self._cluster.listed.wait()
        async with contextlib.AsyncExitStack() as stack:
            for host in ("127.0.0.1", "::1"):
                try:
                    server = await asyncio.start_server(self._start_relay, host, self._port)
                except OSError as error:
                    log.warning("probes not served", address=host, port=self._port, error=error)
                else:
                    await stack.enter_async_context(server)
            await self._poll_open_ports()

    # ---- connections

    def _start_relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Hold the task. The server forgets it when the client closes, and the loop has only a weak reference."""
        task = asyncio.create_task(self._accepted(reader, writer))
        self._relays.add(task)
        task.add_done_callback(self._relays.discard)

    async def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Connect an accepted probe to its pod. Reset the connection if the pod is unreachable."""
        accepted = writer.get_extra_info("socket")
        try:
            async with asyncio.timeout(_CONNECT_SECONDS):
                address, port = _destination(accepted)
                path = self._namespace(address)
                inner = await self._kernel.run(netns.open_socket, path, address, socket.SOCK_STREAM)
                await asyncio.get_running_loop().sock_connect(inner, (address, port))
                from_pod, to_pod = await asyncio.open_connection(sock=inner)
        except (OSError, TimeoutError, netns.NamespaceGone):
            accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            writer.close()
            return
        await asyncio.gather(_copy(reader, to_pod), _copy(from_pod, writer))

    def _namespace(self, address: str) -> str:
        """Return the namespace of the probed pod with this address. Raises ConnectionRefusedError if there is none."""
        for key in self._cluster.pods:
            if any(target.address == address for target in self._machine.ask(probes.targets, key)):
                namespace = key.partition("/")[0]
                for row in self._switch.interfaces():
                    ids = row["external_ids"]
                    if ids.get("pod_namespace") == namespace and address in ids.get("ip", "").split(","):
                        return str(ids.get("pod_netns", ""))
        raise ConnectionRefusedError(f"no pod with address {address} is probed")

    # ---- open ports

    async def _poll_open_ports(self) -> None:
        wake = asyncio.Event()
        self._cluster.subscribe(lambda _plural, _key: wake.set())
        while True:
            wake.clear()
            wanted = self._machine.ask(probes.waiting)
            listening = {target.key for target in wanted if await self._listens(target)}
            if self._machine.world.replace(LISTENING, dict.fromkeys(listening, True)):
                self._machine.wake()
            if wanted:
                all_open = len(listening) == len(wanted)
                await asyncio.sleep(_OPEN_POLL_SECONDS if all_open else _CLOSED_POLL_SECONDS)
            else:
                await wake.wait()

    async def _listens(self, target: Target) -> bool:
        try:
            sockets = await self._kernel.run(_listening, self._namespace(target.address))
        except (OSError, netns.NamespaceGone):
            return False
        return not sockets.isdisjoint({("", target.port), (target.address, target.port)})


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy a stream to its end, and then forward the EOF."""
    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
        writer.write_eof()
        return
    writer.close()


def _destination(accepted: socket.socket) -> tuple[str, int]:
    """Return the connection's original destination, before DNAT."""
    if accepted.family == socket.AF_INET6:
        data = accepted.getsockopt(socket.IPPROTO_IPV6, _ORIGINAL_DESTINATION, 28)
        return socket.inet_ntop(socket.AF_INET6, data[8:24]), struct.unpack_from("!H", data, 2)[0]
    data = accepted.getsockopt(socket.SOL_IP, _ORIGINAL_DESTINATION, 16)
    return socket.inet_ntoa(data[4:8]), struct.unpack_from("!H", data, 2)[0]


def _listening(path: str) -> set[tuple[str, int]]:
    """Return the address ("" for any) and port of each TCP listener in a namespace. Raises NamespaceGone, OSError."""
    listeners = set()
    lines = []
    with netns.entered(path):
        for name in ("tcp", "tcp6"):
            lines += Path(f"/proc/thread-self/net/{name}").read_text().splitlines()[1:]
    for line in lines:
        fields = line.split()
        if fields[3] == _LISTENS:
            raw, _, port = fields[1].partition(":")
            words = struct.unpack(f">{len(raw) // 8}I", bytes.fromhex(raw))
            address = ipaddress.ip_address(struct.pack(f"={len(words)}I", *words))
            listeners.add(("" if address.is_unspecified else str(address), int(port, 16)))
    return listeners

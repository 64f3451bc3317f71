"""Makes this node a next hop for VPC routers, when the controller annotates the Node with a `NextHop`.

A veth pair connects the integration bridge to `ovnext0` in a network namespace that forwards every packet to the
physical gateway and answers BFD. Only the agent refers to the namespace. When the agent stops, forwarding and the
sessions therefore end together, and the routers use the other nodes.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import socket
from pathlib import Path
from typing import Final

from ovnbridge.activity import Wakeup
from ovnbridge.model.external_gateway import NEXT_HOP, NEXT_HOP_READY, NextHop, from_text
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.compile.external_gateway import NEXT_HOP_LINK
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import bfd, netns, veth
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import NEXT_HOP_INTERFACE
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

_RESYNC_SECONDS: Final = 30.0
_MTU: Final = 9000
"""Large enough for every physical network, whose own MTU applies behind the provider bridge."""
_SYSCTLS: Final = {
    "ipv4/ip_forward": "1",
    "ipv4/conf/all/send_redirects": "0",  # packets leave through the interface on which they arrive
    "ipv4/conf/default/send_redirects": "0",
    "ipv4/conf/all/rp_filter": "0",
    "ipv4/conf/default/rp_filter": "0",
}


class NextHopPort:
    """Reconciles `ovnext0`, its BFD speaker and the Node label that reports them."""

    def __init__(
        self, *, machine: Machine, cluster: ClusterView, switch: LocalSwitch, kernel: Kernel, reporter: Reporter
    ) -> None:
        self._machine = machine
        self._cluster = cluster
        self._switch = switch
        self._kernel = kernel
        self._reporter = reporter
        self._dirty = Wakeup("next hop")
        self._namespace: int | None = None
        self._speaker: bfd.Speaker | None = None
        self._built: NextHop | None = None
        self._link = ""
        self._problem = ""
        cluster.subscribe(lambda plural, _: self._dirty.set() if plural == NODES else None)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await asyncio.gather(self._switch.synced(), self._cluster.node_synced.wait())
        backoff = Backoff(first=1.0, longest=30.0, jitter=False)
        try:
            while True:
                self._dirty.clear()
                if not await self._reconcile():
                    await backoff.wait(self._dirty)
                    continue
                backoff.reset()
                if self._built is None:
                    await self._dirty.wait()
                elif not await wait_for_event(self._dirty, _RESYNC_SECONDS):
                    self._built = None
        finally:
            self._close()

    async def _reconcile(self) -> bool:
        """Build or remove the next hop, and label the Node. Return whether both succeeded."""
        node = self._cluster.node
        if node is None:
            return True
        wanted = from_text(node.metadata.annotation(NEXT_HOP), NextHop)
        problem = ""
        if wanted is None:
            self._close()
        elif wanted != self._built:
            try:
                await self._build(wanted)
            except (OSError, ValueError, veth.LinkTaken, netns.NamespaceGone) as error:
                problem = f"cannot configure {NEXT_HOP_INTERFACE}: {error}"
        if problem and problem != self._problem:
            log.warning(problem)
            self._reporter.node_event(reason="NextHopFailed", message=problem)
        self._problem = problem
        ready = wanted is not None and not problem
        label = node.metadata.label(NEXT_HOP_READY)
        if ready != (label == "true"):
            labels = {NEXT_HOP_READY: str(ready).lower()}
            return await self._reporter.mark_node(labels=labels, annotations={}) and not problem
        return not problem

    async def _build(self, wanted: NextHop) -> None:
        """Create the next hop's network namespace, link and BFD speaker, or update those that exist."""
        if self._link not in (name for _, name in socket.if_nameindex()):
            self._close()
        if self._namespace is None:
            self._namespace = await self._kernel.run(netns.create)
            # The userspace datapath receives nothing from a new link that has the name of an earlier one.
            self._link = f"{NEXT_HOP_INTERFACE}-{secrets.token_hex(3)}"
        path = f"/proc/self/fd/{self._namespace}"
        interface = veth.Interface(
            name=NEXT_HOP_INTERFACE,
            host=self._link,
            alias="",
            mac=wanted.mac,
            mtu=_MTU,
            addresses=wanted.addresses,
            gateways=wanted.gateways,
            software_checksum=self._switch.userspace,
        )
        await self._kernel.run(_configure, path, interface)
        self._publish({self._link: self._cluster.node_name})
        timers = bfd.Timers(wanted.min_tx * 1000, wanted.min_rx * 1000, wanted.detect_mult)
        if self._speaker is None:
            self._speaker = bfd.Speaker(await self._kernel.run(_sockets, path), timers)
        self._speaker.timers = timers
        self._speaker.peers = frozenset(wanted.peers)
        self._built = wanted

    def _close(self) -> None:
        """Release the namespace. The kernel then deletes the veth pair."""
        if self._speaker is not None:
            self._speaker.close()
        if self._namespace is not None:
            os.close(self._namespace)
        self._speaker = self._namespace = self._built = None
        self._publish({})

    def _publish(self, links: dict[str, str]) -> None:
        if set(self._machine.world.keys(NEXT_HOP_LINK)) != links.keys():
            self._machine.world.replace(NEXT_HOP_LINK, links)
            self._machine.wake()


def _configure(path: str, interface: veth.Interface) -> None:
    with netns.entered(path):
        for name, value in _SYSCTLS.items():
            Path("/proc/sys/net", name).write_text(value, encoding="ascii")
    veth.build(interface, path)


def _sockets(path: str) -> tuple[socket.socket, socket.socket]:
    with netns.entered(path):
        return bfd.open_sockets()

"""Restores the conntrack entries of UDP flows that kube-proxy deletes by mistake.

**The problem.** This node hands a flow for a VPC's Service to the endpoint's node with an alias
(`compile/access/aliases.py`). Whenever the endpoints of any UDP Service change, kube-proxy deletes each entry that
leads to no endpoint that it knows. The server's datagrams are then lost, and the client's come from another port.

**The invariant.** An entry stays for as long as its alias serves the address that the client dialled.
`dataplane/conntrack.py` deletes it afterwards, so an entry that is restored too eagerly goes too.

**Example.** A VPN's client uses a tenant's node port, and someone scales the cluster's DNS. kube-proxy deletes the
entry. This module writes it again, in place of any that the client's next datagram has made meanwhile.
"""

from __future__ import annotations

import asyncio

from ovnbridge.activity import Wakeup
from ovnbridge.model.kernel import udp_service_keys
from ovnbridge.model.service import Backend
from ovnbridge.node.compile import service_senders
from ovnbridge.node.compile.access import marks
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.handover.moved_endpoints import MovedEndpoints
from ovnbridge.node.linux import conntrack_deletions, host_conntrack
from ovnbridge.node.linux.host_conntrack import HostEntry


class HandedOverFlows:
    """Listens only while a UDP Service has an alias, because the kernel then announces the end of each connection."""

    def __init__(self, machine: Machine, moved: MovedEndpoints) -> None:
        self._machine = machine
        self._moved = moved
        self._changed = Wakeup("handed-over UDP flows")
        machine.subscribe(self._changed.set)

    async def run(self) -> None:
        """Restore entries until cancelled. Raises OSError."""
        while True:
            await self._wait_until(has_aliases=True)
            async with asyncio.TaskGroup() as tasks:
                restoring = tasks.create_task(self._restore(), name="restore UDP flows")
                await self._wait_until(has_aliases=False)
                restoring.cancel()

    async def _wait_until(self, *, has_aliases: bool) -> None:
        while True:
            await self._changed.wait()
            if bool(self._machine.ask(service_senders.serving_aliases)) == has_aliases:
                return
            self._changed.clear()

    async def _restore(self) -> None:
        with conntrack_deletions.subscribe(marks.NODE, marks.KIND_BITS) as channel:
            while True:
                valid = list(filter(self._is_valid, await conntrack_deletions.next_deleted(channel)))
                await host_conntrack.replace((entry, entry) for entry in valid)
                await self._moved.catch_up(valid)

    def _is_valid(self, entry: HostEntry) -> bool:
        serving = self._machine.ask(service_senders.serving_aliases)
        _, _, host, port = entry.original
        dialled = udp_service_keys(host, port)
        alias = str(Backend(*entry.translated[2:]))
        return entry.protocol == "udp" and entry.is_answered and any((one, alias) in serving for one in dialled)

"""The two steps around a VPC's link that are not rows: a new pod waits for it, and its connections end with it."""

from __future__ import annotations

import asyncio
from typing import Final

from ovnbridge.node.compile.access import links, marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import commands, host_conntrack
from ovnbridge.node.names import link_number
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.observe.log import logger

log = logger(__name__)

_WAIT_SECONDS: Final = 10.0
"""A pod starts after this time in any case. The rest of its network works, and its clients retry."""


class VpcLinks:
    """Follows the links that `node/compile/access` asks for."""

    def __init__(self, *, machine: Machine, switch: LocalSwitch) -> None:
        self._machine = machine
        self._switch = switch
        self._deleted: asyncio.Queue[Way] = asyncio.Queue()
        switch.subscribe(self._on_rows)

    async def connected(self, pod: str) -> None:
        """Wait until a pod's links pass packets, so that its first DNS query and its first probe are not lost."""
        ways: tuple[Way, ...] = self._machine.ask(links.of_pod, pod)
        if not ways:
            return
        try:
            async with asyncio.timeout(_WAIT_SECONDS):
                await self._switch.until(lambda: all(map(self._is_plugged, ways)), timeout=None)
                await self._machine.written()
        except TimeoutError:
            log.warning("pod starts before its cluster access", pod=pod, links=[way.interface for way in ways])

    def _is_plugged(self, way: Way) -> bool:
        row = self._switch.interface(way.interface)
        return row is not None and bool(row["ifindex"])

    def _on_rows(self, changes: Changes) -> None:
        for change in changes.get("Interface", {}).values():
            number = link_number(change.old["name"]) if change.new is None else None
            if number is not None and not self._is_plugged(Way(marks.LINK, number)):
                self._deleted.put_nowait(Way(marks.LINK, number))

    async def run(self) -> None:
        """Delete the connections of each deleted link, until cancelled. Another VPC may get its number."""
        while True:
            way = await self._deleted.get()
            as_client = ("--orig-zone", str(way.zone))
            as_server = ("--mark", f"{way.mark:#x}/{marks.ROUTE_BITS:#x}")
            try:
                for version in (4, 6):
                    # `handed_over_flows.py` would restore an entry that the program `conntrack` deletes.
                    flows = await host_conntrack.listed(version, "-p", "udp", *as_client)
                    await host_conntrack.replace((entry, None) for entry in flows)
                    for selection in (as_client, as_server):
                        await commands.complete("conntrack", "-D", "-f", f"ipv{version}", *selection)
            except OSError as error:
                log.warning("connections of a link not deleted", link=way.interface, error=error)

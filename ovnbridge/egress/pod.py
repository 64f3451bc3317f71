"""Follows the plan file of a gateway pod, and reports the pod's readiness."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from ovnbridge.egress import kernel
from ovnbridge.egress.failover import Holder
from ovnbridge.egress.routing import Announcer
from ovnbridge.model.egress_plan import READY_PORT, Plan, decode
from ovnbridge.observe.log import logger

log = logger(__name__)

_POLL_SECONDS: Final = 0.25
_CHECK_SECONDS: Final = 1.0


class PlanFile:
    """The file that the kubelet replaces when the pod's annotation changes."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._text = b""

    async def changed(self) -> Plan:
        """Wait for the next valid plan. An invalid one is logged and has no effect."""
        while True:
            try:
                text = self._path.read_bytes()
            except FileNotFoundError:
                text = b""
            if text and text != self._text:
                self._text = text
                try:
                    return decode(text)
                except ValueError as error:
                    log.warning("ignoring an invalid plan", error=str(error))
            await asyncio.sleep(_POLL_SECONDS)


async def prepare(file: PlanFile) -> None:
    """Configure the network namespace and turn on forwarding. The pod is not a next hop until this has ended."""
    log.info("waiting for the plan: if this lasts, see the conditions of the VpcEgressGateway")
    plan = await file.changed()
    links = await kernel.find_links(plan)
    await kernel.configure(plan, links)
    kernel.enable_forwarding(plan, links)
    if plan.failover is not None:  # The controller routes to the pod before the next container has started.
        own = plan.failover.own.next_hops
        await kernel.announce(*await kernel.hold(plan, own), own)


async def serve(file: PlanFile) -> None:
    """Apply each plan until cancelled. Raises OSError, after which the kubelet restarts the container."""
    plan = await file.changed()
    links = await kernel.find_links(plan)
    holder, announcer = Holder(plan), Announcer(plan)
    await kernel.configure(plan, links)
    async with asyncio.TaskGroup() as group:
        group.create_task(holder.run())
        group.create_task(announcer.run())
        group.create_task(_readiness(holder, announcer))
        while True:
            plan = await file.changed()
            await kernel.configure(plan, links)
            holder.follow(plan)
            announcer.follow(plan)


async def _readiness(holder: Holder, announcer: Announcer) -> None:
    """Listen on `READY_PORT` while the uplink works and every BGP session is established."""
    server: asyncio.Server | None = None
    before: list[str] = []
    try:
        while True:
            down = await announcer.down()
            if down and down != before:
                log.warning("BGP sessions are not established", neighbours=",".join(down))
            before, ready = down, holder.healthy and not down
            if ready and server is None:
                server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", READY_PORT)
            elif not ready and server is not None:
                server.close()
                server = None
            await asyncio.sleep(_CHECK_SECONDS)
    finally:
        if server is not None:
            server.close()

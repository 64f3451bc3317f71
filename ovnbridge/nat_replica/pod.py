"""Takes orders from the node agent on an abstract Unix socket, which only this network namespace can reach."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from msgspec.structs import replace

from ovnbridge.model.egress_plan import Side
from ovnbridge.model.nat_gateway import SOCKET, Order, Standing, decode, encode
from ovnbridge.nat_replica.failover import Replica
from ovnbridge.nat_replica.speaker import Speaker
from ovnbridge.node.nat_gateway import addressing
from ovnbridge.observe.log import logger
from ovnbridge.programs import ToolError

log = logger(__name__)

_LONGEST_ORDER: Final = 1 << 24


class Program:
    """Starts its tasks with the first order. They keep running without the agent."""

    def __init__(self, tasks: asyncio.TaskGroup) -> None:
        self._tasks = tasks
        self._replica: Replica | None = None
        self._speaker: Speaker | None = None
        self._lock = asyncio.Lock()

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read one order, carry it out, and reply."""
        with contextlib.closing(writer), contextlib.suppress(OSError, ValueError):
            order = decode((await reader.readline()).decode(), Order)
            async with self._lock:
                try:
                    standing = await self._follow(order) if order else Standing(problem="its order is not valid")
                except (OSError, KeyError, ToolError) as error:
                    standing = Standing(problem=f"cannot use its interfaces: {error}")
            writer.write(f"{encode(standing)}\n".encode())
            await writer.drain()

    async def _follow(self, order: Order) -> Standing:
        if self._speaker is None:
            outside = await _outside(order)
            if order.plan.failover is not None:
                self._replica = Replica(order)
                self._tasks.create_task(self._replica.run(outside))
            self._speaker = Speaker(outside.addresses)
            self._tasks.create_task(self._speaker.run())
        standing = Standing(active=True)
        if (self._replica is None) != (order.plan.failover is None):
            return Standing(problem="the number of replicas has changed: delete the pod")
        if self._replica is not None:
            await self._replica.follow(order)
            standing = self._replica.standing()
        try:
            self._speaker.follow(order)
        except ValueError as error:
            return replace(standing, warning=f"cannot use bgpSpeaker: {error}")
        return replace(standing, warning=standing.warning or await self._speaker.warning())


async def _outside(order: Order) -> Side:
    """Return the addresses that the CNI plug-in gave to the external interface, and the default routes' next hops."""
    link = (await asyncio.to_thread(addressing.links))[order.outer]
    gateways = tuple(route.via for route in order.plan.routes if route.cidr.endswith("/0") and not route.inner)
    return Side(addresses=addressing.own_addresses(link), cidrs=(), gateways=gateways)


async def serve() -> None:
    """Serve the agent until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        server = await asyncio.start_unix_server(Program(tasks).answer, SOCKET, limit=_LONGEST_ORDER)
        log.info("waiting for the node agent: if this lasts, see the events of the VpcNatGateway")
        await server.serve_forever()

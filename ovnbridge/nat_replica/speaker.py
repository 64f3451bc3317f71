"""Announces a NAT gateway's EIPs with FRR's bgpd.

Two replicas both announce them, with a next hop that the active one holds. A failover thus needs no change in BGP.
"""

from __future__ import annotations

import asyncio
import hashlib

from msgspec.structs import replace

from ovnbridge.egress.routing import Announcer
from ovnbridge.model import address, egress_plan
from ovnbridge.model.egress_plan import Plan, Side
from ovnbridge.model.nat_gateway import Order


def plan_of(order: Order, own: tuple[str, ...]) -> Plan | None:
    """Return the announcer's plan for a pod with these external addresses. Raises ValueError."""
    bgp, failover = order.plan.speaker, order.plan.failover
    if bgp is None:
        return None
    if not own:
        raise ValueError("the pod has no own external address")
    v4, v6 = address.split(",".join(own))
    derived = ".".join(str(1 + byte % 223) for byte in hashlib.sha256(v6.encode()).digest()[:4])
    prefixes = tuple(str(address.network(host)) for host in order.announced)
    side = Side(addresses=failover.next_hops if failover else own, cidrs=(), gateways=())
    bgp = replace(bgp, router_id=bgp.router_id or v4 or derived, prefixes=prefixes)
    return egress_plan.decode(egress_plan.encode(Plan(internal=side, external=side, bgp=bgp)).encode())


class Speaker:
    """Runs an announcer while the orders have a speaker."""

    def __init__(self, own: tuple[str, ...]) -> None:
        self._own = own
        self._plan: Plan | None = None
        self._announcer: Announcer | None = None
        self._restart = asyncio.Event()

    def follow(self, order: Order) -> None:
        """Use an order. Raises ValueError."""
        before, self._plan = self._plan, plan_of(order, self._own)
        if (before and before.external) != (self._plan and self._plan.external):
            self._restart.set()
        elif self._plan != before and self._plan is not None and self._announcer is not None:
            self._announcer.follow(self._plan)

    async def warning(self) -> str:
        """Return the sessions that are not established, as a message, or ""."""
        if self._plan is None or self._plan.bgp is None:
            return ""
        down = ", ".join(await self._announcer.down() if self._announcer else self._plan.bgp.neighbours)
        return down and f"no BGP session with {down}: check that the router accepts {' and '.join(self._own)}"

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._restart.clear()
            self._announcer = Announcer(self._plan) if self._plan else None
            async with asyncio.TaskGroup() as tasks:
                task = tasks.create_task(self._announcer.run()) if self._announcer else None
                await self._restart.wait()
                if task is not None:
                    task.cancel()

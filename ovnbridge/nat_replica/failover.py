"""Holds `lanIp` and the EIPs while this replica is the active one."""

from __future__ import annotations

import asyncio
import time
from typing import Final

from ovnbridge.egress import uplink
from ovnbridge.model.egress_plan import Side
from ovnbridge.model.nat_gateway import Failover, Order, Standing
from ovnbridge.nat_replica.conntrackd import Conntrackd
from ovnbridge.nat_replica.election import Heartbeat, decide
from ovnbridge.nat_replica.heartbeats import Heartbeats
from ovnbridge.node.linux import packets
from ovnbridge.node.nat_gateway import addressing
from ovnbridge.observe.log import logger
from ovnbridge.programs import ToolError
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_START_SECONDS: Final = 3.0
"""The time that a new replica listens before it takes over."""
_RECOVERY_SECONDS: Final = 5.0
"""The time that an uplink still counts as lost. After a partition, the replica that was cut off thus gives way."""
_COMMIT_SECONDS: Final = 0.3
"""The longest wait for conntrackd before a takeover. The gateway drops TCP packets until their entry is there."""
_FIRST_SECONDS: Final = 0.1
_LAST_SECONDS: Final = 5.0
"""The pause between announcements doubles up to this. After that, only `lanIp` is announced, for OVN's virtual port."""


class Replica:
    """One of two replicas. It needs the agent only for a changed order."""

    def __init__(self, order: Order) -> None:
        self._order = order
        self._own = Heartbeat(sender=time.time_ns())
        self._elect, self._announce, self._moved, self._resync = (asyncio.Event() for _ in range(4))
        self._beats = Heartbeats(order.inner, order.outer, self._failover.key, self._elect.set)
        self._conntrackd = Conntrackd()
        self._committed = asyncio.Event()
        self._lock = asyncio.Lock()
        self._uplink_lost = float("-inf")
        self._held = False
        self._problem = ""

    @property
    def _failover(self) -> Failover:
        assert self._order.plan.failover is not None
        return self._order.plan.failover

    @property
    def _detection(self) -> float:
        return self._failover.interval * self._failover.multiplier / 1000

    async def follow(self, order: Order) -> None:
        """Use an order. The active replica has its addresses when this returns."""
        before, self._order = self._order, order
        if order.plan != before.plan:
            self._elect.set()
            if _sync_ends(order) != _sync_ends(before):
                self._moved.set()
        if order != before:
            await self._hold()

    def standing(self) -> Standing:
        """Return this replica's role, and what keeps it from taking over without a loss."""
        warning = self._conntrackd.problem
        if not self._own.uplink:
            warning = "the external gateway does not answer: check the node's external interface"
        elif not self._beats.heard_inside(max(self._detection, _START_SECONDS)):
            warning = "it does not hear the other replica in the VPC: check the tunnel between their nodes"
        return Standing(active=self._own.active, term=self._own.term, problem=self._problem, warning=warning)

    async def run(self, outside: Side) -> None:
        """Run until cancelled, and then ask the other replica to take over."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(uplink.watch(outside, self._on_uplink))
                tasks.create_task(self._run_conntrackd())
                tasks.create_task(self._switch_conntrackd())
                tasks.create_task(self._keep_addresses())
                await self._run_election()
        finally:
            self._own = self._own._replace(active=False, leaving=True)
            self._send()
            self._beats.close()
            await self._hold()

    def _on_uplink(self, works: bool) -> None:
        if not works:
            self._uplink_lost = time.monotonic()

    def _send(self) -> None:
        peer = self._order.plan.peer
        self._beats.send(self._own, peer.mac if peer else "")

    async def _run_election(self) -> None:
        began, due, inside = time.monotonic(), 0.0, False
        roles: dict[int, bool] = {}
        while True:
            heard, now, before = self._beats.heard(self._detection), time.monotonic(), self._own
            self._elect.clear()
            own = before._replace(
                uplink=now - self._uplink_lost > _RECOVERY_SECONDS, preferred=self._order.plan.own.preferred
            )
            starting = now - began < max(_START_SECONDS, self._detection)
            self._own = decide(own, [one for one in heard if one.sender != own.sender], starting=starting)
            if self._own != before or now >= due:
                self._send()
                due = now + self._failover.interval / 1000 * 0.9  # the last frame must arrive before the deadline
            if self._own.active != before.active:
                log.info("replica is active" if self._own.active else "replica is standby", term=self._own.term)
                self._committed.clear()
                self._resync.set()
            was_inside, inside = inside, self._beats.heard_inside(self._detection)
            if inside and not was_inside and not self._own.active:
                self._resync.set()
            # A replica that was cut off has announced the addresses too.
            previous, roles = roles, {one.sender: one.active for one in (self._own, *heard)}
            if roles != previous or inside != was_inside:
                self._announce.set()
            await wait_for_event(self._elect, min(due - now, self._beats.expiry(self._detection)))

    async def _run_conntrackd(self) -> None:
        while True:
            self._moved.clear()
            async with asyncio.TaskGroup() as tasks:
                ends = _sync_ends(self._order)
                task = tasks.create_task(self._conntrackd.run(self._order.inner, *ends)) if ends else None
                await self._moved.wait()
                if task is not None:
                    task.cancel()

    async def _switch_conntrackd(self) -> None:
        while True:
            await self._resync.wait()
            self._resync.clear()
            if self._own.active:
                await self._conntrackd.commit()
                self._committed.set()
                await self._conntrackd.publish()
            else:
                await self._conntrackd.follow()

    async def _keep_addresses(self) -> None:
        pause = _FIRST_SECONDS
        while True:
            self._announce.clear()
            await self._hold(again=True, outside=pause < _LAST_SECONDS)
            await wait_for_event(self._announce, pause)
            pause = _FIRST_SECONDS if self._announce.is_set() else min(2 * pause, _LAST_SECONDS)

    async def _hold(self, *, again: bool = False, outside: bool = False) -> None:
        """Add or remove the addresses. `again` announces `lanIp` even if it is not new, and `outside` the EIPs."""
        async with self._lock:
            takes_over, self._held = self._own.active and not self._held, self._own.active
            try:
                if takes_over:
                    await wait_for_event(self._committed, _COMMIT_SECONDS)
                    await asyncio.to_thread(self._attract)
                await asyncio.to_thread(_set_addresses, self._order, self._own.active, again, outside)
            except (ToolError, OSError) as error:
                self._problem = f"cannot set the addresses: {error}"
            else:
                self._problem = ""

    def _attract(self) -> None:
        """Announce the addresses before a busy node has run `ip`. Forwarding does not need them on the links."""
        order = self._order
        outside = [*self._failover.next_hops, *(text.partition("/")[0] for text in order.addresses)]
        for link, hosts in ((order.inner, order.plan.lan), (order.outer, outside)):
            packets.announce("", link, self._beats.mac(link), hosts)


def _set_addresses(order: Order, active: bool, inside_again: bool, outside_again: bool) -> None:
    links = addressing.links()
    if not {order.inner, order.outer} <= links.keys():
        raise ToolError("an interface is missing: delete the pod")
    failover = order.plan.failover
    outside = {*order.addresses, *_prefixes(failover.next_hops if failover else ())} if active else set()
    addressing.set_addresses(outside, links[order.outer], again=outside_again)
    addressing.set_addresses(_prefixes(order.plan.lan if active else ()), links[order.inner], again=inside_again)


def _prefixes(hosts: tuple[str, ...]) -> set[str]:
    return {f"{host}/{128 if ':' in host else 32}" for host in hosts}


def _sync_ends(order: Order) -> tuple[str, str] | None:
    """Return the addresses of this replica and of the other one, or None while one has none."""
    own, peer = order.plan.own, order.plan.peer
    return (own.lan[0], peer.lan[0]) if peer is not None and own.lan and peer.lan else None

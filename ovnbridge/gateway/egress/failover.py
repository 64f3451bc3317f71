"""Keeps a replica's floating next hops in line with its uplink, and with its BFD sessions to the other replicas.

**The problem.** A VPC's router spreads connections over the next hops of an egress gateway by a hash. The controller
removes the next hop of a failed replica, but learns of a lost node only when Kubernetes does, after tens of seconds.
The failed node may also be the one that ran the controller or the API server.

**The invariant.** Each next hop of the router is a floating address, and is assigned to a replica that works. Every
replica runs BFD to all others, and computes its share by the same rule (`election.py`). So the replicas fail over
without a change of the router, and need neither the API server nor the controller.

**Example.** The replicas a, b and c each have their own next hops, and the node of b loses power. Both a and c see its
session expire, and both compute that c is the successor of b. c assigns b's next hops and announces them by ARP, so
the router sends those packets to c. The connections through b end, and those through a and c continue.

A replica that terminates, or whose external gateway does not answer, sends AdminDown, so that the others take over at
once. A replica that has lost most of its peers is probably the one that is cut off. It then takes no next hops over
and announces none, so that it cannot attract the traffic of the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from ovnbridge.gateway.common import uplink
from ovnbridge.gateway.common.floating import FloatingAddresses, host_prefixes
from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.gateway.egress.election import Peer, assign
from ovnbridge.model.egress_plan import Failover, Plan, Side
from ovnbridge.node.linux import bfd
from ovnbridge.observe.log import logger

log = logger(__name__)

_START_SECONDS: Final = 10.0
"""The time that a new session gets to come up. The kubelets do not update their pods' plans at the same moment."""


class Sessions(bfd.Endpoint):
    """The BFD sessions of one replica. `changed` is called when an entry of `states` changes."""

    def __init__(self, failover: Failover, changed: Callable[[], None]) -> None:
        super().__init__(bfd.open_sockets(failover.own.address), _timers(failover))
        self.states: dict[str, Peer] = {}
        self._changed = changed
        self.follow(failover)

    def follow(self, failover: Failover) -> None:
        """Open and close sessions to match a plan. Changed timers restart the sessions without a failover."""
        self.peers = {peer.address for peer in failover.peers}
        for peer in list(self.states):
            if peer not in self.peers or self.timers != _timers(failover):
                del self.states[peer]
                self._forget(peer)
        self.timers = _timers(failover)
        for peer in self.peers - self.states.keys():
            self.states[peer] = Peer.STARTING
            self.sessions[peer] = bfd.Session(self.timers)
            self._schedule(peer, "expire", _START_SECONDS, self._expire)
            self._transmit(peer)

    def withdraw(self, *, withdrawn: bool) -> None:
        """Start or stop sending AdminDown, on which the other replicas take over at once."""
        if withdrawn != self._admin_down:
            self._admin_down = withdrawn
            for peer in self.sessions:
                self._transmit(peer)

    def _receive(self, peer: str, packet: bfd.Control) -> None:
        super()._receive(peer, packet)
        # A peer that sends any other state is alive and has its own next hops, even if the session restarts.
        self._set(peer, Peer.WITHDRAWN if packet.state == bfd.ADMIN_DOWN else Peer.UP)

    def _expire(self, peer: str) -> None:
        self.sessions[peer] = bfd.Session(self.timers)
        self._set(peer, Peer.SILENT)

    def _set(self, peer: str, state: Peer) -> None:
        if self.states[peer] is not state:
            self.states[peer] = state
            log.info("replica changed state", replica=peer, state=state.value)
            self._changed()


def _timers(failover: Failover) -> bfd.Timers:
    return bfd.Timers(failover.min_tx * 1000, failover.min_rx * 1000, failover.multiplier)


class EgressFailover:
    """Assigns next hops on the interface `inner`. Without `failover` in the plan, it assigns none."""

    def __init__(self, plan: Plan, inner: str) -> None:
        self.healthy = True
        self._inner = inner
        self._addresses = FloatingAddresses(inner)
        self._uplink = Restarter(self._watch_uplink)
        self._sessions: Sessions | None = None
        self._changed = asyncio.Event()
        self.follow(plan)

    def follow(self, plan: Plan) -> None:
        """Use a changed plan."""
        self._plan = plan
        self._uplink.follow((plan.external, plan.evpn is not None) if plan.failover else None)
        self._changed.set()

    async def run(self) -> None:
        """Run until cancelled, and then ask the other replicas to take over."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._addresses.run())
                tasks.create_task(self._uplink.run())
                while True:
                    await self._changed.wait()
                    self._changed.clear()
                    await self._reassign(self._plan.failover)
        finally:
            self._leave()

    async def _watch_uplink(self, settings: tuple[Side, bool]) -> None:
        external, has_evpn = settings  # EVPN sends nothing through the subnet's gateway, which need not exist.
        await uplink.watch(external, self._on_uplink, optional=has_evpn)

    def _on_uplink(self, works: bool) -> None:
        if works != self.healthy:
            self.healthy = works
            log.warning("the external gateway answers again" if works else "the external gateway does not answer")
            self._changed.set()

    async def _reassign(self, failover: Failover | None) -> None:
        if failover is None:
            self.healthy = True  # Nothing watches the uplink now.
            self._leave()
            await self._addresses.follow({self._inner: set()}, moved=False)
            return
        self._sessions = self._sessions or Sessions(failover, self._changed.set)
        self._sessions.follow(failover)
        self._sessions.withdraw(withdrawn=not self.healthy)
        next_hops, announces = assign(failover, self._sessions.states, healthy=self.healthy)
        prefixes = {self._inner: host_prefixes(next_hops)}
        await self._addresses.follow(prefixes, moved=True, silent=not announces)
        log.info("holding next hops", addresses=",".join(sorted(next_hops)), announced=announces)

    def _leave(self) -> None:
        if self._sessions is not None:
            self._sessions.withdraw(withdrawn=True)
            self._sessions.close()
            self._sessions = None

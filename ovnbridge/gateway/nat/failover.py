"""Assigns `lanIp` and the EIPs while this replica is the active one, and keeps it ready to become that.

**The problem.** A NAT gateway translates each connection by an entry in the kernel's connection tracker. Both
directions must therefore pass one replica, and a replica that takes over needs the other's entries, or it drops all
open TCP connections. The failover must also work while the API server and the controller are down.

**The invariant.** Only the active replica has the addresses, and it loads the other's connections before it assigns
them. The replicas elect the active one among themselves (`heartbeats.py`, `election.py`). conntrackd copies the active
replica's entries into a cache on the standby. A commit writes that cache into the kernel, which takes time. So the
standby begins the commit when the active replica is merely late.

**Example**, with the default heartbeat of 250 ms and a detection time of three heartbeats:

      0 ms  the last heartbeat arrives, and the active replica's node loses power
    375 ms  the standby is PREPARING, and starts the commit
    750 ms  the standby becomes ACTIVE. It waits for the commit, at most `_COMMIT_SECONDS`
            it assigns the addresses, and announces them by ARP and neighbour discovery

If a heartbeat arrives in between, the standby stays one and copies the connections again. A replica that terminates
sends a last heartbeat with `leaving`, so the other does not wait for the detection time.

Both replicas are active during a partition of both links. When they hear each other again, the one with the lower rank
gives way. The other announces the addresses again, because neighbours may have learnt the wrong MAC address.
"""

from __future__ import annotations

import asyncio
import enum
import math
import time
from typing import Final

from ovnbridge.gateway.common import uplink
from ovnbridge.gateway.common.floating import FloatingAddresses, host_prefixes
from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.gateway.nat.conntrackd import Conntrackd
from ovnbridge.gateway.nat.election import Heartbeat, decide
from ovnbridge.gateway.nat.heartbeats import Heartbeats
from ovnbridge.model.egress_plan import Side
from ovnbridge.model.nat_gateway import ReplicaConfig, ReplicaStatus
from ovnbridge.observe.log import logger
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_START_SECONDS: Final = 3.0
"""The time that a new replica listens before it takes over."""
_RECOVERY_SECONDS: Final = 5.0
"""The time that an uplink still counts as lost. After a partition, the replica that was cut off thus gives way."""
_COMMIT_SECONDS: Final = 0.3
"""The longest time that a takeover gives to the commit. The gateway drops TCP packets until their entry is there."""
_FALSE_ALARM_SECONDS: Final = 15.0
"""The least time between two commits that no takeover follows, so that they add little to a node's overload."""
_RETRY_SECONDS: Final = 1.0
_RESYNC_SECONDS: Final = 300.0


class Role(enum.Enum):
    """What a replica does with the other's connections."""

    STANDBY = enum.auto()
    PREPARING = enum.auto()
    """The active replica has been silent for half the detection time. A commit that starts now ends in time."""
    ACTIVE = enum.auto()


class ConnectionSync:
    """Gives conntrackd the commands of a role, and repeats those that fail."""

    def __init__(self, conntrackd: Conntrackd) -> None:
        self.committed = asyncio.Event()
        self._conntrackd = conntrackd
        self._role = Role.STANDBY
        self._changed = asyncio.Event()
        self._prepared_at = -math.inf

    def follow(self, role: Role, *, resync: bool) -> None:
        """Take a role. With `resync`, a standby requests all connections again."""
        if role is Role.PREPARING and self._role is not Role.PREPARING:
            if time.monotonic() - self._prepared_at < _FALSE_ALARM_SECONDS:
                return
            self._prepared_at = time.monotonic()
        if role is not self._role or (resync and role is Role.STANDBY):
            self._role = role
            self._changed.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._changed.clear()
            role = self._role  # a change of role from here on takes effect in the next pass
            if role is Role.STANDBY:
                self.committed.clear()
                succeeded = await self._conntrackd.follow()
                await wait_for_event(self._changed, _RESYNC_SECONDS if succeeded else _RETRY_SECONDS)
                continue
            if not self.committed.is_set():
                deadline = asyncio.get_running_loop().call_later(_COMMIT_SECONDS, self.committed.set)
                await self._conntrackd.commit()
                deadline.cancel()
                self.committed.set()
            # The first pause leaves the CPU and the network to the takeover.
            while not await wait_for_event(self._changed, _RETRY_SECONDS):
                if role is Role.ACTIVE and await self._conntrackd.publish():
                    await self._changed.wait()


class NatFailover:
    """One of two replicas. It needs the agent only for a changed configuration."""

    def __init__(self, config: ReplicaConfig) -> None:
        assert config.plan.failover is not None
        self._config = config
        self._settings = config.plan.failover
        self._own = Heartbeat(sender=time.time_ns())
        self._started_at = time.monotonic()
        self._uplink_lost_at = -math.inf
        self._input_changed = asyncio.Event()
        self._roles_changed = asyncio.Event()
        self._heartbeats = Heartbeats(config.inner, config.outer, self._settings.key, self._input_changed.set)
        self._addresses = FloatingAddresses(config.inner)
        self._has_addresses = False
        self._conntrackd = Conntrackd()
        self._sync = ConnectionSync(self._conntrackd)
        self._daemon: Restarter[tuple[str, str, str]] = Restarter(lambda ends: self._conntrackd.run(*ends))
        self._daemon.follow(_sync_ends(config))
        self.uplink: Restarter[Side] = Restarter(lambda outside: uplink.watch(outside, self._on_uplink))

    async def follow(self, config: ReplicaConfig) -> None:
        """Use a configuration. The active replica has its addresses when this returns."""
        if config != self._config and config.plan.failover is not None:
            self._config = config
            self._settings = config.plan.failover
            self._daemon.follow(_sync_ends(config))
            self._input_changed.set()
            await self._assign_addresses(moved=False)
        # A takeover adds the addresses only after the commit, and the status must not report it before.
        while self._own.active and not self._has_addresses:
            await self._assign_addresses(moved=False)

    def status(self) -> ReplicaStatus:
        """Return this replica's role, and what keeps it from taking over without a loss."""
        state = self._own
        warning = self._conntrackd.problem
        if not state.uplink:
            warning = "the external gateway does not answer: check the node's external interface"
        elif not self._heartbeats.heard_inside(max(self._detection_seconds, _START_SECONDS)):
            warning = "it does not hear the other replica in the VPC: check the tunnel between their nodes"
        return ReplicaStatus(active=state.active, term=state.term, problem=self._addresses.problem, warning=warning)

    async def run(self) -> None:
        """Run until cancelled, and then ask the other replica to take over."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for part in (self.uplink, self._daemon, self._sync, self._addresses):
                    tasks.create_task(part.run())
                tasks.create_task(self._run_election())
                while True:
                    await self._roles_changed.wait()
                    self._roles_changed.clear()
                    await self._assign_addresses(moved=True)
        finally:
            self._own = self._own._replace(active=False, leaving=True)
            self._send()
            self._heartbeats.close()
            await self._assign_addresses(moved=False)

    @property
    def _detection_seconds(self) -> float:
        return self._settings.interval * self._settings.multiplier / 1000

    def _on_uplink(self, works: bool) -> None:
        if not works:
            self._uplink_lost_at = time.monotonic()

    def _send(self) -> None:
        peer = self._config.plan.peer
        self._heartbeats.send(self._own, peer.mac if peer else "")

    async def _run_election(self) -> None:
        """Decide the role again at each heartbeat, input or time-out, and send this replica's heartbeats."""
        next_heartbeat = 0.0
        previous_view = None
        while True:
            heard = [
                beat for beat in self._heartbeats.heard(self._detection_seconds) if beat.sender != self._own.sender
            ]
            self._input_changed.clear()
            before = self._own
            self._own = self._decide(heard)
            if self._own.active != before.active:
                log.info("replica is active" if self._own.active else "replica is standby", term=self._own.term)
            if self._own != before or time.monotonic() >= next_heartbeat:
                self._send()
                # The last frame of the detection time must arrive before that time ends.
                next_heartbeat = time.monotonic() + 0.9 * self._settings.interval / 1000
            # A replica that was cut off has announced the addresses too, and has missed connections.
            roles = {beat.sender: beat.active for beat in (self._own, *heard)}
            view = roles, self._heartbeats.heard_inside(self._detection_seconds)
            if view != previous_view:
                self._roles_changed.set()
            until_late = self._heartbeats.expiry(self._detection_seconds / 2)
            role = Role.PREPARING if until_late <= 0 else Role.STANDBY
            self._sync.follow(Role.ACTIVE if self._own.active else role, resync=view != previous_view)
            previous_view = view
            until_timeout = until_late if until_late > 0 else self._heartbeats.expiry(self._detection_seconds)
            wait_seconds = min(until_timeout, next_heartbeat - time.monotonic())
            await wait_for_event(self._input_changed, wait_seconds)

    def _decide(self, heard: list[Heartbeat]) -> Heartbeat:
        has_uplink = time.monotonic() - self._uplink_lost_at > _RECOVERY_SECONDS
        starting = time.monotonic() - self._started_at < max(_START_SECONDS, self._detection_seconds)
        state = self._own._replace(uplink=has_uplink, preferred=self._config.plan.own.preferred)
        return decide(state, heard, starting=starting)

    async def _assign_addresses(self, *, moved: bool) -> None:
        if self._own.active:
            await wait_for_event(self._sync.committed, _COMMIT_SECONDS)
        active = self._own.active
        await self._addresses.follow(floating_addresses(self._config, active=active), moved=moved)
        self._has_addresses = active


def floating_addresses(config: ReplicaConfig, *, active: bool) -> dict[str, set[str]]:
    """Return a replica's floating addresses by interface."""
    if not active or config.plan.failover is None:
        return {config.inner: set(), config.outer: set()}
    next_hops = host_prefixes(config.plan.failover.next_hops)
    return {config.inner: host_prefixes(config.plan.lan), config.outer: {*config.addresses, *next_hops}}


def _sync_ends(config: ReplicaConfig) -> tuple[str, str, str] | None:
    """Return conntrackd's interface and the addresses of both replicas, or None while one has no address."""
    local = config.plan.own
    peer = config.plan.peer
    if peer and local.lan and peer.lan:
        return config.inner, local.lan[0], peer.lan[0]
    return None

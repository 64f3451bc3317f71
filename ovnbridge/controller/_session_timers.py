"""Measures how long the BFD session of each external port stays in one state. Units cannot read the clock."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.options import options_of
from ovnbridge.compile.vpcs import failover
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.retry import wait_for_event


class _Timer(NamedTuple):
    state: failover.Session
    deadline: float


class SessionTimers:
    """Fills the World table `failover.TIMED_OUT`. `now` returns seconds."""

    def __init__(self, *, engine: Engine, wake: Callable[[], None], now: Callable[[], float]) -> None:
        self._engine = engine
        self._wake = wake
        self._now = now
        self._timers: dict[str, _Timer] = {}
        self._changed = asyncio.Event()

    def sessions_changed(self) -> None:
        """Start a timer for each session that has entered a state with a timeout, and stop the others."""
        world = self._engine.world
        retry_seconds = options_of(Reader(self._engine), GatewayOptions).gateway_retry_interval / 1000
        for key, timer in list(self._timers.items()):
            if world.get(failover.SESSIONS, key) != timer.state:
                del self._timers[key]
                world.put(failover.TIMED_OUT, key, None)
        for key in world.keys(failover.SESSIONS):
            state = world.get(failover.SESSIONS, key) or failover.Session()
            seconds = failover.timeout(state, retry_seconds)
            if seconds is not None and key not in self._timers:
                self._timers[key] = _Timer(state, self._now() + seconds)
        self._changed.set()

    def expire(self) -> float | None:
        """Publish the timeouts that have passed. Return the seconds until the next one, or None."""
        now = self._now()
        remaining = []
        for key, timer in self._timers.items():
            if timer.deadline > now:
                remaining.append(timer.deadline - now)
            elif self._engine.world.put(failover.TIMED_OUT, key, timer.state):
                self._wake()
        return min(remaining, default=None)

    async def run(self) -> None:
        """Publish timeouts until cancelled."""
        while True:
            self._changed.clear()
            await wait_for_event(self._changed, self.expire())

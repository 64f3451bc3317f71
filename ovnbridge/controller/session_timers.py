"""Measures how long the BFD session of each external port stays in one state. Units cannot read the clock."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.options import options_of
from ovnbridge.compile.vpcs import failover
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.retry import wait_for_event

_WAKEUPS_AFTER: Final = (1 / 3, 2 / 3)
"""The parts of the retry interval after which a session that is not up yet gets a wakeup (`session_wakeups.py`)."""


class _Timer(NamedTuple):
    state: failover.Session
    deadline: float
    wakeups: list[float]
    """The times of the remaining wakeups, in ascending order."""


class SessionTimers:
    """Fills the World table `failover.TIMED_OUT`. `now` returns seconds."""

    def __init__(self, *, engine: Engine, wake: Callable[[], None], now: Callable[[], float]) -> None:
        self._engine = engine
        self._wake = wake
        self._now = now
        self._timers: dict[str, _Timer] = {}
        self._changed = asyncio.Event()
        self._wakeup_listeners: list[Callable[[str], None]] = []

    def on_wakeup(self, listener: Callable[[str], None]) -> None:
        """Call `listener` with the key of each session whose status ovn-controller should write now."""
        self._wakeup_listeners.append(listener)

    def sessions_changed(self, keys: Iterable[str] | None = None) -> None:
        """Start a timer for each session that has entered a state with a timeout, and stop the others.

        `keys` limits this to some sessions.
        """
        world = self._engine.world
        retry_seconds = options_of(Reader(self._engine), GatewayOptions).gateway_retry_interval / 1000
        for key in [*self._timers, *world.keys(failover.SESSIONS)] if keys is None else keys:
            state = world.get(failover.SESSIONS, key) or failover.Session()
            if key in self._timers and self._timers[key].state != state:
                del self._timers[key]
                world.put(failover.TIMED_OUT, key, None)
            seconds = failover.timeout(state, retry_seconds)
            if seconds is None or key in self._timers:
                continue
            now = self._now()
            parts = _WAKEUPS_AFTER if state.status in failover.NOT_UP else ()
            self._timers[key] = _Timer(state, now + seconds, [now + part * retry_seconds for part in parts])
        self._changed.set()

    def expire(self) -> float | None:
        """Publish the wakeups and timeouts that are due. Return the seconds until the next one, or None."""
        now = self._now()
        remaining: list[float] = []
        for key, timer in self._timers.items():
            while timer.wakeups and timer.wakeups[0] <= now:
                del timer.wakeups[0]
                for listener in self._wakeup_listeners:
                    listener(key)
            remaining.extend(wakeup - now for wakeup in timer.wakeups)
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

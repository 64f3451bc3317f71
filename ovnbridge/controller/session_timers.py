"""Measures the timeouts of `compile/vpcs/failover`, and makes ovn-controller report a session before they end.

Units cannot read the clock. So a timer starts when a BFD session enters a state. If the state is the same at the
timer's end, `SessionTimers` stores it in a World table, and the unit takes that as the event "timeout".

ovn-controller delays writing a session's status for up to 5 s after its last write, unless an update of SB wakes its
main loop. The default `--gateway-retry-interval` is shorter. In a quiet cluster, the port would leave a working chassis
at each try. So `SessionWakeups` updates the session's row in SB while the timer runs.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from ovnbridge.compile.nodes.gateway_config import GatewayOptions
from ovnbridge.compile.options import options_of
from ovnbridge.compile.vpcs.failover import states
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.commit.fenced import FencedDatabase
from ovnbridge.ovsdb.errors import OvsdbError
from ovnbridge.retry import wait_for_event

_WAKEUPS_AFTER: Final = (1 / 3, 2 / 3)
"""The parts of the retry interval after which a session that is not up yet gets a wakeup."""
log = logger(__name__)

_WOKEN_AT: Final = "woken-at"
"""The key in the external_ids of SB's BFD row. Nothing reads it: only the update matters."""


class _Timer(NamedTuple):
    state: states.Session
    deadline: float
    wakeups: list[float]
    """The times of the remaining wakeups, in ascending order."""


class SessionTimers:
    """Fills the World table `states.TIMED_OUT`. `now` returns seconds."""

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
        for key in [*self._timers, *world.keys(states.SESSIONS)] if keys is None else keys:
            state = world.get(states.SESSIONS, key) or states.Session()
            if key in self._timers and self._timers[key].state != state:
                del self._timers[key]
                world.put(states.TIMED_OUT, key, None)
            seconds = states.timeout(state, retry_seconds)
            if seconds is None or key in self._timers:
                continue
            now = self._now()
            parts = _WAKEUPS_AFTER if state.status in states.NOT_UP else ()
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
            elif self._engine.world.put(states.TIMED_OUT, key, timer.state):
                self._wake()
        return min(remaining, default=None)

    async def run(self) -> None:
        """Publish timeouts until cancelled."""
        while True:
            self._changed.clear()
            await wait_for_event(self._changed, self.expire())


class SessionWakeups:
    """Updates the SB rows of the requested sessions. `timeout` is that of a transaction, in seconds."""

    def __init__(self, southbound: FencedDatabase, *, timeout: float) -> None:
        self._southbound = southbound
        self._timeout = timeout
        self._sessions: set[str] = set()
        self._requested = asyncio.Event()

    def request(self, session_key: str) -> None:
        """Queue an update of the session with this `states.session_key`."""
        self._sessions.add(session_key)
        self._requested.set()

    async def run(self) -> None:
        """Write the queued updates until cancelled. A failed one is not repeated, as its moment has passed."""
        while True:
            await self._requested.wait()
            self._requested.clear()
            sessions, self._sessions = self._sessions, set()
            try:
                await self._southbound.transact([_update(key) for key in sessions], timeout=self._timeout)
            except OvsdbError as error:
                log.warning("cannot wake ovn-controller for BFD sessions", sessions=sorted(sessions), error=str(error))


def _update(session_key: str) -> dict[str, Any]:
    port, _, address = session_key.rpartition(" ")
    return {
        "op": "mutate",
        "table": "BFD",
        "where": [["logical_port", "==", port], ["dst_ip", "==", address]],
        "mutations": [
            ["external_ids", "delete", ["set", [_WOKEN_AT]]],
            ["external_ids", "insert", ["map", [[_WOKEN_AT, str(time.time())]]]],
        ],
    }

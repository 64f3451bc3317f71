"""Keeps a replica's floating next hops in line with its BFD sessions and its uplink."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from ovnbridge.egress import kernel, uplink
from ovnbridge.egress.election import duty
from ovnbridge.egress.sessions import Sessions
from ovnbridge.model.egress_plan import Plan
from ovnbridge.observe.log import logger

log = logger(__name__)

_FIRST_SECONDS: Final = 0.1
_LAST_SECONDS: Final = 5.0
"""The pause between announcements doubles up to this. OVN can miss one that precedes the virtual port's flows."""


class Holder:
    """Holds and announces next hops. Without `failover` in the plan, it holds none."""

    def __init__(self, plan: Plan) -> None:
        self.healthy = True
        self._plan = plan
        self._changed = asyncio.Event()
        self._sessions: Sessions | None = None

    def follow(self, plan: Plan) -> None:
        """Use a changed plan."""
        self._plan = plan
        self._changed.set()

    async def run(self) -> None:
        """Run until cancelled, and then ask the other replicas to take over."""
        watcher: asyncio.Task[None] | None = None
        try:
            while True:
                self._changed.clear()
                if self._plan.failover is not None:
                    watcher = watcher or asyncio.create_task(uplink.watch(self._plan.external, self._report))
                await self._serve()
        finally:
            if watcher is not None:
                watcher.cancel()
            if self._sessions is not None:
                self._sessions.withdraw(withdrawn=True)
                self._sessions.close()

    def _report(self, healthy: bool) -> None:
        if healthy != self.healthy:
            self.healthy = healthy
            log.warning("the external gateway answers again" if healthy else "the external gateway does not answer")
            self._changed.set()

    async def _serve(self) -> None:
        """Apply the current duty, and repeat its announcement until something changes."""
        plan, failover = self._plan, self._plan.failover
        if failover is None:
            if self._sessions is not None:
                self._sessions.close()
                self._sessions = None
            await kernel.hold(plan, ())
            await self._changed.wait()
            return
        self._sessions = self._sessions or Sessions(failover, self._changed.set)
        self._sessions.follow(failover)
        self._sessions.withdraw(withdrawn=not self.healthy)
        next_hops, announces = duty(failover, self._sessions.states, healthy=self.healthy)
        link, mac = await kernel.hold(plan, next_hops)
        log.info("holding next hops", addresses=",".join(sorted(next_hops)), announced=announces)
        pause = _FIRST_SECONDS
        while not self._changed.is_set():
            if announces:
                try:
                    await kernel.announce(link, mac, next_hops)
                except OSError as error:
                    log.warning("cannot announce the next hops", error=error)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._changed.wait()
            pause = min(2 * pause, _LAST_SECONDS)

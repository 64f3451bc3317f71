"""Measures the time since each virtual machine's switch-over for `compile/pods/machine_endpoints.py`.

Units cannot read the clock. The time counts from when this controller first sees the switch-over, so the clocks of
nodes do not matter.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from ovnbridge.compile.pods.machine_endpoints import RECENTLY_MOVED, SETTLE_SECONDS
from ovnbridge.compile.pods.migration import has_resumed
from ovnbridge.engine.world import World
from ovnbridge.model.kubevirt import VirtualMachineInstance
from ovnbridge.retry import wait_for_event


def _resumed_by(instance: object) -> str:
    """Return the UID of the migration in whose target a guest runs, or ""."""
    state = instance.status.migration_state if isinstance(instance, VirtualMachineInstance) else None
    return state.migration_uid if state and has_resumed(state) else ""


class SwitchOvers:
    """Fills the World table `RECENTLY_MOVED`. `now` returns seconds."""

    def __init__(self, *, world: World, wake: Callable[[], None], now: Callable[[], float]) -> None:
        self._world = world
        self._wake = wake
        self._now = now
        self._deadlines: dict[str, float] = {}
        self._changed = asyncio.Event()

    def observe(self, key: str, instance: object) -> object:
        """Record an added, changed or deleted instance before the World has it. Return the instance."""
        if _resumed_by(instance) not in ("", _resumed_by(self._world.get("VirtualMachineInstance", key))):
            self._deadlines[key] = self._now() + SETTLE_SECONDS
            self._world.put(RECENTLY_MOVED, key, True)
            self._changed.set()
        return instance

    def expire(self) -> float | None:
        """Process the deadlines that have passed. Return the seconds until the next one, or None."""
        now = self._now()
        for key in [key for key, deadline in self._deadlines.items() if deadline <= now]:
            del self._deadlines[key]
            self._world.put(RECENTLY_MOVED, key, None)
            self._wake()
        return min((deadline - now for deadline in self._deadlines.values()), default=None)

    async def run(self) -> None:
        """Process deadlines until cancelled."""
        while True:
            self._changed.clear()
            await wait_for_event(self._changed, self.expire())

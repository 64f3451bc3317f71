"""Remembers the Services that have just listed an address twice, as they do for a migrating machine.

This node serves such a Service in place of kube-proxy (`compile/before_kube_proxy.py`). It must go on for a while
after the second entry has left the slice, because kube-proxy may still have the rules for both.
"""

from __future__ import annotations

import asyncio
from typing import Final

from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.before_kube_proxy import RECENTLY_REPEATED, repeating_services
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.retry import wait_for_event

KEPT_SECONDS: Final = 30.0
"""kube-proxy writes all its rules at least this often."""


class RepeatedEndpoints:
    """Fills the World table `RECENTLY_REPEATED`."""

    def __init__(self, *, cluster: ClusterView, machine: Machine) -> None:
        self._cluster = cluster
        self._machine = machine
        self._changed = asyncio.Event()
        machine.subscribe(self._changed.set)

    async def run(self) -> None:
        """Follow the Services until cancelled."""
        repeating: frozenset[str] = frozenset()
        kept_until: dict[str, float] = {}
        while True:
            if kept_until:
                await wait_for_event(self._changed, min(kept_until.values()) - asyncio.get_running_loop().time())
            else:
                await self._changed.wait()
            self._changed.clear()
            now = asyncio.get_running_loop().time()
            before, repeating = repeating, self._machine.ask(repeating_services)
            kept_until = {key: until for key, until in kept_until.items() if until > now}
            kept_until |= dict.fromkeys(before - repeating, now + KEPT_SECONDS)
            if self._cluster.world.replace(RECENTLY_REPEATED, dict.fromkeys((*repeating, *kept_until), True)):
                self._machine.wake()

"""Announces a gateway's sources with FRR's bgpd, with the pod's external address as their next hop or VTEP."""

from __future__ import annotations

import asyncio
import os
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge.bgp.configuration import NextHop, Settings, Vpn
from ovnbridge.bgp.frr import Engine, VtyError
from ovnbridge.egress.vpn import VRF
from ovnbridge.model.address import split
from ovnbridge.model.egress_plan import Bgp, Evpn, Plan
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0
_RESTART_SECONDS: Final = 120
"""FRR's default for graceful restart."""


def _vpn(evpn: Evpn) -> Vpn:
    """Give each replica its own route distinguisher, so that a route reflector keeps the routes of all."""
    return Vpn(VRF, evpn.vni, f"{evpn.endpoint}:{evpn.vni & 0xFFFF}", evpn.route_targets)


def _settings(bgp: Bgp) -> Settings:
    return Settings(
        local_as=bgp.local_as,
        neighbour_as=bgp.neighbour_as,
        neighbours=bgp.neighbours,
        router_id=bgp.router_id,
        password=bgp.password,
        hold_time=bgp.hold_time,
        keepalive_time=bgp.keepalive_time,
        connect_time=bgp.connect_time,
        restart_time=_RESTART_SECONDS if bgp.graceful_restart else 0,
        multihop=255 if bgp.multihop else 1,
        vpn=_vpn(bgp.evpn) if bgp.evpn else None,
    )


class Announcer:
    """Runs bgpd while the plan has `bgp`. Changed prefixes keep the sessions, and changed settings restart them."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._changed, self._restart = asyncio.Event(), asyncio.Event()
        self._engine: Engine | None = None

    def follow(self, plan: Plan) -> None:
        """Use a changed plan."""
        before, self._plan = self._plan.bgp, plan
        if (before and _settings(before)) != (plan.bgp and _settings(plan.bgp)):
            self._restart.set()
        self._changed.set()

    async def down(self) -> list[str]:
        """Return the neighbours without an established session."""
        bgp, sessions = self._plan.bgp, await self._engine.sessions() if self._engine else {}
        return [
            peer for peer in (bgp.neighbours if bgp else ()) if sessions.get(peer, {}).get("bgpState") != "Established"
        ]

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._restart.clear()
            async with asyncio.TaskGroup() as group:
                task = group.create_task(self._announce())
                await self._restart.wait()
                task.cancel()

    def _prefixes(self) -> frozenset[str]:
        return frozenset(self._plan.bgp.prefixes if self._plan.bgp else ())

    async def _announce(self) -> None:
        if (bgp := self._plan.bgp) is None:
            return
        hops = dict.fromkeys(bgp.neighbours, NextHop(*split(",".join(self._plan.external.addresses))))
        self._engine = Engine(_settings(bgp), Path(tempfile.gettempdir()) / f"ovnbridge-bgp-{os.getpid()}")
        while True:
            try:
                await self._engine.run(self._prefixes, lambda: hops, self._changed)
            except (VtyError, OSError) as error:
                log.warning("bgpd failed, restarting it", error=error)
                await asyncio.sleep(_RETRY_SECONDS)

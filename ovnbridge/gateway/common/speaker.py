"""Announces a gateway's prefixes with FRR's bgpd."""

from __future__ import annotations

import asyncio
import os
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge.bgp.configuration import NextHop, Settings, Vpn
from ovnbridge.bgp.frr import Engine, VtyError
from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.model.address import split
from ovnbridge.model.egress_plan import VRF, Bgp
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0
_RESTART_SECONDS: Final = 120
"""FRR's default for graceful restart."""


class BgpSpeaker:
    """Runs bgpd while it has settings. Changed prefixes keep the sessions, and any other change restarts them."""

    def __init__(self) -> None:
        self._bgp: Bgp | None = None
        self._engine: Engine | None = None
        self._prefixes_changed = asyncio.Event()
        self._daemon = Restarter(self._run_bgpd)

    def announce(self, bgp: Bgp | None, next_hops: tuple[str, ...]) -> None:
        """Announce the prefixes of `bgp`, with one next hop for each family."""
        if bgp:
            self._daemon.follow((_settings(bgp), NextHop(*split(",".join(next_hops)))))
        else:
            self._daemon.follow(None)
        if bgp != self._bgp:
            self._bgp = bgp
            self._prefixes_changed.set()

    async def down(self) -> list[str]:
        """Return the neighbours without an established session."""
        sessions = await self._engine.sessions() if self._engine else {}
        neighbours = self._bgp.neighbours if self._bgp else ()
        return [peer for peer in neighbours if sessions.get(peer, {}).get("bgpState") != "Established"]

    async def run(self) -> None:
        """Run until cancelled."""
        await self._daemon.run()

    def _prefixes(self) -> frozenset[str]:
        return frozenset(self._bgp.prefixes if self._bgp else ())

    async def _run_bgpd(self, configuration: tuple[Settings, NextHop]) -> None:
        settings, next_hop = configuration
        next_hops = dict.fromkeys(settings.neighbours, next_hop)
        self._engine = Engine(settings, Path(tempfile.gettempdir(), f"ovnbridge-bgp-{os.getpid()}"))
        while True:
            try:
                await self._engine.run(self._prefixes, lambda: next_hops, self._prefixes_changed)
            except (VtyError, OSError) as error:
                log.warning("bgpd failed, restarting it", error=error)
                await asyncio.sleep(_RETRY_SECONDS)


def _settings(bgp: Bgp) -> Settings:
    vpn = None
    if evpn := bgp.evpn:  # Each replica has its own route distinguisher, so a route reflector keeps the routes of all.
        vpn = Vpn(VRF, evpn.vni, f"{evpn.endpoint}:{evpn.vni & 0xFFFF}", evpn.route_targets)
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
        vpn=vpn,
    )

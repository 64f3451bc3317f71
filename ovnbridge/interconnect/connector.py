"""Runs `ovn-ic` as the ConfigMap `ovn-ic-config` specifies, and publishes the interconnection state.

The state is an annotation of the default Vpc, which the controller compiles. When the cluster leaves, the annotation
is cleared and the cluster's rows are deleted from the shared southbound database.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
from collections.abc import AsyncIterator, Coroutine, Sequence
from typing import Any, Final

import msgspec

from ovnbridge.engine.world import World
from ovnbridge.interconnect.state import (
    CONFIG,
    NORTHBOUND,
    SOUTHBOUND,
    Configuration,
    configuration,
    leave,
    twins,
    wanted,
)
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.interconnection import ANNOTATION, Interconnection, parse
from ovnbridge.model.resource import VPC
from ovnbridge.observe.log import logger
from ovnbridge.ovn.remotes import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.comments import comment
from ovnbridge.ovsdb.errors import OvsdbError

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0
_LEAVE_SECONDS: Final = 10.0


class Interconnector:
    """Joins and leaves the interconnection as the ConfigMap changes."""

    def __init__(
        self, settings: argparse.Namespace, connection: Connection, world: World, changed: asyncio.Event
    ) -> None:
        self._settings = settings
        self._connection = connection
        self._world = world
        self._changed = changed
        self._last_problem = ""
        self._twins: list[str] = []

    def _configuration(self) -> Configuration | None:
        config_map = self._world.get("ConfigMap", f"{self._settings.namespace}/{CONFIG}")
        nb_remotes = northbound_remotes(self._settings.ovn_nb_addr)
        secure = any(remote.startswith("ssl:") for remote in nb_remotes)
        data = None if config_map is None else config_map.data or {}
        config = configuration(data, "ssl" if secure else "tcp")
        if isinstance(config, str) and config != self._last_problem:
            log.warning("invalid interconnection configuration", problem=config)
        self._last_problem = config if isinstance(config, str) else ""
        return config if isinstance(config, Configuration) else None

    def _published(self) -> Interconnection | None:
        """Return the state in the default Vpc's annotation."""
        vpc = self._world.get("Vpc", self._settings.cluster_router)
        return parse(vpc.metadata.annotation(ANNOTATION)) if vpc is not None else None

    async def run(self) -> None:
        """Reconcile the interconnection with the ConfigMap until cancelled."""
        while True:
            self._changed.clear()
            config = self._configuration()
            published = self._published()
            if config is not None:
                await self._connected(config)
            elif published is not None and published.zone:
                await self._publish(Interconnection())
            else:
                await self._changed.wait()

    async def _connected(self, config: Configuration) -> None:
        """Stay connected until the zone name or the shared databases change in the ConfigMap."""
        tls = tls_files(self._settings)
        north = Database(name="OVN_IC_Northbound", remotes=config.northbound, columns=NORTHBOUND, tls=tls)
        south = Database(name="OVN_IC_Southbound", remotes=config.southbound, columns=SOUTHBOUND, tls=tls)
        for database in (north, south):
            database.subscribe(lambda _: self._changed.set())
        log.info("connecting with other clusters", zone=config.zone, databases=config.northbound)
        async with contextlib.AsyncExitStack() as stack:
            for work in (north.run(), south.run()):
                await stack.enter_async_context(_in_background(work))
            async with _in_background(self._run_ovn_ic(config)):
                now: Configuration | None = config
                while now is not None and _same_databases(now, config):
                    self._changed.clear()
                    if north.connected and south.connected:
                        await self._publish(wanted(now, north.rows, south.rows, self._published()))
                        self._report_twins(twins(now.zone, south.rows))
                    await self._changed.wait()
                    now = self._configuration()
            if now is None or now.zone != config.zone:
                log.info("leaving the other clusters", zone=config.zone)
                await self._publish(Interconnection())
                try:
                    async with asyncio.timeout(_LEAVE_SECONDS):
                        await south.synced.wait()
                        operations = [*leave(config.zone, south.rows), comment(f"zone {config.zone} leaves")]
                        await south.transact(operations, timeout=_LEAVE_SECONDS)
                except (OvsdbError, TimeoutError) as error:
                    log.warning("cannot remove this cluster from the shared database", zone=config.zone, error=error)

    def _report_twins(self, zones: list[str]) -> None:
        if zones and zones != self._twins:
            advice = f"run `kubectl ko nbctl lr-del {self._settings.cluster_router}`, and the controller recreates it"
            log.warning("no routes from zones whose router has the same UUID", zones=zones, advice=advice)
        self._twins = zones

    async def _publish(self, state: Interconnection) -> None:
        """Write the state to the annotation if it differs."""
        if state == self._published():
            return
        patch = {"metadata": {"annotations": {ANNOTATION: msgspec.json.encode(state).decode()}}}
        try:
            await self._connection.patch(VPC, "", self._settings.cluster_router, patch)
        except ApiError as error:
            log.warning("interconnection state not published", error=error)
            await asyncio.sleep(_RETRY_SECONDS)
            self._changed.set()
        else:
            log.info("interconnection state published", zone=state.zone, switches=sorted(state.switches))

    async def _run_ovn_ic(self, config: Configuration) -> None:
        """Run `ovn-ic`, and restart it when it exits."""
        while True:
            try:
                process = await asyncio.create_subprocess_exec("ovn-ic", *self._arguments(config))
            except OSError as error:
                log.error("ovn-ic cannot be started", error=error)
            else:
                try:
                    log.warning("ovn-ic ended", status=await process.wait())
                finally:
                    if process.returncode is None:
                        process.terminate()
                        await process.wait()
            await asyncio.sleep(_RETRY_SECONDS)

    def _arguments(self, config: Configuration) -> Sequence[str]:
        settings = self._settings
        remotes = {
            "ovnnb-db": northbound_remotes(settings.ovn_nb_addr),
            "ovnsb-db": southbound_remotes(settings.ovn_sb_addr),
            "ic-nb-db": config.northbound,
            "ic-sb-db": config.southbound,
        }
        databases = [f"--{name}={','.join(addresses)}" for name, addresses in remotes.items()]
        return [*databases, *tls_files(settings).arguments(" ".join(databases))]


def _same_databases(first: Configuration, second: Configuration) -> bool:
    """Return whether two configurations have the same zone and databases."""
    return (first.zone, first.northbound, first.southbound) == (second.zone, second.northbound, second.southbound)


@contextlib.asynccontextmanager
async def _in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait((task,))

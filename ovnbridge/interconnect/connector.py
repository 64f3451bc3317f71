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
from ovnbridge.interconnect.state import CONFIG, NORTHBOUND, SOUTHBOUND, Configuration, configuration, leave, wanted
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.interconnection import ANNOTATION, Interconnection, parse
from ovnbridge.model.resource import VPC
from ovnbridge.observe.log import logger
from ovnbridge.ovn.remotes import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0
_LEAVE_SECONDS: Final = 10.0


class Interconnector:
    """One cluster's side of the connection."""

    def __init__(
        self, settings: argparse.Namespace, connection: Connection, world: World, changed: asyncio.Event
    ) -> None:
        self._settings = settings
        self._connection = connection
        self._world = world
        self._changed = changed
        self._told = ""

    def _asked(self) -> Configuration | None:
        found = self._world.get("ConfigMap", f"{self._settings.namespace}/{CONFIG}")
        secure = any(remote.startswith("ssl:") for remote in northbound_remotes(self._settings.ovn_nb_addr))
        asked = configuration(found.data or {} if found is not None else None, "ssl" if secure else "tcp")
        if isinstance(asked, str) and asked != self._told:
            log.warning("not connected with other clusters", problem=asked)
        self._told = asked if isinstance(asked, str) else ""
        return asked if isinstance(asked, Configuration) else None

    def _said(self) -> Interconnection | None:
        """What the controller has been told."""
        vpc = self._world.get("Vpc", self._settings.cluster_router)
        return parse(vpc.metadata.annotation(ANNOTATION)) if vpc is not None else None

    async def run(self) -> None:
        """Be connected while that is asked for, until cancelled."""
        while True:
            self._changed.clear()
            asked, said = self._asked(), self._said()
            if asked is not None:
                await self._connected(asked)
            elif said is not None and said.zone:
                await self._say(Interconnection())
            else:
                await self._changed.wait()

    async def _connected(self, asked: Configuration) -> None:
        """As long as the same databases and name are asked for."""
        tls = tls_files(self._settings)
        north = Database(name="OVN_IC_Northbound", remotes=asked.northbound, columns=NORTHBOUND, tls=tls)
        south = Database(name="OVN_IC_Southbound", remotes=asked.southbound, columns=SOUTHBOUND, tls=tls)
        for database in (north, south):
            database.subscribe(lambda _: self._changed.set())
        log.info("connecting with other clusters", zone=asked.zone, databases=asked.northbound)
        async with contextlib.AsyncExitStack() as stack:
            for work in (north.run(), south.run()):
                await stack.enter_async_context(_running(work))
            async with _running(self._program(asked)):
                now: Configuration | None = asked
                while now is not None and _same(now, asked):
                    self._changed.clear()
                    if north.connected and south.connected:
                        await self._say(wanted(now, north.rows, south.rows, self._said()))
                    await self._changed.wait()
                    now = self._asked()
            if now is None or now.zone != asked.zone:
                log.info("leaving the other clusters", zone=asked.zone)
                await self._say(Interconnection())
                try:
                    async with asyncio.timeout(_LEAVE_SECONDS):
                        await south.synced.wait()
                        await south.transact(list(leave(asked.zone, south.rows)), timeout=_LEAVE_SECONDS)
                except (OvsdbError, TimeoutError) as error:
                    log.warning("this cluster is still in the shared database", zone=asked.zone, error=error)

    async def _say(self, found: Interconnection) -> None:
        """Write the annotation if it says something else."""
        if found == self._said():
            return
        patch = {"metadata": {"annotations": {ANNOTATION: msgspec.json.encode(found).decode()}}}
        try:
            await self._connection.patch(VPC, "", self._settings.cluster_router, patch)
        except ApiError as error:
            log.warning("interconnection state not published", error=error)
            await asyncio.sleep(_RETRY_SECONDS)
            self._changed.set()
        else:
            log.info("interconnection state published", zone=found.zone, switches=sorted(found.switches))

    async def _program(self, asked: Configuration) -> None:
        """`ovn-ic`, started again when it ends."""
        while True:
            try:
                process = await asyncio.create_subprocess_exec("ovn-ic", *self._arguments(asked))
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

    def _arguments(self, asked: Configuration) -> Sequence[str]:
        settings = self._settings
        remotes = {
            "ovnnb-db": northbound_remotes(settings.ovn_nb_addr),
            "ovnsb-db": southbound_remotes(settings.ovn_sb_addr),
            "ic-nb-db": asked.northbound,
            "ic-sb-db": asked.southbound,
        }
        databases = [f"--{name}={','.join(found)}" for name, found in remotes.items()]
        return [*databases, *tls_files(settings).arguments(" ".join(databases))]


def _same(one: Configuration, other: Configuration) -> bool:
    """Whether gateways and routes are all that differs."""
    return (one.zone, one.northbound, one.southbound) == (other.zone, other.northbound, other.southbound)


@contextlib.asynccontextmanager
async def _running(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait((task,))

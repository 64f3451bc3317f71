"""Copies the report of this node's speaker to the Node, and withdraws it when the speaker falls silent.

Without a report, the node is no VTEP and loses its gateway ports. So a speaker that is only slow must keep it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
import time
from typing import Final

from ovnbridge.engine.reader import Reader
from ovnbridge.model.evpn import NODE_REPORT, REPORT_SOCKET, Report, decoded, encoded
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile import evpn
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

_INTERVAL_SECONDS: Final = 1.0
_ANSWER_SECONDS: Final = 30.0
"""How long a running speaker may take. Without a speaker, the connection fails at once."""
_MAX_REPORT_BYTES: Final = 1 << 20
_CREDENTIALS: Final = struct.Struct("=iII")


async def ask_speaker() -> Report | None:
    """Return the speaker's report, or None if it has none. Any process could have the socket, so check its user."""
    with contextlib.suppress(OSError, ValueError):
        async with asyncio.timeout(_ANSWER_SECONDS):
            reader, writer = await asyncio.open_unix_connection(REPORT_SOCKET, limit=_MAX_REPORT_BYTES)
            with contextlib.closing(writer):
                peer = writer.get_extra_info("socket").getsockopt(
                    socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size
                )
                _, user, _ = _CREDENTIALS.unpack(peer)
                return decoded(await reader.readline(), Report) if user in (0, os.getuid()) else None
    return None


class EvpnReports:
    """Polls the speaker while any subnet is in a fabric."""

    def __init__(self, *, cluster: ClusterView, machine: Machine, reporter: Reporter) -> None:
        self._cluster = cluster
        self._machine = machine
        self._reporter = reporter
        self._changed = asyncio.Event()
        cluster.subscribe(lambda _plural, _key: self._changed.set())

    async def run(self) -> None:
        """Run until cancelled."""
        await self._cluster.listed.wait()
        while True:
            self._changed.clear()
            if self._is_in_use() or self._published() is not None:
                await self._follow_speaker()
            else:
                await self._changed.wait()

    def _is_in_use(self) -> bool:
        return evpn.is_in_use(Reader(self._machine.engine))

    def _published(self) -> Report | None:
        return evpn.published_report(Reader(self._machine.engine))

    async def _follow_speaker(self) -> None:
        """Keep the annotation current, until it is gone and no subnet needs it."""
        report = self._published()
        heard_at = time.monotonic()
        while self._is_in_use() or self._published() is not None:
            if not self._is_in_use():
                report = None
            elif fresh := await ask_speaker():
                report = fresh
                heard_at = time.monotonic()
            elif report is not None and time.monotonic() - heard_at > report.valid_seconds:
                log.warning("the speaker reports no EVPN state", seconds=round(time.monotonic() - heard_at))
                report = None
            if report != self._published():
                await self._reporter.annotate_node({NODE_REPORT: encoded(report) if report is not None else None})
            await asyncio.sleep(_INTERVAL_SECONDS)

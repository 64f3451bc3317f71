"""Wakes ovn-controller, so that it writes the status of a BFD session that has come up.

ovn-controller delays that write for up to 5 s after its last one, unless an update of SB wakes its main loop. The
default `--gateway-retry-interval` is shorter. In a quiet cluster, the port would leave a working chassis at each try.
"""

from __future__ import annotations

import asyncio
import time
from typing import Any, Final

from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError

log = logger(__name__)

_WOKEN_AT: Final = "woken-at"
"""The key in the external_ids of SB's BFD row. Nothing reads it: only the update matters."""


class SessionWakeups:
    """Updates the SB rows of the requested sessions. `timeout` is that of a transaction, in seconds."""

    def __init__(self, southbound: Database, *, timeout: float) -> None:
        self._southbound = southbound
        self._timeout = timeout
        self._sessions: set[str] = set()
        self._requested = asyncio.Event()

    def request(self, session_key: str) -> None:
        """Queue an update of the session with this `failover.session_key`."""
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

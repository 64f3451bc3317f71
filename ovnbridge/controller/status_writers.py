"""Names, in SB, the chassis that may write the status of each BFD session and each health check.

OVN's RBAC lets a node write `status` in a row of BFD or Service_Monitor only if `chassis_name` names it. ovn-northd
never sets that column for the session of a gateway port, and for a health check it misses a port that moves until its
next recompute. SB then rejects the node's whole transaction.

Invariant: `chassis_name` is the chassis of the port's binding. When node2 claims `cr-shop-external`, every session of
`shop-external` gets node2's name.

ovn-controller writes a session's new status only once, and that write is lost if it precedes the name. A new session
therefore waits for its name (`compile/vpcs/session_start.py`). A session whose port moves cannot wait, so it is
restarted with its new name unless it is up. Another source port does that: ovn-controller identifies a session by it,
and starts an unknown one from `down`.

Any other failed transaction loses a status too, also without RBAC. So a session that stays down is restarted at growing
intervals.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from ovnbridge.activity import Wakeup
from ovnbridge.compile.vpcs import session_start
from ovnbridge.compile.vpcs.failover.states import session_key
from ovnbridge.controller.stale_bindings import ANNOUNCING_PORTS
from ovnbridge.engine.world import World
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.commit.fenced import FencedDatabase
from ovnbridge.ovsdb.errors import OvsdbError
from ovnbridge.ovsdb.replica import Replicated
from ovnbridge.ovsdb.tables import Changes, Rows
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

COLUMNS: Final = {
    "BFD": ("logical_port", "dst_ip", "chassis_name", "status", "src_port"),
    "Service_Monitor": ("logical_port", "chassis_name"),
    "Port_Binding": ("logical_port", "chassis"),
}
"""The SB columns to replicate, besides the names of the chassis."""
GATEWAY_PORTS: Final = ["type", "==", "chassisredirect"]
"""The condition for the bindings that are always replicated. Of the pods' bindings, only those with a check are."""
RESTART_SECONDS: Final = 10.0
"""Longer than a handshake with slow timers, and the 5 s for which ovn-controller may delay its write."""
_MAX_RESTART_SECONDS: Final = 600.0
"""Each restart makes ovn-northd recompute."""
_BINDING_PREFIXES: Final = {"BFD": "cr-", "Service_Monitor": ""}
_NOT_UP: Final = ("down", "init")
_SOURCE_PORTS: Final = range(65534, 49151, -1)
"""The range of RFC 5881, without the port that ovn-northd lacks. It allocates from the other end."""


class _Watch(NamedTuple):
    chassis: str
    restart_at: float
    interval: float


class StatusWriters:
    """Keeps the invariant while `run` runs. `timeout` is that of a transaction, in seconds.

    Without `has_rbac`, it only restarts sessions.
    """

    def __init__(
        self,
        southbound: FencedDatabase,
        *,
        timeout: float,
        now: Callable[[], float] = time.monotonic,
        has_rbac: bool = True,
    ) -> None:
        self._has_rbac = has_rbac
        self._southbound = southbound
        self._timeout = timeout
        self._now = now
        self._changed = Wakeup("writers of statuses")
        self._checked_ports: set[str] | None = None
        self._watches: dict[str, _Watch] = {}
        """By the UUID of a session that is not up."""
        southbound.subscribe(self._database_changed)

    async def run(self) -> None:
        """Write until cancelled."""
        backoff = Backoff(first=0.1, longest=5.0)
        while True:
            await self._southbound.synced.wait()
            self._changed.clear()
            try:
                await self.write()
            except OvsdbError as error:
                log.warning("cannot name the chassis of BFD sessions and health checks", error=str(error))
                await asyncio.sleep(backoff.next())
                continue
            backoff.reset()
            await wait_for_event(self._changed, self._seconds_to_next_restart())

    async def write(self) -> None:
        """Correct the names, and restart the sessions that are due. Raises OvsdbError."""
        rows = self._southbound.rows
        if self._has_rbac:
            await self._replicate_checked_ports()
            if names := list(_missing_names(rows)):
                moved = [uuid for table, uuid, _ in names if table == "BFD" and rows[table][uuid]["chassis_name"]]
                updates = [_update(table, uuid, {"chassis_name": host}) for table, uuid, host in names]
                await self._southbound.transact(updates + _restarts(rows, moved), timeout=self._timeout)
        self._watch_sessions()
        now = self._now()
        due = [uuid for uuid, watch in self._watches.items() if watch.restart_at <= now]
        if restarts := _restarts(rows, due):
            await self._southbound.transact(restarts, timeout=self._timeout)
        for uuid in due:
            interval = min(2 * self._watches[uuid].interval, _MAX_RESTART_SECONDS)
            self._watches[uuid] = _Watch(self._watches[uuid].chassis, now + interval, interval)

    def _database_changed(self, changes: Changes) -> None:
        if not changes or changes.keys() & {"Chassis", *COLUMNS}:
            self._changed.set()

    async def _replicate_checked_ports(self) -> None:
        ports = {row["logical_port"] for row in self._southbound.rows["Service_Monitor"].values()}
        if ports != self._checked_ports:
            conditions = [GATEWAY_PORTS, ANNOUNCING_PORTS, *(["logical_port", "==", port] for port in sorted(ports))]
            await self._southbound.replicate_only("Port_Binding", conditions)
            self._checked_ports = ports

    def _watch_sessions(self) -> None:
        earlier, self._watches = self._watches, {}
        for uuid, row in self._southbound.rows["BFD"].items():
            if row["status"] in _NOT_UP:
                chassis = row.get("chassis_name", "")
                watch = earlier.get(uuid)
                is_new = watch is None or watch.chassis != chassis
                first = _Watch(chassis, self._now() + RESTART_SECONDS, RESTART_SECONDS)
                self._watches[uuid] = first if is_new else earlier[uuid]

    def _seconds_to_next_restart(self) -> float | None:
        times = [watch.restart_at for watch in self._watches.values()]
        return max(0.0, min(times) - self._now()) if times else None


def publish_writable_sessions(southbound: Replicated, world: World, wake: Callable[[], None]) -> None:
    """Keep the World table `session_start.WRITABLE` current. Before OVN 24.03, a session needs no name."""

    def publish(changes: Changes) -> None:
        if changes and "BFD" not in changes:
            return
        named = (row for row in southbound.rows.get("BFD", {}).values() if row.get("chassis_name") != "")
        keys = frozenset(session_key(row["logical_port"], row["dst_ip"]) for row in named)
        if world.put(session_start.WRITABLE, session_start.ALL, keys):
            wake()

    world.put(session_start.WRITABLE, session_start.ALL, frozenset())
    southbound.subscribe(publish)


def _missing_names(rows: Rows) -> Iterator[tuple[str, str, str]]:
    """Yield the table, UUID and chassis of each row that names another. Before OVN 24.03, the column does not exist."""
    names = {uuid: chassis["name"] for uuid, chassis in rows["Chassis"].items()}
    hosts = {binding["logical_port"]: names.get(binding["chassis"]) for binding in rows["Port_Binding"].values()}
    for table, prefix in _BINDING_PREFIXES.items():
        for uuid, row in rows[table].items():
            host = hosts.get(prefix + row["logical_port"])
            if host and row.get("chassis_name", host) != host:
                yield table, uuid, host


def _restarts(rows: Rows, sessions: list[str]) -> list[dict[str, Any]]:
    """Return the updates that restart those of the sessions which are not up."""
    stuck = [uuid for uuid in sessions if rows["BFD"][uuid]["status"] in _NOT_UP]
    used = {row["src_port"] for row in rows["BFD"].values()} if stuck else set()
    free = (port for port in _SOURCE_PORTS if port not in used)
    return [_update("BFD", uuid, {"src_port": port}) for uuid, port in zip(stuck, free, strict=False)]


def _update(table: str, uuid: str, row: dict[str, Any]) -> dict[str, Any]:
    return {"op": "update", "table": table, "where": [["_uuid", "==", ["uuid", uuid]]], "row": row}

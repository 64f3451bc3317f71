"""Deletes the MAC bindings of other routers when an EIP no longer has its MAC address.

OVN does not pass a router's gratuitous ARP to the other routers of the switch. Instead, the announcing ovn-controller
updates their MAC bindings in SB, but only of the routers that its node has. A gateway node has few of them
(`compile/vpcs/chassis_group.py`). The others would send to the old MAC address until their binding expires.

The switch port of each router lists what the router announces, in `nat_addresses`. When an address with its MAC address
disappears from there, this deletes every binding of that pair. The routers then resolve the address again. A slow node
may still give the old answer, so the deletion is repeated.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple

from ovnbridge.activity import Wakeup
from ovnbridge.model import address
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.commit.fenced import FencedDatabase
from ovnbridge.ovsdb.errors import OvsdbError
from ovnbridge.ovsdb.tables import Changes
from ovnbridge.retry import wait_for_event

log = logger(__name__)

ANNOUNCING_PORTS: Final = ["nat_addresses", "!=", ["set", []]]
"""The condition for the rows of Port_Binding that this needs, with the column `nat_addresses`."""
_DELAYS: Final = (0.0, 2.0, 10.0, 30.0)
"""The seconds after a change at which the bindings are deleted."""


class _Announcement(NamedTuple):
    ip: str
    mac: str


class StaleBindings:
    """Deletes bindings while `run` runs. `timeout` is that of a transaction, in seconds."""

    def __init__(
        self, southbound: FencedDatabase, *, timeout: float, now: Callable[[], float] = time.monotonic
    ) -> None:
        self._southbound = southbound
        self._timeout = timeout
        self._now = now
        self._changed = Wakeup("stale MAC bindings")
        self._due: dict[_Announcement, list[float]] = {}
        """The times of the remaining deletions, in ascending order."""
        ports = southbound.rows["Port_Binding"]
        self._announced = {uuid: _announcements(row["nat_addresses"]) for uuid, row in ports.items()}
        southbound.subscribe(self._database_changed)

    async def run(self) -> None:
        """Write until cancelled. A failed deletion is left to the next repetition."""
        while True:
            await self._southbound.synced.wait()
            self._changed.clear()
            try:
                await self.write()
            except OvsdbError as error:
                log.warning("cannot delete the MAC bindings of moved EIPs", error=str(error))
            next_time = min((times[0] for times in self._due.values()), default=None)
            await wait_for_event(self._changed, None if next_time is None else max(0.0, next_time - self._now()))

    async def write(self) -> None:
        """Delete the bindings that are due. Raises OvsdbError."""
        now = self._now()
        due = [stale for stale, times in self._due.items() if times[0] <= now]
        for stale in due:
            if later := [when for when in self._due.pop(stale) if when > now]:
                self._due[stale] = later
        if due:
            await self._southbound.transact([_deletion(stale) for stale in due], timeout=self._timeout)

    def _database_changed(self, changes: Changes) -> None:
        before: set[_Announcement] = set()
        after: set[_Announcement] = set()
        for uuid, change in changes.get("Port_Binding", {}).items():
            before |= self._announced.pop(uuid, set())
            if change.new is not None:
                self._announced[uuid] = _announcements(change.new["nat_addresses"])
                after |= self._announced[uuid]
        for current in after:
            self._due.pop(current, None)
        for stale in before - after:
            self._due[stale] = [self._now() + delay for delay in _DELAYS]
            self._changed.set()


def _announcements(nat_addresses: Iterable[str]) -> set[_Announcement]:
    """Parse entries such as `MAC IP IP is_chassis_resident("PORT")`."""
    entries = (entry.split() for entry in nat_addresses)
    return {_Announcement(ip, words[0].lower()) for words in entries for ip in words[1:] if address.host_family(ip)}


def _deletion(stale: _Announcement) -> dict[str, Any]:
    return {"op": "delete", "table": "MAC_Binding", "where": [["ip", "==", stale.ip], ["mac", "==", stale.mac]]}

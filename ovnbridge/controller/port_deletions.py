"""Deletes the ports of a large switch in batches.

ovn-controller computes the physical flows of all ports of a switch again in each run that sees one of them deleted. On
every node, that takes about 13 ms for 1,000 ports, however many were deleted. So the controller first disconnects a
port, which costs little, and deletes the disconnected ports together a few seconds later.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.diff import ActualRow, Change, Delete, Update
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import Columns, Key
from ovnbridge.ovsdb.replica import Replica

PORTS: Final = "Logical_Switch_Port"
LEAST_PORTS: Final = 2000
"""The ports of a smaller switch are deleted at once."""
SECONDS_PER_PORT: Final = 0.0003
"""A batch waits this long for each port of its switch. Deletions then take under 5% of a core on each node."""
DISCONNECTED: Final[Columns] = {"addresses": frozenset(), "port_security": frozenset({"01:00:00:00:00:00"})}
"""The columns of a port that waits. It may send only from a multicast address, which OVN drops."""


def _call_later(seconds: float, callback: Callable[[], None]) -> object:
    return asyncio.get_running_loop().call_later(seconds, callback)


class PortDeletions:
    """Rewrites the changes of switch ports for the committer. `touch` queues rows for comparison."""

    def __init__(self, world: World, replica: Replica, touch: Callable[[Iterable[RowKey]], None]) -> None:
        self.call_later = _call_later
        self._world = world
        self._replica = replica
        self._touch = touch
        self._waiting: set[Key] = set()
        self._due: set[Key] = set()
        self._has_timer = False

    def waits(self, table: str, key: Key) -> bool:
        """Return whether a row is a port whose deletion waits for its batch."""
        return table == PORTS and key in self._waiting

    def rewritten(self, key: Key, changes: list[Change]) -> list[Change]:
        """Return the changes to write in place of those of one port."""
        port = self._replica.find(PORTS, key)
        if port is None:
            return changes
        is_due = key in self._due
        self._due.discard(key)
        self._waiting.discard(key)
        if not all(isinstance(change, Delete) for change in changes):
            # A port that is needed again is replaced, because only a new port gets its policies in its transaction.
            return [self._deletion(key, port)] if _is_disconnected(port) else changes
        siblings = self._ports_of_switch(port)
        is_plain_port = port.columns["type"] == "" and changes == [self._deletion(key, port)]
        if is_due or siblings < LEAST_PORTS or not is_plain_port:
            return changes
        self._wait(key, siblings * SECONDS_PER_PORT)
        if _is_disconnected(port):
            return []
        before = {column: port.columns[column] for column in DISCONNECTED}
        return [Update(PORTS, key, port.uuid, DISCONNECTED, before)]

    def _deletion(self, key: Key, port: ActualRow) -> Delete:
        parent = (*port.parent, "ports") if port.parent is not None else None
        return Delete(PORTS, key, port.uuid, parent)

    def _ports_of_switch(self, port: ActualRow) -> int:
        name = self._replica.key_of(*port.parent) if port.parent is not None else None
        usage = self._world.get("SubnetUsage", str(name))  # The replica does not have the ports of a switch.
        return int(usage.using) if usage is not None else 0

    def _wait(self, key: Key, seconds: float) -> None:
        """Defer a port. All waiting ports share one timer, so `seconds` counts only if none is running."""
        self._waiting.add(key)
        if not self._has_timer:
            self._has_timer = True
            self.call_later(seconds, self._release)

    def _release(self) -> None:
        self._has_timer = False
        self._due = self._waiting
        self._waiting = set()
        self._touch([(PORTS, key) for key in self._due])


def _is_disconnected(port: ActualRow) -> bool:
    return all(port.columns[column] == value for column, value in DISCONNECTED.items())

"""Reads the replica of the local Open vSwitch database, and lets callers wait for changes.

Writes go through `dataplane/ovs_reconciler`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final, TypeAlias

from ovnbridge.model.ovn import VENDOR
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.ovn.control import ControlError, ask, control_socket
from ovnbridge.ovn.local_ovs import run_directory
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.tables import Rows

INSTALLED: Final = "ovn-installed"
"""The key that ovn-controller sets in an Interface's external_ids after it has installed the flows."""
_WRITE_SECONDS: Final = 30.0
_COMMAND_SECONDS: Final = 30.0

Changes: TypeAlias = Mapping[str, Mapping[str, Any]]
"""Changes by table and UUID. `old` is None for an inserted row, and `new` is None for a deleted one."""


class SwitchError(Exception):
    """Open vSwitch did not apply a change."""


class LocalSwitch:
    """A read-only view of the local Open vSwitch database."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self._changed: set[asyncio.Event] = set()
        self._listeners: list[Callable[[Changes], None]] = []
        self._interfaces: dict[str, str] = {}
        database.subscribe(self._on_change)

    @property
    def rows(self) -> Rows:
        """The replicated rows."""
        return self.database.rows

    @property
    def ready(self) -> bool:
        """Whether the replica is synced and the switch has a system-id.

        A new node's database starts empty. The datapath type is set together with the system-id.
        """
        return self.database.synced.is_set() and bool(self.external_ids().get("system-id"))

    async def synced(self) -> None:
        """Wait until `ready` is true."""
        await self.until(lambda: self.ready, timeout=None)

    def subscribe(self, listener: Callable[[Changes], None]) -> None:
        """Call `listener` with each batch of changes."""
        self._listeners.append(listener)

    # ---- lookups

    def interface(self, name: str) -> Mapping[str, Any] | None:
        """Return the Interface row with this name."""
        table = self.rows.get("Interface", {})
        row = table.get(self._interfaces.get(name, ""))
        if row is not None and row["name"] == name:
            return row
        for uuid, row in table.items():
            if row["name"] == name:
                self._interfaces[name] = uuid
                return row
        self._interfaces.pop(name, None)
        return None

    def bridge(self, name: str) -> Mapping[str, Any] | None:
        """Return the Bridge row with this name."""
        return next((row for row in self.rows.get("Bridge", {}).values() if row["name"] == name), None)

    def integration_ids(self) -> Mapping[str, str]:
        """Return the external_ids of the integration bridge."""
        bridge = self.bridge(INTEGRATION_BRIDGE)
        return bridge["external_ids"] if bridge is not None else {}

    def interfaces(self) -> Iterable[Mapping[str, Any]]:
        """Return all Interface rows."""
        return self.rows.get("Interface", {}).values()

    def external_ids(self) -> Mapping[str, str]:
        """Return the external_ids of the Open_vSwitch row."""
        for row in self.rows.get("Open_vSwitch", {}).values():
            ids: Mapping[str, str] = row["external_ids"]
            return ids
        return {}

    @property
    def userspace(self) -> bool:
        """Whether pods are connected to a userspace datapath."""
        bridge = self.bridge(INTEGRATION_BRIDGE)
        if bridge is not None:
            return bool(bridge["datapath_type"] == "netdev")
        return self.external_ids().get("ovn-bridge-datapath-type") == "netdev"

    def bridges_by_port(self) -> dict[str, str]:
        """Map each port of a provider bridge, created by ovnbridge or Kube-OVN, to its bridge."""
        ports = self.rows.get("Port", {})
        bridges = {}
        for bridge in self.rows.get("Bridge", {}).values():
            if bridge["external_ids"].get("vendor") != VENDOR:
                continue
            for uuid in bridge["ports"]:
                if uuid in ports and ports[uuid]["name"] != bridge["name"]:
                    bridges[ports[uuid]["name"]] = bridge["name"]
        return bridges

    # ---- waiting

    async def expect(self, done: Callable[[], bool], what: str) -> None:
        """Wait until `done` confirms a desired change. Raises SwitchError on timeout or if disconnected."""
        if not self.ready:
            raise SwitchError("not connected to the local Open vSwitch database")
        if not await self.until(done, timeout=_WRITE_SECONDS):
            raise SwitchError(f"the local Open vSwitch database did not commit the change of {what}")

    async def until(self, condition: Callable[[], bool], *, timeout: float | None) -> bool:
        """Wait until `condition` is true. Return False on timeout."""
        if condition():
            return True
        event = asyncio.Event()
        self._changed.add(event)
        try:
            async with asyncio.timeout(timeout):
                while not condition():
                    event.clear()
                    await event.wait()
        except TimeoutError:
            return condition()
        finally:
            self._changed.discard(event)
        return True

    def installed(self, name: str) -> bool:
        """Return whether ovn-controller has programmed the interface's flows."""
        row = self.interface(name)
        return row is not None and row["external_ids"].get(INSTALLED) == "true"

    def _on_change(self, changes: Changes) -> None:
        for event in self._changed:
            event.set()
        for listener in self._listeners:
            listener(changes)


def changed_names(changes: Changes, table: str, *, also_modified: bool = True) -> set[str]:
    """Return the names of a table's inserted and deleted rows and, with `also_modified`, of its modified rows."""
    names = set()
    for change in changes.get(table, {}).values():
        if also_modified or change.old is None or change.new is None:
            row = change.new if change.new is not None else change.old
            names.add(row["name"])
    return names


async def appctl(*arguments: str) -> str:
    """Run an `ovs-appctl` command against ovs-vswitchd and return its output. Raises OSError."""
    try:
        return await ask(control_socket(run_directory(), "ovs-vswitchd"), *arguments, seconds=_COMMAND_SECONDS)
    except ControlError as error:
        raise OSError(str(error)) from None

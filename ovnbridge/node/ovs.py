"""Reads the replica of the local Open vSwitch, and lets callers wait for rows to appear.

Fed by the replica of the local database (`ovsdb/`, injected). `switch_keeper` writes.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

from ovnbridge.model.ovn import VENDOR
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.tables import Rows

INSTALLED: Final = "ovn-installed"
"""In external_ids of an Interface: ovn-controller has programmed its flows."""
_WRITE_SECONDS: Final = 30.0

Changes: TypeAlias = Mapping[str, Mapping[str, Any]]
"""table → uuid → change with `old` (None for a new row) and `new` (None for one that is gone)."""


class SwitchError(Exception):
    """Open vSwitch did not do what was asked."""


class LocalSwitch:
    """See the module's docstring."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self._changed: set[asyncio.Event] = set()
        self._listeners: list[Callable[[Changes], None]] = []
        self._interfaces: dict[str, str] = {}
        database.subscribe(self._on_change)

    @property
    def rows(self) -> Rows:
        """The replica."""
        return self.database.rows

    @property
    def ready(self) -> bool:
        """Whether the replica is complete, and the switch has been told who it is.

        A new node's database is empty at first. What kind of switch it is, is said together with its identity.
        """
        return self.database.synced.is_set() and bool(self.external_ids().get("system-id"))

    async def synced(self) -> None:
        """Wait until it is `ready`."""
        await self.until(lambda: self.ready, timeout=None)

    def subscribe(self, listener: Callable[[Changes], None]) -> None:
        """Call `listener` with what changed."""
        self._listeners.append(listener)

    # ---- what is there

    def interface(self, name: str) -> Mapping[str, Any] | None:
        """The Interface row of that name."""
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
        """The Bridge row of that name."""
        return next((row for row in self.rows.get("Bridge", {}).values() if row["name"] == name), None)

    def interfaces(self) -> Iterable[Mapping[str, Any]]:
        """All Interface rows."""
        return self.rows.get("Interface", {}).values()

    def external_ids(self) -> Mapping[str, str]:
        """external_ids of Open_vSwitch."""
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
        """Bridge of each port of bridges that Kube-OVN or we made for a physical network."""
        ports = self.rows.get("Port", {})
        return {
            ports[uuid]["name"]: bridge["name"]
            for bridge in self.rows.get("Bridge", {}).values()
            if bridge["external_ids"].get("vendor") == VENDOR
            for uuid in bridge["ports"]
            if uuid in ports and ports[uuid]["name"] != bridge["name"]
        }

    # ---- waiting

    async def expect(self, done: Callable[[], bool], what: str) -> None:
        """Wait until the database has what units want of it. Raises SwitchError when it does not take it."""
        if not self.ready:
            raise SwitchError("not connected to the local Open vSwitch database")
        if not await self.until(done, timeout=_WRITE_SECONDS):
            raise SwitchError(f"the local Open vSwitch database has not taken the change of {what}")

    async def until(self, condition: Callable[[], bool], *, timeout: float | None) -> bool:
        """Wait until `condition` holds; False when it did not in time."""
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
        """Whether ovn-controller has programmed the interface's flows."""
        row = self.interface(name)
        return row is not None and row["external_ids"].get(INSTALLED) == "true"

    def _on_change(self, changes: Changes) -> None:
        for event in self._changed:
            event.set()
        for listener in self._listeners:
            listener(changes)


def changed_names(changes: Changes, table: str, *, also_modified: bool = True) -> set[str]:
    """Names of the rows of a table that came or went, or changed at all."""
    found = set()
    for change in changes.get(table, {}).values():
        if also_modified or change.old is None or change.new is None:
            row = change.new if change.new is not None else change.old
            found.add(row["name"])
    return found


async def appctl(*arguments: str) -> str:
    """What vswitchd answers to a command of `ovs-appctl`. Raises OSError."""
    # Our own vswitchd has a socket with a fixed name (`ovn/node.py`); ovs-appctl finds any other by its pid file.
    fixed = Path(os.environ.get("OVS_RUNDIR", "/run/openvswitch"), "ovs-vswitchd.ctl")
    target, pipe = str(fixed) if fixed.exists() else "ovs-vswitchd", asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        "ovs-appctl", "-T30", "-t", target, *arguments, stdout=pipe, stderr=pipe
    )
    said, error = await process.communicate()
    if process.returncode:
        raise OSError(f"ovs-appctl {arguments[0]}: {error.decode().strip() or 'no answer'}")
    return said.decode()

"""Tracks the pod ports of the integration bridge. CNI requests add and remove them, and the engine writes them.

The pod ports that exist when the database is first read are adopted, since they date from before a restart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.world import World
from ovnbridge.model.kube import Pod
from ovnbridge.model.ovn import OPEN_VSWITCH
from ovnbridge.node.compile.pod_interfaces import PORTS_OF
from ovnbridge.node.compile.switch import LIMITS, PodPort
from ovnbridge.node.dataplane.ovs_reconciler import SwitchReconciler
from ovnbridge.node.names import configures, is_replaced, owners, pod_of
from ovnbridge.node.ovs import Changes, LocalSwitch

TABLE: Final = PodPort.__name__
_IDS: Final = frozenset(OPEN_VSWITCH["Interface"].own_entries["external_ids"]) - {LIMITS}


class PodPorts:
    """The desired pod ports. Calls `changed` after each change of the World."""

    def __init__(
        self, switch: LocalSwitch, keeper: SwitchReconciler, world: World, changed: Callable[[], None]
    ) -> None:
        self._switch = switch
        self._reconciler = keeper
        self._world = world
        self._changed = changed
        self._known = False
        switch.subscribe(self._adopt)

    def _adopt(self, _: Changes) -> None:
        if not self._known:
            self._known = True
            rows = {row["name"]: row["external_ids"] for row in self._switch.interfaces()}
            ports = {name: PodPort(_managed_ids(ids), ids.get(LIMITS)) for name, ids in rows.items() if pod_of(ids)}
            self._world.replace(TABLE, ports)

    def of(self, pod: Pod) -> dict[str, PodPort]:
        """Return the ports of a pod, or of the virtual machine that it runs, by name. A finished pod has none."""
        if is_replaced(pod, self._pods()):
            return {}
        ports = {}
        for owner in owners([pod]):
            for name in self._world.lookup(PORTS_OF, owner):
                port = self._world.get(TABLE, name)
                if port and configures(pod, port.ids):
                    ports[name] = port
        return ports

    def _pods(self) -> Iterator[Pod]:
        for key in self._world.keys("Pod"):
            if pod := self._world.get("Pod", key):
                yield pod

    async def add(self, name: str, ids: Mapping[str, str]) -> None:
        """Add a port, remove its iface-id from any other port, and wait for the commit. Raises SwitchError."""
        for other in list(self._world.keys(TABLE)):
            existing = self._world.get(TABLE, other)
            if other != name and existing is not None and existing.ids.get("iface-id") == ids["iface-id"]:
                remaining = {key: value for key, value in existing.ids.items() if key != "iface-id"}
                self._world.put(TABLE, other, PodPort(remaining))
        self._world.put(TABLE, name, PodPort(ids))
        self._changed()
        await self._switch.expect(lambda: self._has_ids(name, ids), f"port {name}")

    async def remove(self, name: str) -> None:
        """Remove a port and Kube-OVN's QoS rows for its pod, and wait for the commit. Raises SwitchError."""
        row = self._switch.interface(name)
        owner = pod_of(row["external_ids"]) if row else ""
        self._world.put(TABLE, name, None)
        self._reconciler.touch([("Port", name), *self._old_limits(owner)])
        self._changed()
        await self._switch.expect(lambda: self._switch.interface(name) is None, f"port {name}")

    def limit(self, name: str, settings: str) -> None:
        """Record the limits in force on a port, and remove Kube-OVN's QoS rows for its pod."""
        if port := self._world.get(TABLE, name):
            self._world.put(TABLE, name, msgspec.structs.replace(port, limits=settings))
            self._reconciler.touch(self._old_limits(pod_of(port.ids)))
            self._changed()

    def _old_limits(self, owner: str) -> list[RowKey]:
        rows: list[RowKey] = []
        if owner:
            for table in ("QoS", "Queue"):
                rows += [(table, key) for key in self._reconciler.replica.keys(table) if key[0] == owner]
        return rows

    def _has_ids(self, name: str, ids: Mapping[str, str]) -> bool:
        row = self._switch.interface(name)
        return row is not None and ids.items() <= row["external_ids"].items()


def _managed_ids(ids: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in ids.items() if key in _IDS}

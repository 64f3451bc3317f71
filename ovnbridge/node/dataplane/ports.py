"""Pods' ports on the integration bridge: CNI requests add and remove them here, the node's engine keeps them.

What is there when the local database is first read counts as added: the requests of an earlier life made it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from ovnbridge.engine.desired import RowKey
from ovnbridge.engine.world import World
from ovnbridge.model.kube import Pod
from ovnbridge.model.ovn import OPEN_VSWITCH
from ovnbridge.node.compile.switch import LIMITS, PORTS_OF, PodPort
from ovnbridge.node.dataplane.ovs_reconciler import SwitchKeeper
from ovnbridge.node.names import owners, pod_of
from ovnbridge.node.ovs import Changes, LocalSwitch

TABLE: Final = PodPort.__name__
_IDS: Final = frozenset(OPEN_VSWITCH["Interface"].own_entries["external_ids"]) - {LIMITS}


class PodPorts:
    """See the module's docstring. `changed` is called when units may see something new."""

    def __init__(self, switch: LocalSwitch, keeper: SwitchKeeper, world: World, changed: Callable[[], None]) -> None:
        self._switch = switch
        self._keeper = keeper
        self._world = world
        self._changed = changed
        self._known = False
        switch.subscribe(self._adopt)

    def _adopt(self, _: Changes) -> None:
        if not self._known:
            self._known = True
            rows = {row["name"]: row["external_ids"] for row in self._switch.interfaces()}
            found = {name: PodPort(_own(ids), ids.get(LIMITS)) for name, ids in rows.items() if pod_of(ids)}
            self._world.replace(TABLE, found)

    def of(self, pod: Pod) -> dict[str, PodPort]:
        """Ports of a pod, or of the virtual machine that it runs, by name."""
        names = [name for owner in owners([pod]) for name in self._world.lookup(PORTS_OF, owner)]
        return {name: port for name in names if (port := self._world.get(TABLE, name))}

    async def add(self, name: str, ids: Mapping[str, str]) -> None:
        """The interface is a port, and no other has its iface-id. Raises SwitchError."""
        for other in list(self._world.keys(TABLE)):
            theirs = self._world.get(TABLE, other)
            if other != name and theirs is not None and theirs.ids.get("iface-id") == ids["iface-id"]:
                self._world.put(TABLE, other, PodPort({k: v for k, v in theirs.ids.items() if k != "iface-id"}))
        self._world.put(TABLE, name, PodPort(ids))
        self._changed()
        await self._switch.expect(lambda: self._has(name, ids), f"port {name}")

    async def remove(self, name: str) -> None:
        """The port is gone, and with it what Kube-OVN made for its pod's limits. Raises SwitchError."""
        row = self._switch.interface(name)
        owner = pod_of(row["external_ids"]) if row else ""
        self._world.put(TABLE, name, None)
        self._keeper.touch([("Port", name), *self._old_limits(owner)])
        self._changed()
        await self._switch.expect(lambda: self._switch.interface(name) is None, f"port {name}")

    def limit(self, name: str, settings: str) -> None:
        """These limits are in force, and what Kube-OVN made for others goes."""
        if port := self._world.get(TABLE, name):
            self._world.put(TABLE, name, msgspec.structs.replace(port, limits=settings))
            self._keeper.touch(self._old_limits(pod_of(port.ids)))
            self._changed()

    def _old_limits(self, owner: str) -> list[RowKey]:
        return [(t, k) for t in ("QoS", "Queue") for k in self._keeper.replica.keys(t) if owner and k[0] == owner]

    def _has(self, name: str, ids: Mapping[str, str]) -> bool:
        row = self._switch.interface(name)
        return row is not None and ids.items() <= row["external_ids"].items()


def _own(ids: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in ids.items() if key in _IDS}

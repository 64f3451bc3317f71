"""Names the ends of a flow record: the pod or node that had the address in the record's VPC, at the record's time.

The agents report which of their pods had which address. The IP objects stand in for an agent that does not answer.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from ovnbridge.controller.flow_names.directory import INDEXES, Directory, nearest
from ovnbridge.engine.world import World
from ovnbridge.model.flows.wire import Holder

__all__ = ["INDEXES", "Addresses"]

_MAX_DEPARTED: Final = 50_000


class Addresses(Directory):
    """Looks up addresses in the World, and in what the agents have reported."""

    def __init__(self, world: World, default_vpc: str) -> None:
        super().__init__(world, default_vpc)
        self._holders: dict[str, dict[tuple[str, ...], Holder]] = {}
        """By address, and then by node and interface."""
        self._present: dict[str, dict[tuple[str, ...], Holder]] = {}
        """The interfaces that still exist, by node."""
        self._departed: OrderedDict[tuple[str, ...], Holder] = OrderedDict()

    def learn(self, node: str, holders: Iterable[Holder], *, complete: bool) -> None:
        """Take an agent's changed holders. With `complete`, they replace those of the agent's earlier run."""
        self._clear_cache()
        if complete:
            for key, holder in self._present.pop(node, {}).items():
                self._forget(key, holder)
        for holder in holders:
            key = (node, holder.subnet, holder.namespace, holder.pod, str(holder.since), *holder.addresses)
            for text in holder.addresses:
                self._holders.setdefault(text, {})[key] = holder
            if holder.until is None:
                self._present.setdefault(node, {})[key] = holder
            else:
                self._present.get(node, {}).pop(key, None)
                self._departed[key] = holder
        while len(self._departed) > _MAX_DEPARTED:
            self._forget(*self._departed.popitem(last=False))

    def _forget(self, key: tuple[str, ...], holder: Holder) -> None:
        for text in holder.addresses:
            known = self._holders.get(text, {})
            known.pop(key, None)
            if not known:
                self._holders.pop(text, None)

    def of_pods(self, namespace: str, name: str) -> frozenset[str]:
        """Return all addresses that the pods of a namespace have or had. `name` selects a pod or a workload."""
        holders: list[Holder] = []
        for known in self._holders.values():
            holders += known.values()
        for key in self._world.keys("IP"):
            if current := self._of_ip(self._world.get("IP", key)):
                holders.append(current)
        addresses: set[str] = set()
        for holder in holders:
            if namespace in ("", holder.namespace) and name in ("", holder.pod, holder.workload):
                addresses.update(holder.addresses)
        return frozenset(addresses)

    def _holder(self, text: str, subnet: str, time: float) -> Holder | None:
        recorded = nearest(self._holders.get(text, {}).values(), subnet, time)
        return recorded or super()._holder(text, subnet, time)

"""The Kubernetes objects that this node needs: its pods, its Node, the subnets.

Fed by reflectors of `kube/` (this is their sink) with objects of this node only where a selector allows it. Waiting
requests and the host's reconciler subscribe here; nobody polls.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.engine.feature import Features
from ovnbridge.engine.world import World
from ovnbridge.model.crd.subnet import Subnet, SubnetStatus
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import Resource
from ovnbridge.node.compile import FEATURES
from ovnbridge.node.names import owners

Listener = Callable[[str, str], None]
"""Called with the plural of the kind and the key of a changed object; the key is empty when all may have changed."""

PODS: Final = "pods"
NODES: Final = "nodes"
SUBNETS: Final = "subnets"


class ClusterView:
    """Tables by kind, with change notification; the node's World has them too."""

    def __init__(self, node_name: str, features: Features = FEATURES) -> None:
        self.node_name = node_name
        self.features = features
        self.world = World(features.indexes)
        """What the units of `node/compile` read."""
        self.listed = asyncio.Event()
        """Set when every kind that they read has been listed."""
        self._missing = {kind.resource.kind for kind in features.kinds}
        self.pods: Mapping[str, Pod] = {}
        self.subnets: Mapping[str, Subnet] = {}
        self._nodes: Mapping[str, Node] = {}
        self.pods_synced = asyncio.Event()
        self.node_synced = asyncio.Event()
        self.subnets_synced = asyncio.Event()
        self._listeners: list[Listener] = []

    @property
    def node(self) -> Node | None:
        """This node's object."""
        return self._nodes.get(self.node_name)

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """All objects of a kind (reflector sink)."""
        objects = objects or {}
        copy = dict(objects)
        self.world.replace(resource.kind, {key: seen for key, obj in copy.items() if (seen := self._seen(obj))})
        self._missing.discard(resource.kind)
        if not self._missing:
            self.listed.set()
        if resource.plural == PODS:
            self.pods = {key: pod for key, pod in objects.items() if self._mine(pod)}
            self.pods_synced.set()
        elif resource.plural == NODES:
            self._nodes = copy
            self.node_synced.set()
        elif resource.plural == SUBNETS:
            self.subnets = copy
            self.subnets_synced.set()
        self._tell(resource.plural, "")

    def apply(self, resource: Resource, key: str, obj: Any) -> None:
        """One object changed or is gone (reflector sink)."""
        changed = self.world.put(resource.kind, key, self._seen(obj))
        tables: dict[str, Any] = {PODS: self.pods, NODES: self._nodes, SUBNETS: self.subnets}
        table = tables.get(resource.plural)
        if table is None:
            if changed:
                self._tell(resource.plural, key)
            return
        if obj is None or (resource.plural == PODS and not self._mine(obj)):
            if table.pop(key, None) is None:
                return
        else:
            table[key] = obj
        self._tell(resource.plural, key)

    def node_changed(self) -> None:
        """Something else about this node is known now that decisions depend on."""
        self._tell(NODES, self.node_name)

    def _seen(self, obj: Any | None) -> Any | None:
        """What units see: pods of this node only, and no counts of addresses, which change all the time."""
        if isinstance(obj, Pod):
            return obj if self._mine(obj) else None
        if isinstance(obj, Subnet):
            status = SubnetStatus(
                conditions=tuple(c for c in obj.status.conditions if c.type == "Validated"),
                u2o_interconnection_mac=obj.status.u2o_interconnection_mac,
                activate_gateway=obj.status.activate_gateway,
                nat_outgoing_policy_rules=obj.status.nat_outgoing_policy_rules,
            )
            return msgspec.structs.replace(obj, status=status)
        return obj

    def _mine(self, pod: Pod) -> bool:
        """A process with more roles may watch the pods of all nodes."""
        return pod.spec.node_name == self.node_name and not pod.spec.host_network

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Hear of changes; the returned function ends that."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def owners(self) -> set[str]:
        """`namespace/name` of every pod and virtual machine that has something to run on this node."""
        return owners(self.pods.values())

    def _tell(self, plural: str, key: str) -> None:
        for listener in tuple(self._listeners):
            listener(plural, key)

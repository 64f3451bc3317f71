"""Caches the Kubernetes objects that this node needs: its pods, its Node, Subnets and the kinds of its features.

The reflectors of `kube/` write to this cache, and use a selector for this node where the API allows one. Pending CNI
requests and the reconcilers subscribe to changes and do not poll.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.engine.failures import log_contained
from ovnbridge.engine.feature import Features
from ovnbridge.engine.messages import message_text
from ovnbridge.engine.world import World
from ovnbridge.model.crd.subnet import Subnet, SubnetStatus
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import NODE_MESSAGE, Resource
from ovnbridge.node.compile import FEATURES
from ovnbridge.node.compile.options import join_subnet
from ovnbridge.node.names import owners

Listener = Callable[[str, str], None]
"""Receives the plural of the kind and the key of a changed object. An empty key means that any object may have changed.
"""

PODS: Final = "pods"
NODES: Final = "nodes"
SUBNETS: Final = "subnets"
WITH_MESSAGES: Final = (NODE_MESSAGE.plural, SUBNETS, NODES)


class ClusterView:
    """A cache of objects by kind that notifies subscribers and also fills the node's World."""

    def __init__(self, node_name: str, features: Features = FEATURES) -> None:
        self.node_name = node_name
        self.features = features
        self.world = World(features.indexes, features.tables)
        """The input of the units in `node/compile`."""
        self.listed = asyncio.Event()
        """Set when every kind that the units read has been listed."""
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
        """The Node object of this node."""
        return self._nodes.get(self.node_name)

    def message(self, name: str) -> str:
        """Return one of the controller's messages for all nodes. It changes with the kinds in `WITH_MESSAGES`."""
        return message_text(self.world, name, join_subnet(self.node))

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Replace all objects of a kind. A reflector calls this after a list."""
        objects = objects or {}
        copy = dict(objects)
        for_units = {}
        for key, obj in copy.items():
            if reduced := self._for_units(obj):
                for_units[key] = reduced
        self.world.replace(resource.kind, for_units)
        self._missing.discard(resource.kind)
        if not self._missing:
            self.listed.set()
        if resource.plural == PODS:
            self.pods = {key: pod for key, pod in objects.items() if self._is_local(pod)}
            self.pods_synced.set()
        elif resource.plural == NODES:
            self._nodes = copy
            self.node_synced.set()
        elif resource.plural == SUBNETS:
            self.subnets = copy
            self.subnets_synced.set()
        self._notify(resource.plural, "")

    def apply(self, resource: Resource, key: str, obj: Any) -> None:
        """Store one changed object, or remove it if `obj` is None. A reflector calls this for a watch event."""
        changed = self.world.put(resource.kind, key, self._for_units(obj))
        tables: dict[str, Any] = {PODS: self.pods, NODES: self._nodes, SUBNETS: self.subnets}
        table = tables.get(resource.plural)
        if table is None:
            if changed:
                self._notify(resource.plural, key)
            return
        if obj is None or (resource.plural == PODS and not self._is_local(obj)):
            if table.pop(key, None) is None:
                return
        else:
            table[key] = obj
        self._notify(resource.plural, key)

    def node_changed(self) -> None:
        """Notify subscribers that the node's local state, such as its MTU, has changed."""
        self._notify(NODES, self.node_name)

    def _for_units(self, obj: Any | None) -> Any | None:
        """Filter an object for the units: drop other nodes' pods, and a Subnet's frequently changing address counts."""
        if isinstance(obj, Pod):
            return obj if self._is_local(obj) else None
        if isinstance(obj, Subnet):
            status = SubnetStatus(
                conditions=tuple(condition for condition in obj.status.conditions if condition.type == "Validated"),
                u2o_interconnection_mac=obj.status.u2o_interconnection_mac,
                activate_gateway=obj.status.activate_gateway,
                nat_outgoing_policy_rules=obj.status.nat_outgoing_policy_rules,
            )
            return msgspec.structs.replace(obj, status=status)
        return obj

    def _is_local(self, pod: Pod) -> bool:
        """Return whether a pod needs this node's network. A process with several roles may watch all pods."""
        return pod.spec.node_name == self.node_name and not pod.spec.host_network

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Register a listener and return a function that unregisters it."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def owners(self) -> set[str]:
        """Return `namespace/name` of every pod and virtual machine on this node."""
        return owners(self.pods.values())

    def _notify(self, plural: str, key: str) -> None:
        for listener in tuple(self._listeners):
            try:
                listener(plural, key)
            except Exception as error:  # noqa: BLE001 - the other listeners and the watch must go on
                log_contained(plural, key, "queueing", error)

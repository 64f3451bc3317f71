"""Finds terminating pods whose grace period is over and whose node is lost.

The engine sees them as gone, so that whoever replaces them gets their address. On a node whose kubelet answers a pod is
there until its object is gone, however long that takes: its containers run until then. Fed by the sources of pods and
nodes; the only rule that depends on the time, which is why it stands before the World and not behind it.

A deleted mirror pod is the opposite case. The kubelet creates it again and keeps the static pod's sandbox, so the
engine keeps seeing it for a short time, and its address and port stay.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable
from datetime import datetime
from typing import Any, Final

from ovnbridge.engine.world import World
from ovnbridge.model.kube import OUT_OF_SERVICE, Node, Pod
from ovnbridge.observe.log import logger

log = logger(__name__)

MIRROR_GRACE_SECONDS: Final = 60.0
"""How long a deleted mirror pod keeps its address: the kubelet's default sync period."""
_MIRROR: Final = "kubernetes.io/config.mirror"


def due(pod: Pod) -> float | None:
    """When a pod's termination should be over, in seconds since the epoch: its deletionTimestamp and its grace period
    once more."""
    meta = pod.metadata
    if meta.deletion_timestamp is None or meta.deletion_grace_period_seconds is None:
        return None
    try:
        asked = datetime.fromisoformat(meta.deletion_timestamp).timestamp()
    except ValueError:
        return None
    return asked + meta.deletion_grace_period_seconds


def lost(node: object) -> bool:
    """Whether nobody ends the pods of a node: it is no more, its kubelet is silent, or a person has said so.

    A kubelet that says that its node is not ready answers, and will say when a pod has ended.
    """
    if not isinstance(node, Node):
        return True
    if any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints or ()):
        return True
    return any(c.type == "Ready" and c.status == "Unknown" for c in node.status.conditions or ())


class Overdue:
    """Takes pods out of the World, and puts them back when their node is found again.

    `now`: seconds since the epoch.
    """

    def __init__(self, *, world: World, wake: Callable[[], None], now: Callable[[], float]) -> None:
        self._world = world
        self._wake = wake
        self._now = now
        self._waiting: list[tuple[float, str]] = []
        """Times and keys of pods that are being deleted, the next one first; some may be gone meanwhile."""
        self._late: dict[str, Pod] = {}
        """Pods that are there although their time is over."""
        self._deleted_mirrors: dict[str, float] = {}
        """Key of each deleted mirror pod that the engine still sees, and when that ends."""
        self._earlier = asyncio.Event()

    def observe_pod(self, key: str, pod: Any | None) -> Any | None:
        """A pod came, changed or went. Returns what the engine is to see of it."""
        self._late.pop(key, None)
        if pod is None:
            return self._deleted_mirror(key)
        self._deleted_mirrors.pop(key, None)
        if not isinstance(pod, Pod) or (when := due(pod)) is None:
            return pod
        if when <= self._now():
            self._late[key] = pod
            return None if lost(self._world.get("Node", pod.spec.node_name)) else self._last_seen(key, pod)
        heapq.heappush(self._waiting, (when, key))
        self._earlier.set()
        return pod

    def _deleted_mirror(self, key: str) -> Pod | None:
        """Return what the engine is to see of a deleted pod: nothing, unless the kubelet may create it again."""
        known = self._world.get("Pod", key)
        if not isinstance(known, Pod) or known.spec.host_network or not known.metadata.annotation(_MIRROR):
            return None
        self._deleted_mirrors.setdefault(key, self._now() + MIRROR_GRACE_SECONDS)
        self._earlier.set()
        return known

    def _last_seen(self, key: str, pod: Pod) -> Pod:
        """The API server sets the grace period to 0 in the request that removes a pod. No unit runs for that."""
        known: Pod | None = self._world.get("Pod", key)
        removed = pod.metadata.deletion_grace_period_seconds == 0 and not pod.metadata.finalizers
        return known if removed and known is not None and known.metadata.uid == pod.metadata.uid else pod

    def observe_node(self, name: str, node: Any | None) -> Any | None:
        """A node came, changed or went. Returns it."""
        for key, pod in self._late.items():
            if pod.spec.node_name == name:
                self._judge(key, pod, node)
        return node

    def expire(self) -> float | None:
        """Look at those whose time has come. Returns the seconds until the next one, None when nobody waits."""
        while self._waiting and self._waiting[0][0] <= self._now():
            when, key = heapq.heappop(self._waiting)
            pod = self._world.get("Pod", key)
            if isinstance(pod, Pod) and due(pod) == when:
                self._late[key] = pod
                self._judge(key, pod, self._world.get("Node", pod.spec.node_name))
        for key in [key for key, end in self._deleted_mirrors.items() if end <= self._now()]:
            del self._deleted_mirrors[key]
            self._late.pop(key, None)
            if self._world.put("Pod", key, None):
                self._wake()
        times = [*self._deleted_mirrors.values(), *(when for when, _ in self._waiting[:1])]
        return min(times) - self._now() if times else None

    def _judge(self, key: str, pod: Pod, node: object) -> None:
        gone = lost(node)
        if self._world.put("Pod", key, None if gone else pod):
            if gone:
                log.warning("terminating pod of a lost node treated as deleted", pod=key, node=pod.spec.node_name)
            self._wake()

    async def run(self) -> None:
        """Do so until cancelled."""
        while True:
            self._earlier.clear()
            try:
                async with asyncio.timeout(self.expire()):
                    await self._earlier.wait()
            except TimeoutError:
                pass

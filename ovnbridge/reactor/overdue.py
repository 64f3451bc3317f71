"""Hides terminating pods from the engine when their grace period is over and their node is lost.

A replacement pod can then get the address. On a node whose kubelet responds, a pod is kept until its object is deleted,
because its containers may still run. This rule depends on the clock, so it filters the World's input instead of being a
unit.

A deleted mirror pod is the opposite case. The kubelet recreates it and keeps the static pod's sandbox. The pod
therefore stays in the World for a short time and keeps its address and port. After a start, the IP object of a static
pod waits as long for its mirror pod.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable
from datetime import datetime
from typing import Any, Final

from ovnbridge.compile.lease import AWAITED, STATIC_POD
from ovnbridge.engine.world import World
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import OUT_OF_SERVICE, Node, Pod
from ovnbridge.observe.log import logger

log = logger(__name__)

MIRROR_GRACE_SECONDS: Final = 60.0
"""How long a deleted mirror pod keeps its address: the kubelet's default sync period."""
_MIRROR: Final = "kubernetes.io/config.mirror"


def due(pod: Pod) -> float | None:
    """Return when a terminating pod is overdue, in epoch seconds: `deletionTimestamp` plus another grace period."""
    meta = pod.metadata
    if meta.deletion_timestamp is None or meta.deletion_grace_period_seconds is None:
        return None
    try:
        asked = datetime.fromisoformat(meta.deletion_timestamp).timestamp()
    except ValueError:
        return None
    return asked + meta.deletion_grace_period_seconds


def lost(node: object) -> bool:
    """Return whether a node is deleted, has the out-of-service taint, or has an unresponsive kubelet.

    A kubelet that reports NotReady is still responsive, and reports when a pod has terminated.
    """
    if not isinstance(node, Node):
        return True
    if any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints or ()):
        return True
    return any(c.type == "Ready" and c.status == "Unknown" for c in node.status.conditions or ())


class Overdue:
    """Removes overdue pods of lost nodes from the World, and restores them if their node recovers.

    `now` returns seconds since the epoch.
    """

    def __init__(self, *, world: World, wake: Callable[[], None], now: Callable[[], float]) -> None:
        self._world = world
        self._wake = wake
        self._now = now
        self._waiting: list[tuple[float, str]] = []
        """Heap of the deadlines and keys of terminating pods. It can contain pods that are already deleted."""
        self._late: dict[str, Pod] = {}
        """Pods that still exist after their deadline."""
        self._deleted_mirrors: dict[str, float] = {}
        """The deleted mirror pods that are still in the World, with the time at which each expires."""
        self._awaited: dict[str, float] = {}
        """The keys of the World table `AWAITED`, with the time at which each expires."""
        self._earlier = asyncio.Event()

    def observe_pod(self, key: str, pod: Any | None) -> Any | None:
        """Record an added, changed or deleted pod. Return the value to store in the World."""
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
        """Return the last value of a deleted mirror pod, which the kubelet may recreate. Return None for other pods."""
        known = self._world.get("Pod", key)
        if not isinstance(known, Pod) or known.spec.host_network or not known.metadata.annotation(_MIRROR):
            return None
        self._deleted_mirrors.setdefault(key, self._now() + MIRROR_GRACE_SECONDS)
        self._earlier.set()
        return known

    def observe_ip(self, name: str, ip: Any | None) -> None:
        """Record an added, changed or deleted IP object, before the World has it."""
        if isinstance(ip, IP) and ip.metadata.annotation(STATIC_POD) and self._world.get("IP", name) is None:
            self._awaited[name] = self._now() + MIRROR_GRACE_SECONDS
            self._world.put(AWAITED, name, True)
            self._earlier.set()

    def _last_seen(self, key: str, pod: Pod) -> Pod:
        """Ignore the final update that sets the grace period to 0 before deletion, so that no unit runs for it."""
        known: Pod | None = self._world.get("Pod", key)
        removed = pod.metadata.deletion_grace_period_seconds == 0 and not pod.metadata.finalizers
        return known if removed and known is not None and known.metadata.uid == pod.metadata.uid else pod

    def observe_node(self, name: str, node: Any | None) -> Any | None:
        """Re-examine the overdue pods of an added, changed or deleted node. Return the node."""
        for key, pod in self._late.items():
            if pod.spec.node_name == name:
                self._update_visibility(key, pod, node)
        return node

    def expire(self) -> float | None:
        """Process the deadlines that have passed. Return the seconds until the next one, or None."""
        while self._waiting and self._waiting[0][0] <= self._now():
            when, key = heapq.heappop(self._waiting)
            pod = self._world.get("Pod", key)
            if isinstance(pod, Pod) and due(pod) == when:
                self._late[key] = pod
                self._update_visibility(key, pod, self._world.get("Node", pod.spec.node_name))
        for key in [key for key, end in self._deleted_mirrors.items() if end <= self._now()]:
            del self._deleted_mirrors[key]
            self._late.pop(key, None)
            if self._world.put("Pod", key, None):
                self._wake()
        for name in [name for name, end in self._awaited.items() if end <= self._now()]:
            del self._awaited[name]
            self._world.put(AWAITED, name, None)
            self._wake()
        times = [*self._deleted_mirrors.values(), *self._awaited.values(), *(when for when, _ in self._waiting[:1])]
        return min(times) - self._now() if times else None

    def _update_visibility(self, key: str, pod: Pod, node: object) -> None:
        """Hide a terminating pod from the World while its node is lost, and restore it otherwise."""
        gone = lost(node)
        if self._world.put("Pod", key, None if gone else pod):
            if gone:
                log.warning("terminating pod of a lost node treated as deleted", pod=key, node=pod.spec.node_name)
            self._wake()

    async def run(self) -> None:
        """Process deadlines until cancelled."""
        while True:
            self._earlier.clear()
            try:
                async with asyncio.timeout(self.expire()):
                    await self._earlier.wait()
            except TimeoutError:
                pass

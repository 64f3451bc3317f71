"""Removes the interfaces of pods that ended without a CNI DEL, for example while the node was down.

Changes of pods and of OVS interfaces trigger a pass. An interface is removed only after a grace period, which protects
a pod that has not reached the cache yet.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final

from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.cni.connect import remove_link
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import pod_of
from ovnbridge.node.ovs import Changes, LocalSwitch, SwitchError
from ovnbridge.observe.log import logger

log = logger(__name__)

GRACE_SECONDS: Final = 60.0
_REST_SECONDS: Final = 1.0


def orphans(
    interfaces: Iterable[Mapping[str, Any]],
    owners: set[str],
    *,
    active: set[str],
    namespace_exists: Callable[[str], bool],
) -> set[str]:
    """Return the pod interfaces that have lost their pod, link or sandbox and have no request in progress."""
    names = set()
    for row in interfaces:
        owner = pod_of(row["external_ids"])
        if not owner or row["name"] in active:
            continue
        path = row["external_ids"].get("pod_netns", "")
        if owner not in owners or "No such device" in (row.get("error") or "") or not namespace_exists(path):
            names.add(row["name"])
    return names


class Collector:
    """The garbage collector for pod interfaces."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        ports: PodPorts,
        kernel: Kernel,
        active: Callable[[], set[str]],
        grace: float = GRACE_SECONDS,
        may_run: Callable[[str], Awaitable[bool]] | None = None,
    ) -> None:
        """`active` returns the host interfaces with a request in progress. `may_run` checks a pod on the API server."""
        self._may_run = may_run
        self._cluster = cluster
        self._switch = switch
        self._ports = ports
        self._kernel = kernel
        self._active = active
        self._grace = grace
        self._since: dict[str, float] = {}
        self._wake = asyncio.Event()
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    def ask(self) -> None:
        """Trigger a pass."""
        self._wake.set()

    def _on_object(self, plural: str, _key: str) -> None:
        if plural == PODS:
            self._wake.set()

    def _on_rows(self, changes: Changes) -> None:
        if "Interface" in changes:
            self._wake.set()

    async def run(self) -> None:
        """Collect orphaned interfaces until cancelled."""
        await asyncio.gather(self._switch.synced(), self._cluster.pods_synced.wait())
        while True:
            self._wake.clear()
            left = await self._round()
            # Limit the rate: a pass reads all pods, and each new pod triggers several passes.
            await asyncio.sleep(min(_REST_SECONDS, self._grace / 10))
            try:
                async with asyncio.timeout(left):
                    await self._wake.wait()
            except TimeoutError:
                continue

    async def _round(self) -> float | None:
        """Remove the orphans whose grace period is over. Return the seconds until the next one is due."""
        now = asyncio.get_running_loop().time()
        exists = {}
        for row in self._switch.interfaces():
            path = row["external_ids"].get("pod_netns", "")
            if path and pod_of(row["external_ids"]):
                exists[path] = netns.exists(path)
        orphaned = orphans(
            self._switch.interfaces(),
            self._cluster.owners(),
            active=self._active(),
            # If an interface has no namespace path, assume that its sandbox exists.
            namespace_exists=lambda path: exists.get(path, True),
        )
        self._since = {name: self._since.get(name, now) for name in orphaned}
        due = sorted(name for name, since in self._since.items() if now - since >= self._grace)
        removed = set()
        for name in due:
            if await self._only_missing_from_cache(name):
                self._since[name] = now
            elif name not in self._active():
                await self._remove(name)
                removed.add(name)
        waiting = [since + self._grace - now for name, since in self._since.items() if name not in removed]
        return max(0.0, min(waiting)) if waiting else None

    async def _only_missing_from_cache(self, name: str) -> bool:
        """Return whether the link and the sandbox exist and the API server does not confirm that the pod is gone."""
        row = self._switch.interface(name)
        if row is None or self._may_run is None or "No such device" in (row.get("error") or ""):
            return False
        path = row["external_ids"].get("pod_netns", "")
        return (not path or netns.exists(path)) and await self._may_run(pod_of(row["external_ids"]))

    async def _remove(self, name: str) -> None:
        """Remove the OVS port, then the link. If the port cannot be removed, the link stays."""
        try:
            await self._ports.remove(name)
            await self._kernel.run(remove_link, name)
        except (SwitchError, OSError) as error:
            log.warning("orphaned interface not removed", interface=name, error=error)
            return
        log.info("orphaned interface removed", interface=name)

"""Removes interfaces of pods that are gone without a DEL: the runtime forgot, or the node was down.

Woken by changes of `cluster` and `ovs`. An interface is removed when nobody has owned it for a while, so that a pod
which the API server has just not told us about is safe.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final

from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns
from ovnbridge.node.linux import veth as pod_link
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
    """Interfaces of ours without a pod, or without a sandbox, that no request is about. Pure but for the question."""
    found = set()
    for row in interfaces:
        owner = pod_of(row["external_ids"])
        if not owner or row["name"] in active:
            continue
        path = row["external_ids"].get("pod_netns", "")
        if owner not in owners or "No such device" in (row.get("error") or "") or not namespace_exists(path):
            found.add(row["name"])
    return found


class Collector:
    """See the module's docstring."""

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
        """`active` tells host interfaces that requests are about. `may_run` asks the API server about a pod."""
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
        """Look now."""
        self._wake.set()

    def _on_object(self, plural: str, _key: str) -> None:
        if plural == PODS:
            self._wake.set()

    def _on_rows(self, changes: Changes) -> None:
        if "Interface" in changes:
            self._wake.set()

    async def run(self) -> None:
        """Collect until cancelled."""
        await asyncio.gather(self._switch.synced(), self._cluster.pods_synced.wait())
        while True:
            self._wake.clear()
            left = await self._round()
            # A round looks at all pods, and each pod that comes wakes us several times.
            await asyncio.sleep(min(_REST_SECONDS, self._grace / 10))
            try:
                async with asyncio.timeout(left):
                    await self._wake.wait()
            except TimeoutError:
                continue

    async def _round(self) -> float | None:
        """Remove what has been an orphan long enough; seconds until the next one is due."""
        now = asyncio.get_running_loop().time()
        exists = {
            path: netns.exists(path)
            for row in self._switch.interfaces()
            if pod_of(row["external_ids"]) and (path := row["external_ids"].get("pod_netns", ""))
        }
        found = orphans(
            self._switch.interfaces(),
            self._cluster.owners(),
            active=self._active(),
            # An interface made without a path says nothing about its sandbox.
            namespace_exists=lambda path: exists.get(path, True),
        )
        self._since = {name: self._since.get(name, now) for name in found}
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
        """Whether an interface works, its sandbox exists, and the API server does not confirm that its pod is gone."""
        row = self._switch.interface(name)
        if row is None or self._may_run is None or "No such device" in (row.get("error") or ""):
            return False
        path = row["external_ids"].get("pod_netns", "")
        return (not path or netns.exists(path)) and await self._may_run(pod_of(row["external_ids"]))

    async def _remove(self, name: str) -> None:
        try:
            await self._ports.remove(name)
            await self._kernel.run(pod_link.remove, name)
        except (SwitchError, OSError) as error:
            log.warning("orphaned interface not removed", interface=name, error=error)
            return
        log.info("orphaned interface removed", interface=name)

"""Ends the SNAT of UDP flows that began before their destination was known as another cluster's.

Conntrack keeps a flow's translation while the sender goes on, and the other cluster has no route to that source. A TCP
client gives up, and connects again.
"""

from __future__ import annotations

import asyncio

from ovnbridge.activity import Wakeup
from ovnbridge.model.address import prefixes
from ovnbridge.model.submariner import REMOTE_CIDRS
from ovnbridge.node.cluster import WITH_MESSAGES, ClusterView
from ovnbridge.node.dataplane import conntrack
from ovnbridge.observe.log import logger

log = logger(__name__)


class RemoteFlows:
    """Follows the controller's message. It checks several times after a change, as the rules take a moment."""

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster
        self._known: set[str] = set()
        self._added: set[str] = set()
        self._changed = asyncio.Event()
        self._due = Wakeup("flows to other clusters")

    async def run(self) -> None:
        """Delete entries until cancelled."""
        await self._cluster.listed.wait()
        self._known = self._cidrs()
        self._cluster.subscribe(self._object_changed)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(conntrack.again(self._changed, self._due.set), name="checks")
            while True:
                await self._due.wait()
                self._due.clear()
                try:
                    for cidr in sorted(self._added & self._known):
                        await conntrack.delete_masqueraded(cidr)
                except OSError as error:
                    log.warning("cannot end the SNAT of flows to another cluster", error=str(error))

    def _cidrs(self) -> set[str]:
        return set(prefixes(self._cluster.message(REMOTE_CIDRS)))

    def _object_changed(self, plural: str, _key: str) -> None:
        if plural not in WITH_MESSAGES:
            return
        cidrs = self._cidrs()
        if added := cidrs - self._known:
            self._added |= added
            self._changed.set()
        self._known = cidrs

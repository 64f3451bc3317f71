"""Deletes the conntrack entries of removed NAT rules. `model/removed_translations.py` says why OVN can leave some.

The agent does not know when its node has dropped the rule's flows. So it checks at once when the message changes,
and several times after that.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from typing import Final

from ovnbridge.activity import Wakeup
from ovnbridge.model.names import REMOVED_TRANSLATIONS
from ovnbridge.model.removed_translations import EipTranslation, Removals, SourceTranslation, decode
from ovnbridge.model.service import Backend
from ovnbridge.node.cluster import WITH_MESSAGES, ClusterView
from ovnbridge.node.dataplane import conntrack
from ovnbridge.node.linux.conntrack import PROTOCOL_NUMBERS
from ovnbridge.observe.log import logger

log = logger(__name__)

_ENTRY: Final = re.compile(rf"^({'|'.join(PROTOCOL_NUMBERS)})\b{conntrack.DESTINATIONS}", re.MULTILINE)
_SOURCE_AND_EIP: Final = re.compile(r"src=([^\s,]+)[\s,]dst=.*?src=[^\s,]+[\s,]dst=([^\s,)]+)")
"""Matches the original source and the reply's destination."""


class RemovedTranslations:
    """Follows the controller's message. `userspace` returns whether the datapath has its own conntrack table."""

    def __init__(self, *, cluster: ClusterView, userspace: Callable[[], bool]) -> None:
        self._cluster = cluster
        self._userspace = userspace
        self._seen = ""
        self._removals = Removals()
        self._changed = asyncio.Event()
        self._due = Wakeup("connections of removed translations")

    async def run(self) -> None:
        """Delete entries until cancelled."""
        await self._cluster.listed.wait()
        self._seen = self._message()  # It may be old, and its translations may exist again.
        self._cluster.subscribe(self._object_changed)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(conntrack.again(self._changed, self._due.set), name="further checks")
            while True:
                await self._due.wait()
                self._due.clear()
                try:
                    await self._delete_entries()
                    await self._delete_source_entries()
                except OSError as error:
                    log.warning("cannot end the connections of removed NAT rules", error=str(error))

    def _message(self) -> str:
        return self._cluster.message(REMOVED_TRANSLATIONS)

    def _object_changed(self, plural: str, _key: str) -> None:
        if plural in WITH_MESSAGES and self._message() != self._seen:
            self._seen = self._message()
            self._removals = decode(self._seen)
            self._changed.set()
            self._due.set()

    async def _delete_entries(self) -> None:
        if not self._removals.removed:
            return
        listing = await conntrack.listing("--dst-nat", userspace=self._userspace())
        for connection in stale(listing, self._removals):
            target = (connection.eip, connection.port)
            backend = Backend(connection.backend, connection.backend_port)
            await conntrack.delete_entries(connection.protocol, target, backend, userspace=self._userspace())

    async def _delete_source_entries(self) -> None:
        if not self._removals.removed_sources:
            return
        listing = await conntrack.listing("--src-nat", userspace=self._userspace())
        eips = {removed.eip for removed in self._removals.removed_sources}
        for source, eip in set(_SOURCE_AND_EIP.findall(listing)):
            if eip in eips and self._removals.ends_source(SourceTranslation(eip, source)):
                await conntrack.delete_source_entries(source, eip, userspace=self._userspace())


def stale(listing: str, removals: Removals) -> list[EipTranslation]:
    """Return the distinct translations in a listing of conntrack entries that the message ends."""
    eips = {removed.eip for removed in removals.removed}
    connections = (
        EipTranslation(protocol, destination, int(port), backend, int(backend_port))
        for protocol, destination, port, backend, backend_port in set(_ENTRY.findall(listing))
        if destination in eips
    )
    return sorted(filter(removals.ends, connections))

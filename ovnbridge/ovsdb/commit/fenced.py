"""The handle through which a leader writes operations that are no difference of desired rows."""

from __future__ import annotations

from typing import Any

from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.comments import comment
from ovnbridge.ovsdb.commit.fence import Fence
from ovnbridge.ovsdb.errors import NotConnected, TransactionError
from ovnbridge.ovsdb.tables import Rows

log = logger(__name__)


class FencedDatabase:
    """A view of a database that writes only during one term. It shares the fence with that database's committer."""

    def __init__(self, database: Database, fence: Fence, purpose: str) -> None:
        self.synced = database.synced
        self.subscribe = database.subscribe
        self.replicate_only = database.replicate_only
        self._database = database
        self._fence = fence
        self._purpose = purpose

    @property
    def rows(self) -> Rows:
        """The replicated rows."""
        return self._database.rows

    async def transact(self, operations: list[dict[str, Any]], *, timeout: float) -> list[Any]:
        """Execute operations like `Database.transact`. Raises Deposed after the term, and nothing is written then."""
        while True:
            waits, claims = self._fencing()
            try:
                sent = [*waits, *operations, *claims, comment(self._purpose)]
                results = await self._database.transact(sent, timeout=timeout)
            except TransactionError:
                if self._fencing()[0] == waits:
                    raise
                continue  # Another writer of this term has claimed the epoch meanwhile.
            for operation in operations:
                log.debug("row written", table=operation["table"], key=operation.get("where"), owner=self._purpose)
            return results[len(waits) : len(waits) + len(operations)]

    def _fencing(self) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
        """Return the operations that begin and that end a transaction. Raises Deposed, NotConnected."""
        if not self.synced.is_set():
            raise NotConnected(f"{self._database.name}: not connected")
        global_rows = self.rows.get(self._fence.table, {})
        self._fence.begin(global_rows)
        self._fence.check(global_rows)
        claims = [claim for uuid in global_rows for claim in self._fence.claims(uuid)]
        return self._fence.waits(global_rows), claims

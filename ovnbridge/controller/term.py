"""Stops the writers of a leadership term once the leader-election Lease may have expired.

The elector cancels the writers when a term ends. A process that was paused, or whose host was suspended, could run them
briefly before it notices. Both clients therefore check the clock before each write. OVN also enforces the term in the
database (`ovsdb/commit/fence.py`). Kubernetes has only this check and resource versions.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ovnbridge.kube.connection import JSON, ApiError, Connection, Params, before_sending
from ovnbridge.kube.lease import Leadership
from ovnbridge.ovsdb.commit.fence import NORTHBOUND_TABLE, Fence
from ovnbridge.ovsdb.errors import Deposed


class TermFence(Fence):
    """An OVSDB fence that also checks the expiry of the leader-election Lease."""

    def __init__(self, leadership: Leadership, table: str = NORTHBOUND_TABLE) -> None:
        super().__init__(leadership.epoch, table)
        self._leadership = leadership

    def check(self, rows: Mapping[str, Mapping[str, Any]]) -> None:
        """Check like `Fence.check`, and also raise Deposed if the Lease may have expired."""
        if not self._leadership.valid():
            raise Deposed("the leader-election Lease has expired")
        super().check(rows)


class TermConnection(Connection):
    """A view of the process's Kubernetes connection that writes only during one term.

    It does not own the connection.
    """

    def __init__(self, connection: Connection, leadership: Leadership) -> None:
        self._shared = connection
        self._leadership = leadership

    async def request(
        self,
        method: str,
        path: str,
        *,
        params: Params | None = None,
        body: bytes | None = None,
        content_type: str = JSON,
        timeout: float | None = None,
    ) -> bytes:
        """Send a request like `Connection.request`. After the term, a write raises ApiError and is not sent."""
        if method == "GET":
            return await self._shared.request(method, path, params=params, timeout=timeout)
        self._check()
        token = before_sending.set(self._check)
        try:
            return await self._shared.request(
                method, path, params=params, body=body, content_type=content_type, timeout=timeout
            )
        finally:
            before_sending.reset(token)

    def _check(self) -> None:
        if not self._leadership.valid():
            raise ApiError(0, "Deposed", "the leader-election Lease has expired")

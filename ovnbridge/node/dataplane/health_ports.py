"""Serves the health checks of external load balancers on nodes without kube-proxy.

A Service's `healthCheckNodePort` reports whether the node has ready endpoints. Port 10256 reports whether the node
accepts Service traffic at all. The status, headers and body follow kube-proxy's.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from aiohttp import web

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Delete, Insert, Update
from ovnbridge.model.kernel import HEALTH_PORT
from ovnbridge.node.dataplane.tables import Rows

_PATHS: Final = frozenset({"/healthz", "/livez"})


class HealthPorts:
    """The backend for `HealthPort` rows."""

    tables: Final = frozenset({HEALTH_PORT})

    def __init__(self) -> None:
        self._columns: dict[int, dict[str, Any]] = {}
        self._sites: dict[int, web.TCPSite] = {}
        self._runner: web.ServerRunner | None = None

    async def read(self, desired: DesiredStore) -> Rows:
        """Return the ports that are being served."""
        return {(HEALTH_PORT, str(port)): dict(columns) for port, columns in self._columns.items()}

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Open, update and close ports. A port that another process uses is returned as failed and retried."""
        failed: dict[RowKey, str] = {}
        for change in changes:
            port = int(str(change.key))
            if isinstance(change, Delete):
                del self._columns[port]
                await self._sites.pop(port).stop()
            elif isinstance(change, Update):
                self._columns[port] |= change.columns
            elif isinstance(change, Insert):
                try:
                    self._sites[port] = await self._listen(port)
                except OSError as error:
                    failed[change.table, change.key] = f"port {port} cannot be served: {error.strerror}"
                else:
                    self._columns[port] = dict(change.columns)
        return failed

    async def close(self) -> None:
        """Stop serving."""
        if self._runner is not None:
            await self._runner.cleanup()

    async def _listen(self, port: int) -> web.TCPSite:
        if self._runner is None:
            self._runner = web.ServerRunner(web.Server(self._answer))
            await self._runner.setup()
        site = web.TCPSite(self._runner, None, port, reuse_address=True)
        try:
            await site.start()
        except OSError:
            await site.stop()
            raise
        return site

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        assert request.transport is not None
        columns = self._columns.get(request.transport.get_extra_info("sockname")[1])
        if columns is None:
            return web.Response(status=404)
        namespace, _, name = columns["service"].partition("/")
        count = columns["endpoints"]
        if not name:
            if request.path not in _PATHS:
                return web.Response(status=404)
            # A node that is being removed is still alive.
            status = 200 if count or request.path == "/livez" else 503
            return web.json_response({"nodeEligible": bool(count)}, status=status)
        body = {"service": {"namespace": namespace, "name": name}, "localEndpoints": count, "serviceProxyHealthy": True}
        headers = {"X-Load-Balancing-Endpoint-Weight": str(count)}
        return web.json_response(body, status=200 if count else 503, headers=headers)

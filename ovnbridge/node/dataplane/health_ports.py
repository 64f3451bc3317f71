"""Serves the health checks of external load balancers on nodes without kube-proxy.

`healthCheckNodePort` of a Service says whether the node has ready endpoints of it; port 10256 whether the node serves
Services at all. Answers are kube-proxy's, in status, header and body. Fed by `keeper` with `HealthPort` rows.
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
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({HEALTH_PORT})

    def __init__(self) -> None:
        self._columns: dict[int, dict[str, Any]] = {}
        self._sites: dict[int, web.TCPSite] = {}
        self._runner: web.ServerRunner | None = None

    async def read(self, desired: DesiredStore) -> Rows:
        """What is served now."""
        return {(HEALTH_PORT, str(port)): dict(columns) for port, columns in self._columns.items()}

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Serve what is new, end what is gone. A port that somebody else has is refused, and tried again."""
        refused: dict[RowKey, str] = {}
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
                    refused[change.table, change.key] = f"port {port} cannot be served: {error.strerror}"
                else:
                    self._columns[port] = dict(change.columns)
        return refused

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
            # A node that is to go is alive nevertheless.
            status = 200 if count or request.path == "/livez" else 503
            return web.json_response({"nodeEligible": bool(count)}, status=status)
        body = {"service": {"namespace": namespace, "name": name}, "localEndpoints": count, "serviceProxyHealthy": True}
        headers = {"X-Load-Balancing-Endpoint-Weight": str(count)}
        return web.json_response(body, status=200 if count else 503, headers=headers)

"""The supervisor's control socket: JSON over HTTP on a unix socket, for the command line and for tests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Protocol

import aiohttp.web
import msgspec

from ovnbridge_lab.errors import LabError


class Controlled(Protocol):
    """The supervisor's operations that the control socket exposes."""

    def status(self) -> dict[str, Any]:
        """Return the data for `lab status`."""

    def sandboxes(self) -> dict[str, Any]:
        """Return the network namespace and addresses of each pod."""

    def words(self) -> dict[str, list[str]]:
        """Return, by pod, messages about what the lab simulates or ignores."""

    async def component(self, name: str, action: str, number: int) -> None:
        """Apply an action to one daemon: kill, start, stop or restart."""

    async def reach(self, sources: list[str], targets: list[str], port: int | None) -> dict[str, list[str]]:
        """Probe target addresses from source namespaces. Returns the targets that respond to each source."""

    async def api(self, action: str, arguments: dict[str, Any]) -> Any:
        """Control the embedded API server: inject a fault, read request counters, or compact."""


class ControlServer:
    """The HTTP server on one lab's control socket.

    It awaits `refresh_pods` before it returns the sandboxes. `GET /idle` returns the result of `idle`.
    """

    def __init__(
        self,
        lab: Controlled,
        path: Path,
        *,
        refresh_pods: Callable[[], Awaitable[None]] | None = None,
        idle: Callable[[], Awaitable[dict[str, int]]] | None = None,
    ) -> None:
        self._lab = lab
        self._refresh_pods = refresh_pods
        self._idle = idle
        self._path = path
        self._runner: aiohttp.web.AppRunner | None = None

    async def start(self) -> None:
        application = aiohttp.web.Application(middlewares=[_errors])
        application.router.add_get("/status", self._status)
        application.router.add_get("/sandboxes", self._sandboxes)
        application.router.add_get("/words", self._words)
        application.router.add_get("/idle", self._wait_until_idle)
        application.router.add_post("/components/{name}/{action}", self._component)
        application.router.add_post("/api/{action}", self._api)
        application.router.add_post("/reach", self._reach)
        self._runner = aiohttp.web.AppRunner(application, access_log=None)
        await self._runner.setup()
        self._path.unlink(missing_ok=True)
        await aiohttp.web.UnixSite(self._runner, str(self._path)).start()

    async def stop(self) -> None:
        if self._runner is not None:
            await self._runner.cleanup()

    async def _status(self, _: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(self._lab.status())

    async def _sandboxes(self, _: aiohttp.web.Request) -> aiohttp.web.Response:
        if self._refresh_pods is not None:
            await self._refresh_pods()
        return _json(self._lab.sandboxes())

    async def _words(self, _: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(self._lab.words())

    async def _wait_until_idle(self, _: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._idle() if self._idle is not None else {})

    async def _component(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        arguments = await _arguments(request)
        await self._lab.component(
            request.match_info["name"], request.match_info["action"], int(arguments.get("signal", 15))
        )
        return _json({})

    async def _reach(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        arguments = await _arguments(request)
        return _json(await self._lab.reach(arguments["sources"], arguments["targets"], arguments.get("port")))

    async def _api(self, request: aiohttp.web.Request) -> aiohttp.web.Response:
        return _json(await self._lab.api(request.match_info["action"], await _arguments(request)))


async def _arguments(request: aiohttp.web.Request) -> dict[str, Any]:
    text = await request.read()
    value = msgspec.json.decode(text) if text else {}
    if not isinstance(value, dict):
        raise LabError("arguments must be an object")
    return value


def _json(value: Any) -> aiohttp.web.Response:
    return aiohttp.web.Response(body=msgspec.json.encode(value), content_type="application/json")


@aiohttp.web.middleware
async def _errors(
    request: aiohttp.web.Request, handler: Callable[[aiohttp.web.Request], Awaitable[aiohttp.web.StreamResponse]]
) -> aiohttp.web.StreamResponse:
    try:
        return await handler(request)
    except LabError as error:
        return aiohttp.web.Response(status=400, text=str(error))

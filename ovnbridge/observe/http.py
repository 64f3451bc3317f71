"""The HTTP server for /metrics, /livez, /readyz, /healthz, /observed and /activity, shared by the roles of a process.

A role may add POST actions. An action can be restricted to local clients and rate-limited. `secure` enables TLS, and
requires a bearer token for metrics and for remote actions.
"""

from __future__ import annotations

import functools
import ipaddress
import math
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, Final, TypeAlias

import msgspec
from aiohttp import web

from ovnbridge import activity
from ovnbridge.engine.failures import is_contained, log_contained
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics
from ovnbridge.settings import Unusable

log = logger(__name__)

Check = Callable[[], str | None]
"""A health check. Returns None if healthy, and otherwise a description of the problem."""

Action: TypeAlias = Callable[[], Awaitable[Mapping[str, Any]]]
"""The handler of a POST action. Returns the JSON response."""

Query: TypeAlias = Callable[[bytes], Awaitable[tuple[int, bytes]]]
"""The handler of a POST query, which authorises the request itself. Returns the status and the body of the reply."""


class Observation(msgspec.Struct, frozen=True):
    """A problem on a node. `operations/checks/observed.py` lists the values of `subject`."""

    subject: str
    text: str


Observe: TypeAlias = Callable[[], Awaitable[Iterable[Observation]]]
"""Returns the problems that a role observes on its node, for `GET /observed`."""
_WITHHELD: Final = "failing; with --secure-serving only the log has the details"

Guard: TypeAlias = Callable[[str, str, str], Awaitable[int]]
"""Authorises a request from its `Authorization` header, path and verb. Returns an HTTP status, 200 to allow it."""


class HealthServer:
    """One set of checks and metrics, served on any number of addresses."""

    def __init__(self) -> None:
        self.metrics = Metrics()
        self._live: dict[str, Check] = {}
        self._ready: dict[str, Check] = {}
        self._observers: list[Observe] = []
        self._actions: dict[str, tuple[Action, str, float]] = {}
        self._queries: dict[str, Query] = {}
        self._runners: list[web.AppRunner] = []
        self._refresh: list[Callable[[], Awaitable[None] | None]] = []
        self._busy: dict[str, float] = {}
        """For each action, the earliest time at which it may run again."""
        self._tls: ssl.SSLContext | None = None
        self._guard: Guard | None = None

    def secure(self, tls: ssl.SSLContext, guard: Guard) -> None:
        """Use TLS for addresses added after this call, and authorise metrics and remote actions with `guard`."""
        self._tls = tls
        self._guard = guard

    def live(self, name: str, check: Check) -> None:
        """Add a liveness check."""
        self._live[name] = check

    def ready(self, name: str, check: Check) -> None:
        """Add a readiness check."""
        self._ready[name] = check

    def observer(self, observe: Observe) -> None:
        """Add a source of observations for `ovnbridge status` and `doctor`.

        It does not affect liveness or readiness.
        """
        self._observers.append(observe)

    def action(self, name: str, do: Action, *, refusal: str = "", rests: float = 0.0) -> None:
        """Serve `POST /name` with the handler `do`.

        If `refusal` is set, remote clients receive it with status 403. `rests` is the minimum number of seconds between
        two runs.
        """
        self._actions[name] = (do, refusal, rests)

    def query(self, name: str, answer: Query) -> None:
        """Serve `POST /name` with a handler that gets the request's body, of at most 1 MiB."""
        self._queries[name] = answer

    def before_scrape(self, refresh: Callable[[], Awaitable[None] | None]) -> None:
        """Call `refresh` before each /metrics page is rendered."""
        self._refresh.append(refresh)

    async def listen(self, host: str, port: int, *, metrics: bool = True) -> None:
        """Serve on one more address, without /metrics if `metrics` is false. Raises Unusable if binding fails."""
        app = web.Application()
        app.router.add_get("/metrics", self._metrics if metrics else _metrics_disabled)
        app.router.add_get("/livez", functools.partial(self._checks, self._live))
        app.router.add_get("/healthz", functools.partial(self._checks, self._live))
        app.router.add_get("/readyz", functools.partial(self._checks, self._ready))
        app.router.add_get("/observed", self._observed)
        app.router.add_get("/activity", _activity)
        app.router.add_post("/{action}", self._act)
        runner = web.AppRunner(app, access_log=None)
        await runner.setup()
        self._runners.append(runner)
        try:
            await web.TCPSite(runner, host, port, reuse_address=True, ssl_context=self._tls).start()
        except OSError as error:
            raise Unusable(f"health and metrics cannot be served on {host}:{port}: {error.strerror}") from error
        log.info("health and metrics listening", address=host, port=port, tls=self._tls is not None)

    @property
    def ports(self) -> list[int]:
        """The ports that are served."""
        return [int(address[1]) for runner in self._runners for address in runner.addresses]

    async def close(self) -> None:
        """Stop serving."""
        for runner in self._runners:
            await runner.cleanup()
        self._runners.clear()

    async def _authorise(self, request: web.Request, verb: str) -> None:
        """Raise an HTTP error if the client is not authorised."""
        if self._guard is None:
            return
        status = await self._guard(request.headers.get("Authorization", ""), request.path, verb)
        if status != 200:
            why = {401: "a bearer token is needed", 403: f"the token's owner may not {verb} {request.path}"}
            raise _Denied(status, why.get(status, "cannot verify the token with the API server"))

    async def _metrics(self, request: web.Request) -> web.Response:
        await self._authorise(request, "get")
        for refresh in self._refresh:
            try:
                if (slow := refresh()) is not None:
                    await slow
            except Exception as error:  # noqa: BLE001 - the alert about a failed object needs this page
                if not is_contained(error):
                    log_contained("Metrics", "", "scrape", error)
        body, headers = self.metrics.page()
        return web.Response(body=body, headers=headers)

    async def _act(self, request: web.Request) -> web.Response:
        """Run a query or an action. A remote caller of an action must be authorized."""
        name = request.match_info["action"]
        if name in self._queries:
            status, body = await self._queries[name](await request.read())
            return web.Response(status=status, body=body, content_type="application/json")
        if name not in self._actions:
            raise web.HTTPNotFound(text=f"no such action: {name}\n")
        do, refusal, rests = self._actions[name]
        if not _local(request.remote):
            if refusal:
                raise web.HTTPForbidden(text=f"{refusal}\n")
            await self._authorise(request, "post")
        if rests and time.monotonic() < self._busy.get(name, 0.0):
            later = {"Retry-After": f"{rests:g}"}
            raise web.HTTPTooManyRequests(text=f"{name} was just done: wait {rests:g} s\n", headers=later)
        log.info("action requested", action=name, by=request.remote)
        self._busy[name] = math.inf
        try:
            return web.json_response(await do())
        finally:
            self._busy[name] = time.monotonic() + rests

    async def _observed(self, _: web.Request) -> web.Response:
        """Serve the observations. No token is required, so a secured server returns only their subjects."""
        observations: list[Observation] = []
        for observe in self._observers:
            observations += await observe()
        if self._guard is not None:
            subjects = sorted({observation.subject for observation in observations})
            observations = [Observation(subject, f"{subject}: {_WITHHELD}") for subject in subjects]
        return web.Response(body=msgspec.json.encode(observations), content_type="application/json")

    async def _checks(self, checks: dict[str, Check], _: web.Request) -> web.Response:
        results = {name: check() for name, check in checks.items()}
        failed = {name: problem for name, problem in results.items() if problem is not None}
        lines = [f"[-]{name} {problem}" for name, problem in failed.items()] or ["ok"]
        return web.Response(text="\n".join(lines) + "\n", status=503 if failed else 200)


async def _activity(request: web.Request) -> web.Response:
    if not _local(request.remote):
        raise web.HTTPForbidden(text="only a client on the same host may read /activity\n")
    return web.Response(body=msgspec.json.encode(activity.report()), content_type="application/json")


async def _metrics_disabled(_: web.Request) -> web.Response:
    raise web.HTTPNotFound(text="metrics are disabled: start with --enable-metrics=true\n")


class _Denied(web.HTTPException):
    """An HTTP error with an arbitrary status."""

    def __init__(self, status: int, text: str) -> None:
        self.status_code = status
        headers = {"WWW-Authenticate": "Bearer"} if status == 401 else None
        super().__init__(text=f"{text}\n", headers=headers)


def _local(address: str | None) -> bool:
    """Return whether a client address is loopback, including the IPv4-mapped form."""
    try:
        client = ipaddress.ip_address(address or "")
    except ValueError:
        return False
    mapped = getattr(client, "ipv4_mapped", None)
    return (mapped or client).is_loopback

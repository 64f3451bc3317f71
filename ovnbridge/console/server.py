"""The console's HTTP server: the page, the session, and one JSON route for each view. No route changes the cluster."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from importlib.resources import files
from typing import Any, Final, TypeVar

import msgspec
from aiohttp import hdrs, web
from msgspec.structs import replace

from ovnbridge.console import names, suggest, tracing, what_if
from ovnbridge.console.access import Access, Rejected, Sessions
from ovnbridge.console.arrangement import Arrangement, filter_choices
from ovnbridge.console.charts import port_text
from ovnbridge.console.connections import Connections
from ovnbridge.console.graph import visible
from ovnbridge.console.overview import overview
from ovnbridge.console.snapshot import Snapshots
from ovnbridge.console.usage import UsageReader
from ovnbridge.console.viewer import Viewer
from ovnbridge.model import tenant_names
from ovnbridge.model.flows.flow import Flow
from ovnbridge.operations.flows.coverage import covered
from ovnbridge.operations.flows.filters import parse_filter
from ovnbridge.operations.flows.flow import FlowFilter
from ovnbridge.operations.policy.suggestion import Suggestion
from ovnbridge.operations.sources.files import InputError

T = TypeVar("T")
HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}
_TYPES: Final = {"html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml"}
_LOOPBACK: Final = ("127.0.0.1", "localhost", "::1")
_LARGEST_REQUEST: Final = 4 * what_if.MAX_BYTES
"""JSON escapes make a request longer than its manifest."""
_COMPRESSED_FROM: Final = 16 << 10
_APPLICATION: Final = FlowFilter(traffic="application")


class _SignIn(msgspec.Struct):
    token: str


class Console:
    """Answers the requests of browsers. With `local`, it accepts only the host names of loopback and uses no TLS."""

    def __init__(self, access: Access, snapshots: Snapshots, connections: Connections, *, local: bool) -> None:
        self._access = access
        self._snapshots = snapshots
        self._connections = connections
        self._local = local
        self._sessions = Sessions()
        self._usage_reader = UsageReader()

    def application(self) -> web.Application:
        """Return the routes."""
        app = web.Application(middlewares=[self._with_tenants_names, self._checked], client_max_size=_LARGEST_REQUEST)
        app.on_response_prepare.append(_add_headers)
        for file in files(__package__).joinpath("static").iterdir():
            kind = _TYPES.get(file.name.rpartition(".")[2], "text/plain")
            path = "/" if file.name == "index.html" else f"/{file.name}"
            app.router.add_get(path, functools.partial(_static, file.read_bytes(), kind))
        app.router.add_get("/api/session", self._session)
        app.router.add_post("/api/session", self._sign_in)
        app.router.add_delete("/api/session", self._sign_out)
        app.router.add_get("/api/overview", self._overview)
        app.router.add_get("/api/usage", self._usage)
        app.router.add_get("/api/topology", self._topology)
        app.router.add_get("/api/flows", self._flows)
        app.router.add_get("/api/flow-times", self._flow_times)
        app.router.add_get("/api/flow-choices", self._flow_choices)
        app.router.add_post("/api/suggest", self._suggest)
        app.router.add_post("/api/trace", self._trace)
        app.router.add_post("/api/what-if", self._what_if)
        return app

    @web.middleware
    async def _with_tenants_names(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        response = await handler(request)
        if isinstance(response, web.Response) and response.content_type == "application/json":
            assert isinstance(response.body, bytes)
            response.body = names.in_answer(
                response.body, self._snapshots.lookup, for_page=names.HEADER in request.headers
            )
        return response

    @web.middleware
    async def _checked(
        self, request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
    ) -> web.StreamResponse:
        """Reject requests that another site causes, and turn errors into JSON."""
        try:
            # A name that another site has pointed at loopback would make its pages same-origin.
            if self._local and request.url.host not in _LOOPBACK:
                raise Rejected(403, "This console answers only at 127.0.0.1 and localhost.")
            if request.path.startswith("/api/") and _is_cross_site(request):
                raise Rejected(403, "The request comes from another site.")
            return await handler(request)
        except Rejected as error:
            return _json({"error": str(error), "hint": self._access.hint}, error.status)
        except InputError as error:  # a question can be wrong; a view fails only because of the cluster
            return _json({"error": str(error)}, 422 if request.method == hdrs.METH_POST else 503)
        except web.HTTPRequestEntityTooLarge:
            return _json({"error": f"The request is too large: the limit is {what_if.MAX_BYTES >> 10} KiB."}, 413)

    # -- the session

    def _cookie_name(self, request: web.Request) -> str:
        # Browsers share cookies between the ports of a host.
        return f"ovnbridge-{request.url.port}" if self._local else "__Host-ovnbridge"

    async def _viewer(self, request: web.Request) -> Viewer:
        scheme, _, token = request.headers.get(hdrs.AUTHORIZATION, "").partition(" ")
        if scheme.lower() != "bearer":
            token = self._sessions.token(request.cookies.get(self._cookie_name(request), ""))
        if not token.strip():
            raise Rejected(401, "")
        return await self._access.viewer(token.strip())

    def _about(self, viewer: Viewer) -> web.Response:
        namespaces = sorted(viewer.namespaces) if viewer.namespaces is not None else None
        live = self._snapshots.live
        exported = self._connections.is_export
        return _json({"user": viewer.name, "namespaces": namespaces, "live": live, "exported": exported})

    async def _session(self, request: web.Request) -> web.Response:
        return self._about(await self._viewer(request))

    async def _sign_in(self, request: web.Request) -> web.Response:
        token = (await _body(request, _SignIn)).token.strip()
        if not token:
            raise Rejected(401, "The token is empty.")
        response = self._about(await self._access.viewer(token))
        cookie = self._sessions.open(token)
        response.set_cookie(
            self._cookie_name(request), cookie, httponly=True, samesite="Strict", secure=not self._local
        )
        return response

    async def _sign_out(self, request: web.Request) -> web.Response:
        self._sessions.close(request.cookies.get(self._cookie_name(request), ""))
        return _json({})

    # -- the views

    async def _overview(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        return _json(overview(await self._snapshots.get(), viewer))

    async def _usage(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        snapshot = await self._snapshots.get()
        usage = await self._usage_reader.get(snapshot.agents, getattr(snapshot.inputs, "servers", None))
        return _json(usage.visible(viewer))

    async def _topology(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        return _json(visible((await self._snapshots.get()).graph, viewer))

    async def _flows(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        try:
            arrangement = Arrangement(request.query.get("sort", ""), request.query.get("group", ""))
        except InputError as error:
            raise Rejected(400, f"Invalid order: {error}.") from error
        return _json(await self._connections.table(viewer, _filter(request, viewer), arrangement.apply))

    async def _flow_times(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        return _json(await self._connections.axis(viewer, _filter(request, viewer)))

    async def _flow_choices(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        return _json(filter_choices(await self._connections.recent(viewer)))

    async def _suggest(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        question = await _body(request, suggest.Question)
        if not question.namespace:
            raise InputError("give the namespace to write policies for")
        if not viewer.sees(question.namespace):
            raise Rejected(403, f"{question.namespace} is not one of your namespaces.")
        period = parse_filter({"since": question.since, "until": question.until})
        tally, nodes = await self._connections.tally(viewer, period)
        suggestion = Suggestion(tally, question.namespace, viewer.sees)
        work = functools.partial(suggest.suggest, question=question, suggestion=suggestion)
        suggested = await self._snapshots.compute(viewer, work)
        limits = tuple(tally.warnings())
        suggested = replace(suggested, warnings=limits + suggested.warnings, urgent=len(limits) + suggested.urgent)
        return _json(replace(suggested, covered=covered(nodes, _APPLICATION), nodes=nodes))

    async def _trace(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        question = await _body(request, tracing.Question)
        question = replace(question, vpc=tenant_names.generated(question.vpc))
        recent_rows = await self._connections.recent(viewer) if viewer.is_tenant else []
        seen = any(_repeats(question, row.flow) for row in recent_rows)
        work = functools.partial(tracing.trace, question=question, viewer=viewer, seen=seen)
        return _json(await self._snapshots.compute(viewer, work))

    async def _what_if(self, request: web.Request) -> web.Response:
        viewer = await self._viewer(request)
        question = await _body(request, what_if.Question)
        period = parse_filter({"since": question.since, "until": question.until})
        recent = [row.flow for row in await self._connections.recent(viewer, period)]
        work = functools.partial(what_if.what_if, question=question, viewer=viewer, recent=recent)
        nodes = self._connections.nodes(viewer)
        outcome = await self._snapshots.compute(viewer, work)
        return _json(replace(outcome, covered=covered(nodes, _APPLICATION), nodes=nodes))


def _filter(request: web.Request, viewer: Viewer) -> FlowFilter:
    """Return the filter in a request's query. Raises Rejected."""
    try:
        wanted = parse_filter(request.query)
    except InputError as error:
        raise Rejected(400, f"Invalid filter: {error}.") from error
    if wanted.node and viewer.is_tenant:
        raise Rejected(400, "Your flows have no node names: remove that filter.")
    return wanted


def _repeats(question: tracing.Question, flow: Flow) -> bool:
    target = f"{flow.destination.namespace}/{flow.destination.pod}"
    asked = question.source, question.target, question.port, question.vpc
    is_its_workload = question.target_workload in ("", flow.destination.workload)
    return is_its_workload and asked == (flow.source.address, target, port_text(flow), flow.vpc)


def _is_cross_site(request: web.Request) -> bool:
    """Trust the browser's own statement if it makes one, because a proxy may have rewritten `Host`."""
    if site := request.headers.get("Sec-Fetch-Site"):
        return site not in ("same-origin", "none")
    origin = request.headers.get(hdrs.ORIGIN)
    return origin is not None and origin.partition("://")[2] != request.host


async def _body(request: web.Request, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(await request.read(), type=kind)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise Rejected(400, f"The request is invalid: {error}") from error


def _json(value: Any, status: int = 200) -> web.Response:
    body = msgspec.json.encode(value)
    response = web.Response(body=body, status=status, content_type="application/json")
    if len(body) >= _COMPRESSED_FROM:
        response.enable_compression()
    return response


async def _static(content: bytes, kind: str, _: web.Request) -> web.Response:
    return web.Response(body=content, content_type=kind, charset="utf-8")


async def _add_headers(_: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(HEADERS)

"""The HTTP connection pool for all requests and watches of the process.

Every failure is an `ApiError`, with the server's status code, or 0 if there was no reply. Retries are left to callers,
with two exceptions: one retry with a new token after a 401, and one with an alternative API version after a 404.
"""

from __future__ import annotations

import asyncio
import re
import socket
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Literal, TypeAlias

import aiohttp
import msgspec

from ovnbridge.former import former_names
from ovnbridge.kube.access import CredentialsError
from ovnbridge.kube.credentials import Credentials, load_credentials
from ovnbridge.kube.wire import UNREADABLE, Status, StatusDetails, statuses
from ovnbridge.model.resource import OTHER_VERSIONS, Resource
from ovnbridge.observe.log import logger

log = logger(__name__)

Params: TypeAlias = Mapping[str, str | int]
WebSocket: TypeAlias = "aiohttp.ClientWebSocketResponse[Any]"
PatchKind: TypeAlias = Literal["merge", "strategic", "json", "apply"]

JSON = "application/json"
PATCH_TYPES: Mapping[PatchKind, str] = {
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "json": "application/json-patch+json",
    "apply": "application/apply-patch+yaml",
}
MAX_LINE_BYTES = 8 << 20
CONNECT_SECONDS = 10.0
_SOCKS = ("socks5://", "socks5h://")
# The limit on buffered response data that the reader has not consumed.
READ_BUFFER = 1 << 20
# TCP keepalive detects a dead peer after 15 + 3 * 5 s, even on an idle watch.
_KEEPALIVE = {
    "TCP_KEEPIDLE": 15,
    "TCP_KEEPALIVE": 15,
    "TCP_KEEPINTVL": 5,
    "TCP_KEEPCNT": 3,
}  # The second is macOS' name.
KEEPALIVE = tuple((getattr(socket, name), value) for name, value in _KEEPALIVE.items() if hasattr(socket, name))
# Path segments that could address another object, or none. They are rejected before sending.
UNSAFE_SEGMENT = re.compile(r"[/%?#\x00-\x20]|^\.\.?$")


before_sending: ContextVar[Callable[[], None]] = ContextVar("before_sending", default=lambda: None)
"""A hook that runs just before a request with a body is sent, and can abort it by raising ApiError.

The process may have been paused since the request was created, for example while it was connecting.
"""


class ApiError(Exception):
    """An error from the API server. Status 0 means that there was no reply, so the outcome of a write is unknown."""

    def __init__(self, status: int, reason: str, message: str, *, retry_after: float | None = None) -> None:
        super().__init__(f"{status} {reason}: {message}" if status else f"{reason}: {message}")
        self.status = status
        self.reason = reason
        self.message = message
        self.retry_after = retry_after
        self.namespace_ends = False
        """Whether the cause is a deleted or terminating namespace, which is expected."""

    @classmethod
    def of(cls, status: Status) -> ApiError:
        """Build the error from a Status object."""
        details = status.details or StatusDetails()
        error = cls(status.code, status.reason, status.message, retry_after=details.retry_after_seconds)
        gone = status.reason == "NotFound" and details.kind == "namespaces"
        error.namespace_ends = gone or any(cause.reason == "NamespaceTerminating" for cause in details.causes)
        return error

    @property
    def unreachable(self) -> bool:
        """Whether the server did not reply."""
        return self.status == 0


class _Request(aiohttp.ClientRequest):
    async def write_bytes(
        self,
        writer: aiohttp.abc.AbstractStreamWriter,
        conn: aiohttp.connector.Connection,
        content_length: int | None = None,
    ) -> None:
        """Run the `before_sending` hook, then send the body. The headers are sent together with the body."""
        try:
            before_sending.get()()
        except ApiError as error:
            assert conn.protocol is not None
            conn.protocol.set_exception(error)
        else:
            await super().write_bytes(writer, conn, content_length)


def _connector(credentials: Credentials, limit: int) -> aiohttp.TCPConnector:
    proxy = credentials.proxy or ""
    if not proxy.startswith(_SOCKS):
        return aiohttp.TCPConnector(limit=limit, ssl=credentials.tls or True)
    try:
        from ovnbridge.kube.socks import SocksConnector
    except ImportError:
        raise ApiError(0, "Configuration", "a SOCKS proxy needs the extra `socks`: install ovnbridge[socks]") from None
    return SocksConnector.from_url(proxy.replace("socks5h", "socks5", 1), limit=limit, ssl=credentials.tls or True)


class Connection:
    """A client for one API server. Create it with `open` and end it with `close`."""

    def __init__(
        self,
        *,
        credentials: Credentials,
        timeout: float = 30.0,
        connections: int = 64,
        on_request: Callable[[str, int, float], None] | None = None,
    ) -> None:
        """`on_request` receives the method, status and duration of every request, for metrics."""
        self._credentials = credentials
        self._timeout = timeout
        self._on_request = on_request
        # The pool must not be the limit: the writer bounds its own requests, and each watch occupies a connection.
        connector = _connector(credentials, connections + 64)
        self._session = aiohttp.ClientSession(
            connector=connector,
            request_class=_Request,
            trust_env=False,
            cookie_jar=aiohttp.DummyCookieJar(),
            read_bufsize=READ_BUFFER,
            raise_for_status=False,
            # On a local network, compression costs more than it saves.
            headers=[
                ("Accept", JSON),
                ("Accept-Encoding", "identity"),
                ("User-Agent", "ovnbridge"),
                *credentials.impersonation,
            ],
        )
        self._options: dict[str, Any] = {"allow_redirects": False}
        if credentials.tls_server_name:
            self._options["server_hostname"] = credentials.tls_server_name
        if credentials.proxy and not credentials.proxy.startswith(_SOCKS):
            self._options["proxy"] = credentials.proxy
        self._timeouts: dict[float, aiohttp.ClientTimeout] = {}
        self._silent_since: float | None = None
        self._served: dict[str, str] = {}
        """For each collection in `OTHER_VERSIONS`, the path that the server last served."""

    @classmethod
    async def open(
        cls,
        *,
        kubeconfig: str | Mapping[str, Any] | None = None,
        context: str | None = None,
        server: str | None = None,
        timeout: float = 30.0,
        connections: int = 64,
        on_request: Callable[[str, int, float], None] | None = None,
    ) -> Connection:
        """Load the configuration. The server is not contacted until the first request."""
        try:
            credentials = await load_credentials(kubeconfig=kubeconfig, context=context, server=server)
        except CredentialsError as error:
            raise ApiError(0, "Configuration", str(error)) from error
        return cls(credentials=credentials, timeout=timeout, connections=connections, on_request=on_request)

    @property
    def credentials(self) -> Credentials:
        """The login, which another connection can share."""
        return self._credentials

    @property
    def url(self) -> str:
        """The URL of the API server."""
        return self._credentials.url

    async def close(self) -> None:
        """Close all connections. Requests in flight fail."""
        await self._session.close()

    # ---- plain requests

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
        """Send one request and return the body of its 2xx reply. Raises ApiError."""
        collection = next((known for known in OTHER_VERSIONS if path.startswith(known)), "")
        rest, served = path.removeprefix(collection), self._served.get(collection, collection)
        try:
            return await self._authorized(method, served + rest, params, body, content_type, timeout)
        except ApiError as error:
            if error.status != 404 or not collection:
                raise
        other = OTHER_VERSIONS[collection] if served == collection else collection
        reply = await self._authorized(method, other + rest, params, body, content_type, timeout)
        self._served[collection] = other
        return reply

    async def _authorized(
        self,
        method: str,
        path: str,
        params: Params | None,
        body: bytes | None,
        content_type: str,
        timeout: float | None,
    ) -> bytes:
        try:
            return await self._request(method, path, params, body, content_type, timeout)
        except ApiError as error:
            if error.status != 401 or not await self._credentials.refused():
                raise
        return await self._request(method, path, params, body, content_type, timeout)

    async def _request(
        self,
        method: str,
        path: str,
        params: Params | None,
        body: bytes | None,
        content_type: str,
        timeout: float | None,
    ) -> bytes:
        """Send one request without a retry, and return its body. Every failure raises ApiError."""
        headers = {} if body is None else {"Content-Type": content_type}
        started = time.perf_counter()
        status = 0
        try:
            await self._credentials.authorize(headers)
            async with self._session.request(
                method,
                self._credentials.url + path,
                params=params,
                data=body,
                headers=headers,
                timeout=self._client_timeout(self._timeout if timeout is None else timeout),
                **self._options,
            ) as response:
                self._answered()
                status = response.status
                reply = await response.read()
                if 200 <= status < 300:
                    return reply
                raise _error_of_reply(status, response.reason, reply, response.headers.get("Retry-After"))
        except (CredentialsError, aiohttp.ClientError, OSError, TimeoutError) as error:
            raise self._not_answered(_unreachable(method, path, error)) from error
        finally:
            if self._on_request is not None:
                self._on_request(method, status, time.perf_counter() - started)

    def _client_timeout(self, seconds: float) -> aiohttp.ClientTimeout:
        """Reuse timeout objects. The cache is bounded, because callers may pass any duration."""
        known = self._timeouts.get(seconds)
        if known is None:
            known = aiohttp.ClientTimeout(total=seconds, sock_connect=CONNECT_SECONDS)
            if len(self._timeouts) < 64:
                self._timeouts[seconds] = known
        return known

    async def stream(self, path: str, params: Params, *, idle_timeout: float) -> AsyncGenerator[bytes, None]:
        """Yield the lines of a watch until the server ends it. Close the generator (`aclosing`) to stop earlier."""
        headers: dict[str, str] = {}
        begun = False
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS, sock_read=idle_timeout)
        path = self._served.get(path, path)
        try:
            await self._credentials.authorize(headers)
            async with self._session.get(
                self._credentials.url + path, params=params, headers=headers, timeout=timeout, **self._options
            ) as response:
                begun = True
                self._answered()
                if response.status != 200:
                    reply = await response.content.read(1 << 16)
                    if response.status == 401:
                        await self._credentials.refused()
                    raise _error_of_reply(response.status, response.reason, reply, response.headers.get("Retry-After"))
                if response.connection is not None and response.connection.transport is not None:
                    _keep_alive(response.connection.transport)
                async for line in _lines(response.content):
                    yield line
        except (CredentialsError, aiohttp.ClientError, OSError, TimeoutError) as error:
            lost = _unreachable("WATCH", path, error)
            raise lost if begun else self._not_answered(lost) from error

    async def websocket(self, path: str, params: Sequence[tuple[str, str]], protocol: str) -> WebSocket:
        """Open a WebSocket, which the caller closes. Raises ApiError."""
        headers = {"Accept": "*/*"}  # The API server answers a request for JSON with 406.
        options = {name: value for name, value in self._options.items() if name != "allow_redirects"}
        try:
            await self._credentials.authorize(headers)
            opened: WebSocket = await self._session.ws_connect(
                self._credentials.url + path, params=params, headers=headers, protocols=(protocol,), **options
            )
        except aiohttp.WSServerHandshakeError as error:
            raise ApiError(error.status, "Rejected", f"the API server did not connect to {path}") from error
        except (CredentialsError, aiohttp.ClientError, OSError, TimeoutError) as error:
            raise _unreachable("GET", path, error) from error
        return opened

    # ---- reachability, logged once for all callers

    def _not_answered(self, error: ApiError) -> ApiError:
        """Log only the first failure of an outage, and return `error` for the caller to raise."""
        if self._silent_since is None:
            self._silent_since = time.monotonic()
            log.warning("no answer from the API server", server=self.url, error=error.message)
        return error

    def _answered(self) -> None:
        if self._silent_since is not None:
            silent, self._silent_since = time.monotonic() - self._silent_since, None
            log.warning("the API server answers again", server=self.url, seconds=round(silent, 1))

    # ---- objects

    async def get(self, resource: Resource, namespace: str, name: str) -> dict[str, Any]:
        """Read one object."""
        return _object(await self.request("GET", object_path(resource, namespace, name)))

    async def list(self, resource: Resource, namespace: str = "", *, params: Params | None = None) -> dict[str, Any]:
        """Return a collection as a List object. Use a reflector for more than a few objects."""
        return _object(await self.request("GET", resource.path(namespace), params=params))

    async def create(
        self, resource: Resource, namespace: str, body: Mapping[str, Any], *, dry_run: bool = False
    ) -> dict[str, Any]:
        """Create an object. Raises 409 AlreadyExists if it exists."""
        params = {"dryRun": "All"} if dry_run else None
        path = resource.path(namespace)
        return _object(await self.request("POST", path, params=params, body=encode(body)))

    async def replace(
        self, resource: Resource, namespace: str, name: str, body: Mapping[str, Any], *, subresource: str = ""
    ) -> dict[str, Any]:
        """Replace an object. Raises 409 Conflict if the body's `metadata.resourceVersion` is outdated."""
        path = object_path(resource, namespace, name, subresource)
        return _object(await self.request("PUT", path, body=encode(body)))

    async def patch(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        patch: Any,
        *,
        kind: PatchKind = "merge",
        subresource: str = "",
        params: Params | None = None,
    ) -> dict[str, Any]:
        """Patch an object. `kind="apply"` needs `fieldManager` in `params`."""
        path = object_path(resource, namespace, name, subresource)
        return _object(
            await self.request("PATCH", path, params=params, body=encode(patch), content_type=PATCH_TYPES[kind])
        )

    async def delete(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        *,
        uid: str | None = None,
        grace: int | None = None,
        propagation: str | None = None,
    ) -> dict[str, Any]:
        """Delete an object. With `uid`, raises 409 if the object has another UID."""
        body = encode(delete_options(uid=uid, grace=grace, propagation=propagation))
        return _object(await self.request("DELETE", object_path(resource, namespace, name), body=body))


def delete_options(
    *, uid: str | None = None, grace: int | None = None, propagation: str | None = None
) -> dict[str, Any]:
    """Return the body of a DELETE request."""
    options: dict[str, Any] = {"apiVersion": "v1", "kind": "DeleteOptions"}
    if uid:
        options["preconditions"] = {"uid": uid}
    if grace is not None:
        options["gracePeriodSeconds"] = grace
    if propagation is not None:
        options["propagationPolicy"] = propagation
    return options


def object_path(resource: Resource, namespace: str, name: str, subresource: str = "") -> str:
    """Return the URL path of an object. Raises 400 for a name that could address something else."""
    if not name or UNSAFE_SEGMENT.search(name) or (namespace and UNSAFE_SEGMENT.search(namespace)):
        raise ApiError(400, "BadRequest", f"not a name: {namespace!r} {name!r}")
    if resource.namespaced and not namespace:
        raise ApiError(400, "BadRequest", f"{resource.kind} {name!r} needs a namespace")
    return resource.path(namespace, name, subresource)


def encode(body: Any) -> bytes:
    """Encode a request body as JSON. Supports any Mapping, structs, and the large integers of IPv6 counts."""
    return msgspec.json.encode(body, enc_hook=_plain)


def _plain(value: Any) -> Any:
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"cannot be sent to Kubernetes: {type(value)!r}")


def _object(reply: bytes) -> dict[str, Any]:
    """Decode a reply. Anything but a JSON object raises ApiError, as an unreachable server does."""
    try:
        value = msgspec.json.decode(reply)
    except (ValueError, RecursionError) as error:
        raise ApiError(0, "Unreachable", f"reply is not JSON: {reply[:80]!r}") from error
    if not isinstance(value, dict):
        raise ApiError(0, "Unreachable", f"reply is not an object: {reply[:80]!r}")
    return value


def _unreachable(method: str, path: str, error: BaseException) -> ApiError:
    return ApiError(0, "Unreachable", f"{method} {path}: {type(error).__name__} {error}".rstrip())


def _error_of_reply(code: int, phrase: str | None, reply: bytes, retry_after: str | None) -> ApiError:
    try:
        status = statuses.decode(reply)
    except UNREADABLE:
        status = Status()
    if status.kind == "Status":
        error = ApiError.of(status)
    else:  # an error page of a proxy or load balancer
        error = ApiError(code, (phrase or "").replace(" ", ""), reply[:200].decode(errors="replace"))
    error.status = code
    if retry_after is not None:
        try:
            error.retry_after = min(max(float(retry_after), 0.0), 3600.0)
        except ValueError:  # an HTTP date: use the Status's value or the caller's backoff
            pass
    return error


def _keep_alive(transport: asyncio.Transport) -> None:
    plain = transport.get_extra_info("socket")
    if plain is None or plain.family not in (socket.AF_INET, socket.AF_INET6):
        return
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in KEEPALIVE:
        plain.setsockopt(socket.IPPROTO_TCP, option, value)


async def _lines(content: aiohttp.StreamReader) -> AsyncGenerator[bytes, None]:
    """Split a stream into lines. A final line without a newline is truncated and is dropped."""
    parts: list[bytes] = []
    size = 0
    async for chunk in content.iter_any():
        *complete, rest = chunk.split(b"\n")
        for end in complete:
            line = b"".join((*parts, end)) if parts else end
            parts.clear()
            size = 0
            if line:
                yield line
        if rest:
            parts.append(rest)
            size += len(rest)
            if size > MAX_LINE_BYTES:
                raise ApiError(500, "LineTooLong", f"a watch event of more than {MAX_LINE_BYTES} bytes")


former_names(__name__, LONGEST_LINE="MAX_LINE_BYTES")

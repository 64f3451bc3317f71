"""Sends single blocking requests as the pod's service account, for processes without an event loop.

The address, CA, token and proxy come from `access`, as for `connection`. It uses the standard library's HTTP client,
because asyncio and aiohttp would double the memory of each OVN supervisor.
"""

from __future__ import annotations

import base64
import http.client
import json
import threading
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from ovnbridge.former import former_names
from ovnbridge.kube import access
from ovnbridge.programs import ToolError

_SECONDS: Final = 10
_idle: Final = threading.local()
"""Each thread's open connection, by server."""


class RequestError(ToolError):
    """A failed request. `status` is the HTTP status, or 0 if there was no usable reply."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


class NotFound(RequestError):
    """The API server has no such object."""


def request(path: str, body: Mapping[str, Any] | None = None) -> Any:
    """GET `path`, or POST `body` to it, and return the decoded reply. Raises RequestError."""
    return _send("POST" if body else "GET", path, body, "application/json")


def patch(path: str, change: Mapping[str, Any]) -> Any:
    """Send a JSON merge patch, and return the object. Raises RequestError."""
    return _send("PATCH", path, change, "application/merge-patch+json")


def delete(path: str) -> None:
    """Delete an object. Raises RequestError."""
    _send("DELETE", path, None, "application/json")


def _send(method: str, path: str, body: Mapping[str, Any] | None, content_type: str) -> Any:
    server = access.in_cluster_url()
    if not server:
        raise RequestError("not running in a pod: KUBERNETES_SERVICE_HOST is not set")
    try:
        headers = {
            "Authorization": access.bearer((access.SERVICE_ACCOUNT / "token").read_text()),
            "Content-Type": content_type,
            "User-Agent": "ovnbridge",
        }
        reply, content = _exchange(server, method, path, json.dumps(body) if body else None, headers)
        if not 200 <= reply.status < 300:
            kind = NotFound if reply.status == 404 else RequestError
            raise kind(f"{server}{path}: HTTP {reply.status}: {_message(content)}", reply.status)
        return json.loads(content)
    except (OSError, ValueError, http.client.HTTPException, access.CredentialsError) as error:
        raise RequestError(f"{server}{path}: {error}") from None


def _exchange(
    server: str, method: str, path: str, body: str | None, headers: Mapping[str, str]
) -> tuple[http.client.HTTPResponse, bytes]:
    """Send a request. A GET reuses the thread's last connection, because a TLS handshake costs more than all else.

    The server may have closed that connection, and only a GET can then be sent again.
    """

    def over(connection: http.client.HTTPSConnection) -> tuple[http.client.HTTPResponse, bytes]:
        try:
            connection.request(method, path, body, headers)
            reply = connection.getresponse()
            content = reply.read()
        except BaseException:
            connection.close()
            raise
        vars(_idle)[server] = connection
        return reply, content

    if (kept := vars(_idle).pop(server, None)) is not None:
        with suppress(OSError, http.client.HTTPException):
            if method == "GET":
                return over(kept)
        kept.close()
    return over(_connection(server))


def _connection(server: str) -> http.client.HTTPSConnection:
    trust = access.tls_context((access.SERVICE_ACCOUNT / "ca.crt").read_bytes())
    target = urlsplit(server).netloc
    proxy_url = access.environment_proxy(server)
    if proxy_url is None:
        return http.client.HTTPSConnection(target, timeout=_SECONDS, context=trust)
    proxy = urlsplit(proxy_url)
    if proxy.scheme != "http" or not proxy.hostname:
        raise ValueError("HTTPS_PROXY is not an http:// URL: add the API server's address to NO_PROXY")
    headers = {}
    if proxy.username:
        login = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
        headers["Proxy-Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
    connection = http.client.HTTPSConnection(proxy.hostname, proxy.port or 80, timeout=_SECONDS, context=trust)
    connection.set_tunnel(target, headers=headers)
    return connection


def _message(content: bytes) -> str:
    """Return the message of a Status object, or the start of any other error page."""
    try:
        return str(json.loads(content)["message"])
    except (ValueError, KeyError, TypeError):
        return content[:200].decode(errors="replace")


former_names(__name__, call="request", get="request")

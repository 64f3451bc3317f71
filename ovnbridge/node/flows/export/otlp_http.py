"""Posts requests to an OTLP receiver over one HTTP connection, and follows its redirects. Blocking."""

from __future__ import annotations

import contextlib
import http.client
import ssl
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import urljoin, urlsplit

from ovnbridge.node.flows.export.otlp_settings import Settings
from ovnbridge.node.flows.export.sink import Refused, Unavailable
from ovnbridge.settings import Unusable

_MAX_REPLY_BYTES: Final = 64 << 10
_PERMANENT_REDIRECTS: Final = (301, 308)
_REDIRECTS: Final = (*_PERMANENT_REDIRECTS, 307)
"""302 and 303 are missing, because they often lead to a login page, whose 200 would count as a delivery."""
_MAX_REDIRECTS: Final = 5
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_CLOSED: Final = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)


class Reply(NamedTuple):
    """An answer, with the start of its content."""

    status: int
    headers: http.client.HTTPMessage
    content: bytes


class _Origin(NamedTuple):
    scheme: str
    host: str
    port: int

    @classmethod
    def of(cls, url: str) -> _Origin:
        """Raises ValueError."""
        parts = urlsplit(url)
        if parts.scheme not in _DEFAULT_PORTS or not parts.hostname or not url.isascii() or " " in url:
            raise ValueError("it is no URL of HTTP")
        return cls(parts.scheme, parts.hostname, parts.port or _DEFAULT_PORTS[parts.scheme])


class Client:
    """Posts to one URL. The configured headers have credentials, so no other server gets them. Raises Unusable."""

    def __init__(self, url: str, settings: Settings) -> None:
        self._configured_url = self._url = url
        self._settings = settings
        self._connection: http.client.HTTPConnection | None = None
        self._connected_with: tuple[_Origin, ssl.SSLContext | None] | None = None
        if _Origin.of(url).scheme == "https":
            settings.context()

    def post(self, body: bytes, headers: Mapping[str, str]) -> Reply:
        """Return the first reply that is no redirect. Raises Unavailable and Refused."""
        url, self._url = self._url, self._configured_url  # A permanent redirect lasts while its target works.
        permanent_url = url
        for _ in range(_MAX_REDIRECTS + 1):
            credentials = self._settings.headers if self._is_trusted(_Origin.of(url)) else {}
            reply = self._post_once(url, body, {**credentials, **headers})
            if reply.status not in _REDIRECTS or "Location" not in reply.headers:
                if 200 <= reply.status < 300:
                    self._url = permanent_url
                return reply
            target = _redirect_target(url, reply.headers["Location"])
            if reply.status in _PERMANENT_REDIRECTS and permanent_url == url:
                permanent_url = target
            url = target
        raise Refused(f"the receiver redirects more than {_MAX_REDIRECTS} times")

    def _is_trusted(self, origin: _Origin) -> bool:
        configured = _Origin.of(self._configured_url)
        is_upgrade = (configured.scheme, origin.scheme) == ("http", "https") and origin.host == configured.host
        return origin == configured or is_upgrade

    def _post_once(self, url: str, body: bytes, headers: Mapping[str, str]) -> Reply:
        parts = urlsplit(url)
        path = f"{parts.path or '/'}?{parts.query}".removesuffix("?")
        connection = self._connection_to(_Origin.of(url))
        try:
            if connection.sock is not None:
                with contextlib.suppress(*_CLOSED):  # A server closes an idle connection.
                    return _exchange(connection, path, body, headers)
                connection.close()
            return _exchange(connection, path, body, headers)
        except (OSError, UnicodeError, http.client.HTTPException) as error:
            connection.close()
            raise Unavailable(f"the receiver does not answer: {error}") from error

    def _connection_to(self, origin: _Origin) -> http.client.HTTPConnection:
        try:
            context = self._settings.context() if origin.scheme == "https" else None
        except Unusable as error:  # after a redirect from HTTP
            raise Unavailable(str(error)) from error
        if self._connection is not None and self._connected_with == (origin, context):
            return self._connection
        if self._connection is not None:
            self._connection.close()
        seconds = self._settings.seconds
        if context is None:
            self._connection = http.client.HTTPConnection(origin.host, origin.port, timeout=seconds)
        else:
            self._connection = http.client.HTTPSConnection(origin.host, origin.port, timeout=seconds, context=context)
        self._connected_with = (origin, context)
        return self._connection


def _exchange(connection: http.client.HTTPConnection, path: str, body: bytes, headers: Mapping[str, str]) -> Reply:
    if connection.sock is None:
        connection.connect()
    is_sent = False
    with contextlib.suppress(*_CLOSED):  # A server can answer, as with 413, and close before it has read the body.
        connection.request("POST", path, body, dict(headers))
        is_sent = True
    response = connection.getresponse()
    content = response.read(_MAX_REPLY_BYTES)
    if not (is_sent and response.isclosed()):  # the rest of a long reply would be read as the next one
        connection.close()
    return Reply(response.status, response.headers, content)


def _redirect_target(url: str, location: str) -> str:
    try:
        target = urljoin(url, location)
        if not target.isprintable():
            raise ValueError("it has control characters")
        if (_Origin.of(url).scheme, _Origin.of(target).scheme) == ("https", "http"):
            raise ValueError("it has no TLS")
    except ValueError as error:
        raise Refused(f"the receiver redirects to {location[:200]}, but {error}") from error
    return target

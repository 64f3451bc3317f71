"""Posts requests to an OTLP receiver over one HTTP connection, as OpenTelemetry's variables configure it. Blocking."""

from __future__ import annotations

import contextlib
import http.client
import os
import ssl
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import unquote, urljoin, urlsplit

from ovnbridge.model.numbers import is_whole
from ovnbridge.node.flows.export.sink import Refused, Unavailable
from ovnbridge.settings import Unusable, comma_list

_MAX_REPLY_BYTES: Final = 64 << 10
_PERMANENT_REDIRECTS: Final = (301, 308)
_REDIRECTS: Final = (*_PERMANENT_REDIRECTS, 307)
"""302 and 303 are missing, because they often lead to a login page, whose 200 would count as a delivery."""
_MAX_REDIRECTS: Final = 5
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_CLOSED: Final = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)
_PREFIXES: Final = ("OTEL_EXPORTER_OTLP_LOGS_", "OTEL_EXPORTER_OTLP_")
_DEFAULT_MILLISECONDS: Final = "10000"


class _Variable(NamedTuple):
    name: str
    value: str


class Settings:
    """The headers, the compression, the time-out and the certificates. Raises Unusable.

    An environment variable for logs overrides the general one.
    """

    def __init__(self, environment: Mapping[str, str]) -> None:
        def variable(suffix: str) -> _Variable:
            names = [prefix + suffix for prefix in _PREFIXES]
            name = next(filter(environment.get, names), names[-1])
            return _Variable(name, environment.get(name, "").strip())

        self.headers = _headers(variable("HEADERS"))
        self.gzip = _is_gzip(variable("COMPRESSION"))
        self.seconds = _seconds(variable("TIMEOUT"))
        self._authority = variable("CERTIFICATE")
        self._certificate = variable("CLIENT_CERTIFICATE")
        self._key = variable("CLIENT_KEY")
        if self._key.value and not self._certificate.value:
            raise Unusable(f"{self._key.name} needs {self._certificate.name}")
        self._context: ssl.SSLContext | None = None
        self._loaded: list[tuple[int, int]] = []

    def context(self) -> ssl.SSLContext:
        """Return the TLS context. It is a new one if a file has been renewed. Raises Unusable, but only at first."""
        try:
            files = [os.stat(file.value) for file in (self._authority, self._certificate, self._key) if file.value]
        except OSError:
            files = []
        versions = [(file.st_ino, file.st_mtime_ns) for file in files]
        if self._context is None or versions != self._loaded:
            try:
                self._context = self._load()
                self._loaded = versions
            except Unusable:  # A certificate and its key are not always replaced at once.
                if self._context is None:
                    raise
        return self._context

    def _load(self) -> ssl.SSLContext:
        authority = self._authority
        certificate = self._certificate
        try:
            context = ssl.create_default_context(cafile=authority.value or None)
        except OSError as error:
            problem = f"{authority.value} is no readable file of PEM certificates"
            raise Unusable(f"{authority.name}: {problem}: {error}") from error
        try:
            if certificate.value:  # Without a password, OpenSSL would ask for one on the terminal.
                context.load_cert_chain(certificate.value, self._key.value or None, password="")
        except OSError as error:
            problem = "must be readable PEM files of a certificate and its unencrypted key"
            raise Unusable(f"{certificate.name} and {self._key.name} {problem}: {error}") from error
        return context


def _headers(variable: _Variable) -> dict[str, str]:
    headers = {}
    for entry in comma_list(variable.value):
        name, equals, value = (part.strip() for part in entry.partition("="))
        line = name + unquote(value)
        if not (name and equals and line.isascii() and line.isprintable()) or ":" in name:
            raise Unusable(f"{variable.name} must have the form name=value,name=value, in printable ASCII")
        headers[name] = unquote(value)
    return headers


def _is_gzip(variable: _Variable) -> bool:
    if variable.value.lower() not in ("", "none", "gzip"):
        raise Unusable(f"{variable.name} must be gzip or none")
    return variable.value.lower() == "gzip"


def _seconds(variable: _Variable) -> float:
    milliseconds = variable.value or _DEFAULT_MILLISECONDS
    if not is_whole(milliseconds, 1, 999_999_999):
        raise Unusable(f"{variable.name} must be a positive number of milliseconds")
    return int(milliseconds) / 1000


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
        url = self._url
        self._url = self._configured_url  # A permanent redirect lasts while its target works.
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

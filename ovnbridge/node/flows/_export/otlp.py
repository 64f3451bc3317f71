"""Sends records to an OpenTelemetry receiver as logs, by OTLP over HTTP with the JSON encoding."""

from __future__ import annotations

import http.client
import ssl
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import msgspec

from ovnbridge.node.flows._export.sink import Refused, Unavailable
from ovnbridge.settings import Unusable, comma_list

_HEADERS: Final = "OTEL_EXPORTER_OTLP_HEADERS"
_CERTIFICATE: Final = "OTEL_EXPORTER_OTLP_CERTIFICATE"
_PATH: Final = "/v1/logs"
_SECONDS: Final = 10.0
_LONGEST_REPLY: Final = 64 << 10
_RETRIED: Final = (429, 502, 503, 504)
"""The statuses after which the specification lets a client send a request again."""


class _PartialSuccess(msgspec.Struct, rename="camel"):
    rejected_log_records: int = 0
    error_message: str = ""


class _Reply(msgspec.Struct, rename="camel"):
    partial_success: _PartialSuccess | None = None


def attributes(values: Mapping[str, str]) -> list[dict[str, Any]]:
    """Convert the values that are not empty to OTLP's list of attributes."""
    return [{"key": key, "value": {"stringValue": value}} for key, value in values.items() if value]


class Receiver:
    """The destination of batches that consist of log records, each followed by a comma. Raises Unusable."""

    def __init__(self, url: str, node: str, environment: Mapping[str, str]) -> None:
        parts = urlsplit(url)
        self._path = parts.path.rstrip("/").removesuffix(_PATH) + _PATH
        self._headers = {**_headers(environment.get(_HEADERS, "")), "Content-Type": "application/json"}
        self._connection = http.client.HTTPConnection(parts.netloc, timeout=_SECONDS)
        if parts.scheme == "https":
            context = _context(environment.get(_CERTIFICATE))
            self._connection = http.client.HTTPSConnection(parts.netloc, timeout=_SECONDS, context=context)
        resource = msgspec.json.encode({"attributes": attributes({"service.name": "ovnbridge", "k8s.node.name": node})})
        scope = b'"scope":{"name":"ovnbridge.flows"}'
        self._before = b'{"resourceLogs":[{"resource":%b,"scopeLogs":[{%b,"logRecords":[' % (resource, scope)
        self._after = b"]}]}]}"

    def write(self, batch: bytes) -> None:
        """Implement `Destination.write`."""
        body = (self._before, memoryview(batch)[:-1], self._after)
        headers = {**self._headers, "Content-Length": str(sum(map(len, body)))}
        try:
            self._connection.request("POST", self._path, body, headers)
            reply = self._connection.getresponse()
            content = reply.read(_LONGEST_REPLY)
        except (OSError, http.client.HTTPException) as error:
            self._connection.close()
            raise Unavailable(f"the receiver does not answer: {error}") from error
        if not reply.isclosed():  # the rest of a long reply would be read as the next one
            self._connection.close()
        if not 200 <= reply.status < 300:
            reason = f"the receiver answers {reply.status}: {content[:200].decode(errors='replace')}"
            raise Unavailable(reason) if reply.status in _RETRIED else Refused(reason)
        partial = _partial_success(content)
        if partial is not None and partial.rejected_log_records > 0:
            raise Refused(f"the receiver rejects records: {partial.error_message}", partial.rejected_log_records)


def _partial_success(content: bytes) -> _PartialSuccess | None:
    try:
        # The encoding writes a 64-bit number as a string.
        return msgspec.json.decode(content, type=_Reply, strict=False).partial_success
    except (msgspec.DecodeError, UnicodeDecodeError):  # some receivers answer with an empty body
        return None


def _headers(text: str) -> dict[str, str]:
    headers = {}
    for entry in comma_list(text):
        name, equals, value = (part.strip() for part in entry.partition("="))
        line = name + unquote(value)
        if not (name and equals and line.isascii() and line.isprintable()) or ":" in name:
            raise Unusable(f"{_HEADERS} must have the form name=value,name=value, in printable ASCII")
        headers[name] = unquote(value)
    return headers


def _context(authority: str | None) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=authority or None)
    except OSError as error:
        raise Unusable(f"{_CERTIFICATE}: {authority} is no readable file of PEM certificates: {error}") from error

"""Sends records to an OpenTelemetry receiver as logs, by OTLP over HTTP with the JSON encoding.

A batch becomes as many requests as the limit of bytes needs. The limit begins below nginx's default of 1 MiB, and each
413 halves it. When a request fails, the next `write` of that batch continues with it, so no record is sent twice.
"""

from __future__ import annotations

import gzip
import time
from collections import deque
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any, Final

import msgspec

from ovnbridge import __version__
from ovnbridge.model.numbers import whole
from ovnbridge.node.flows.export.otlp_http import Client, Reply, Settings
from ovnbridge.node.flows.export.sink import Refused, Unavailable

_PATH: Final = "/v1/logs"
_MAX_BYTES: Final = 1_000_000
_LOWER_LIMIT_SECONDS: Final = 600.0
"""After this time, the agent tries whether the receiver's limit has been raised."""
_MAX_PAUSE_SECONDS: Final = 3600.0
_RECORDS: Final = msgspec.json.Decoder(list[msgspec.Raw])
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
        settings = Settings(environment)
        self._client = Client(url.rstrip("/").removesuffix(_PATH) + _PATH, settings)
        self._gzip = settings.gzip
        resource = msgspec.json.encode({"attributes": attributes({"service.name": "ovnbridge", "k8s.node.name": node})})
        scope = b'"scope":{"name":"ovnbridge.flows"}'
        self._before = b'{"resourceLogs":[{"resource":%b,"scopeLogs":[{%b,"logRecords":[' % (resource, scope)
        self._after = b"]}]}]}"
        self._limit = _MAX_BYTES
        self._limited_until = self._paused_until = 0.0
        self._batch: bytes | None = None
        """The batch that is partly delivered. `_unsent` has its other records, and `_refusals` what was lost of it."""
        self._unsent: deque[msgspec.Raw] = deque()
        self._refusals: list[tuple[str, int]] = []

    def write(self, batch: bytes) -> None:
        """Implement `Destination.write`."""
        if batch is not self._batch:
            self._batch = batch
            self._unsent = deque(_RECORDS.decode(b"[%b]" % batch[:-1]))
            self._refusals = []
        try:
            while self._unsent:
                self._send_next()
        except Unavailable as error:
            error.records = len(self._unsent) + self._refused()
            raise
        self._batch = None
        if self._refusals:
            raise Refused(self._refusals[0][0], self._refused())

    def _refused(self) -> int:
        return sum(count for _, count in self._refusals)

    def _send_next(self) -> None:
        """Send the first unsent records, and remove them unless they need another request. Raises Unavailable."""
        now = time.monotonic()
        if now < self._paused_until:
            raise Unavailable("the receiver has asked for a pause", self._paused_until - now)
        records = self._first_within(self._limit if now < self._limited_until else _MAX_BYTES)
        body = b"".join((self._before, b",".join(records), self._after))
        try:
            reply = self._post(body)
            if reply.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and len(records) > 1:
                self._limit = len(body) // 2
                self._limited_until = now + _LOWER_LIMIT_SECONDS
                return
            self._check(reply)
        except Refused as error:
            self._refusals.append((str(error), min(error.records or len(records), len(records))))
        for _ in records:
            self._unsent.popleft()

    def _first_within(self, limit: int) -> list[msgspec.Raw]:
        """Return the first unsent record, and as many more as fit into a request."""
        records: list[msgspec.Raw] = []
        size = len(self._before) + len(self._after)
        for record in self._unsent:
            size += len(record) + 1
            if records and size > limit:
                break
            records.append(record)
        return records

    def _post(self, body: bytes) -> Reply:
        headers = {"Content-Type": "application/json", "User-Agent": f"ovnbridge/{__version__}"}
        if self._gzip:
            return self._client.post(gzip.compress(body, compresslevel=1), headers | {"Content-Encoding": "gzip"})
        return self._client.post(body, headers)

    def _check(self, reply: Reply) -> None:
        """Raise Unavailable or Refused unless the receiver has taken all records."""
        if not 200 <= reply.status < 300:
            detail = reply.headers.get("Location") or reply.content.decode(errors="replace")
            reason = f"the receiver answers {reply.status}: {detail[:200]}"
            if reply.status not in _RETRIED:
                raise Refused(reason)
            pause = min(_retry_after(reply), _MAX_PAUSE_SECONDS)
            self._paused_until = time.monotonic() + pause
            raise Unavailable(reason, pause)
        partial = _partial_success(reply.content)
        if partial is not None and partial.rejected_log_records > 0:
            raise Refused(f"the receiver rejects records: {partial.error_message}", partial.rejected_log_records)


def _retry_after(reply: Reply) -> float:
    """Return the seconds that `Retry-After` asks for, or 0. A date counts from the receiver's clock."""
    text = reply.headers.get("Retry-After", "").strip()
    if (seconds := whole(text[:12])) is not None:  # Further digits would only exceed the longest pause.
        return seconds
    moment = _http_date(text)
    now = _http_date(reply.headers.get("Date", "")) or datetime.now(UTC)
    return max(0.0, (moment - now).total_seconds()) if moment else 0.0


def _http_date(text: str) -> datetime | None:
    try:
        moment = parsedate_to_datetime(text)
    except (ValueError, OverflowError):
        return None
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


def _partial_success(content: bytes) -> _PartialSuccess | None:
    try:
        # The encoding writes a 64-bit number as a string.
        return msgspec.json.decode(content, type=_Reply, strict=False).partial_success
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):  # some receivers answer with an empty body
        return None

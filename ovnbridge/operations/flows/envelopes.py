"""Takes flows and coverage lines out of what container runtimes, kubectl and log collectors put around them. Pure.

    2026-01-31T09:00:02Z stdout F LINE             a container's log on its node
    [pod/kube-ovn-cni-x7k2p/cni] LINE              `kubectl logs --prefix`, or any other text before the line
    {"log": "LINE", "stream": "stdout"}            Docker, Fluent Bit, Loki, or any other JSON that contains the line
    {"resourceLogs": [… "stringValue": "LINE" …]}  an OpenTelemetry Collector's file, with many lines in one

Envelopes can be nested, as when a collector reads a container's log.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.model.flows.flow import Coverage, Flow

Entry: TypeAlias = Flow | Coverage | str
"""A string is the reason why a line or a log record is neither of the others."""

_OPEN_FIELDS: Final = {"verdict": "dropped", "direction": "ingress", "traffic": "application", "handshake": "new"}
"""The fields to which a later release can add values, each with a value that this release knows."""
_WORD: Final = re.compile(r"[\w-]{1,32}", re.ASCII)
_FLOW: Final = msgspec.json.Decoder(Flow)
_PLAIN_FLOW: Final = b'{"time":'
_CONTAINER_LOG: Final = re.compile(rb"\d{4}-\S+ (?P<stream>stdout|stderr) (?P<tag>[PF])\S* ")
_OBJECT_START: Final = re.compile(rb'\{\s*"')
_MAX_ENVELOPES: Final = 4
_MAX_ENTRY_BYTES: Final = 2 << 20
_MAX_OBJECTS: Final = 500_000
"""These two limit the memory that decoding one line can take."""
_NO_FLOW: Final = "it has no flow and no coverage line"


class _LogRecord(msgspec.Struct):
    body: msgspec.Raw = msgspec.Raw(b"{}")


class _ScopeLogs(msgspec.Struct, rename="camel"):
    log_records: list[_LogRecord] = []


class _ResourceLogs(msgspec.Struct, rename="camel"):
    scope_logs: list[_ScopeLogs] = []


class _Request(msgspec.Struct, rename="camel"):
    resource_logs: list[_ResourceLogs]


class Unwrapper:
    """Unwraps the lines of one file. It joins the parts into which a container runtime splits a long line."""

    def __init__(self) -> None:
        self._parts: dict[bytes, bytes] = {}

    def entries(self, line: bytes) -> Iterable[Entry]:
        """Return what a line contains. A blank line has nothing."""
        if line.startswith(_PLAIN_FLOW) and len(line) <= _MAX_ENTRY_BYTES:
            try:
                return (_FLOW.decode(line),)  # the usual case, without the search for envelopes
            except (ValueError, RecursionError):
                pass
        if prefix := _CONTAINER_LOG.match(line):
            line = self._parts.pop(prefix["stream"], b"") + line[prefix.end() :]
            if prefix["tag"] == b"P" and len(line) < _MAX_ENTRY_BYTES:
                self._parts[prefix["stream"]] = line
                return ()
        return _of_text(line, _MAX_ENVELOPES) if line and not line.isspace() else ()

    def rest(self) -> Iterator[Entry]:
        """Yield what the lines contain whose last part is missing."""
        for line in self._parts.values():
            yield from _of_text(line, _MAX_ENVELOPES)


def _of_text(text: bytes, envelopes: int) -> Iterator[Entry]:
    start = _OBJECT_START.search(text)
    if start is None or envelopes < 0:
        yield "it has no JSON object"
        return
    if start.start():
        is_array = text[: start.start()].strip() == b"["
        text = text if is_array else text[start.start() : text.rfind(b"}") + 1] or text[start.start() :]
    try:
        if b'"resourceLogs"' in text[:32]:
            yield from _of_request(text, envelopes)
        elif len(text) > _MAX_ENTRY_BYTES:
            yield f"it is longer than {_MAX_ENTRY_BYTES >> 20} MiB"
        else:
            yield from _of_json(text, envelopes)
    except RecursionError:
        yield "it is nested too deeply"
    except ValueError as error:
        yield str(error)


def _of_json(text: bytes, envelopes: int) -> list[Entry]:
    try:
        return [_FLOW.decode(text)]
    except msgspec.ValidationError:
        return list(_of_value(msgspec.json.decode(text), envelopes)) or [_NO_FLOW]


def _of_request(text: bytes, envelopes: int) -> Iterator[Entry]:
    if text.count(b"{") > _MAX_OBJECTS:
        raise ValueError(f"it has more than {_MAX_OBJECTS:,} objects")
    for resource in msgspec.json.decode(text, type=_Request).resource_logs:
        for record in (record for scope in resource.scope_logs for record in scope.log_records):
            body = msgspec.json.decode(record.body) if len(record.body) <= _MAX_ENTRY_BYTES else None
            yield from list(_of_value(_plain(body), envelopes)) or [_NO_FLOW]


def _plain(value: Any) -> Any:
    """Convert OTLP's AnyValue. A collector that parses the line makes a map of it, in which numbers can be floats."""
    match value:
        case {"stringValue": content} | {"boolValue": content}:
            return content
        case {"intValue": int() | str() as number} | {"doubleValue": int() | float() as number}:
            return int(number)
        case {"arrayValue": dict() as array}:
            return [_plain(element) for element in _members(array)]
        case {"kvlistValue": dict() as pairs}:
            return {str(pair.get("key")): _plain(pair.get("value")) for pair in _members(pairs)}
    return None


def _members(container: dict[str, Any]) -> list[dict[str, Any]]:
    return msgspec.convert(container.get("values", []), list[dict[str, Any]])


def _of_value(value: Any, envelopes: int) -> Iterator[Entry]:
    """Yield the entries anywhere in a JSON value: as objects, or as text in its strings."""
    if isinstance(value, str):
        if "verdict" in value or "coverage" in value:
            yield from _of_text(value.encode(), envelopes - 1)
    elif isinstance(value, list):
        for element in value:
            yield from _of_value(element, envelopes)
    elif isinstance(value, dict):
        if value.keys() >= {"verdict", "source"} or isinstance(value.get("coverage"), dict):
            yield _converted(value)
        else:
            yield from _of_value(list(value.values()), envelopes)


def _converted(fields: dict[str, Any]) -> Entry:
    """Return a flow with the values that it has, also those of a later release. A number can be a float or text."""
    try:
        if "verdict" not in fields:
            return msgspec.convert(fields, Coverage, strict=False)
        words: dict[str, Any] = {name: fields[name] for name in _OPEN_FIELDS if _is_word(fields.get(name))}
        known = fields | {name: _OPEN_FIELDS[name] for name in words}
        return replace(msgspec.convert(known, Flow, strict=False), **words)
    except msgspec.ValidationError as error:
        return str(error)


def _is_word(value: Any) -> bool:
    return isinstance(value, str) and _WORD.fullmatch(value) is not None

"""Formats records as JSON lines or as OTLP log records. Pure.

Building and encoding a `Flow` takes longer than receiving its record. But the records between two pods differ only in
their time, their ports and their packet count. So one flow is encoded for all of them, with conversions of Python's `%`
operator in place of those values. Each record then costs one `%`:

    {"time":"%b.%bZ",…,"source":{"address":"10.16.0.4","port":%d,…},…,"packets":%d,…}

The values must be given in the order of the fields of `Flow`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from datetime import UTC, datetime
from functools import lru_cache
from operator import attrgetter
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from ovnbridge.model.flows.flow import Coverage, Flow, port_label
from ovnbridge.model.flows.naming import Names
from ovnbridge.model.flows.sampling import direction_of, verdict_of
from ovnbridge.model.flows.traffic import protocol_name
from ovnbridge.model.flows.wire import Record
from ovnbridge.model.numbers import is_whole
from ovnbridge.node.flows.export.otlp import attributes

Key: TypeAlias = tuple[str, int, str, str, int, str, str]
key_of: Final[Callable[[Record], Key]] = attrgetter(
    "subnet", "rule", "source", "destination", "protocol", "traffic", "handshake"
)
"""Returns what the records of one template have in common."""

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECONDS: Final = tuple(b"%03d" % number for number in range(1000))
_CONVERSION_MARK: Final = b"\0"
"""Stands for the `%` of a conversion while those in names are doubled. JSON escapes this byte in a name."""
_INFO: Final = 9
_WARN: Final = 13
"""OpenTelemetry's severity numbers."""
Template: TypeAlias = tuple[dict[int, bytes], bytes]
"""The format strings of one key: those of the ports to which a Service or an EIP forwards, and that of all others."""


class Format(Protocol):
    """JSON lines, or OTLP's log records."""

    def format_string(self, flow: Flow) -> bytes:
        """Return the format string for all flows that differ from this one only in time, ports and packet count."""

    def render(self, records: Iterable[Record], templates: Iterable[Template]) -> bytes:
        """Fill in each record's template."""

    def coverage(self, line: Coverage) -> bytes:
        """Format a coverage line."""


class JsonLines:
    """One JSON object on each line."""

    def format_string(self, flow: Flow) -> bytes:
        """Implement `Format.format_string`."""
        return _json_format(flow) + b"\n"

    def render(self, records: Iterable[Record], templates: Iterable[Template]) -> bytes:
        """Implement `Format.render`."""
        lines = []
        second, text = 0.0, _second(0)
        for record, (by_port, default) in zip(records, templates):
            time, port = record.time, record.destination_port
            if not 0.0 <= time - second < 1.0:  # most records are of the same second as the previous one
                second, text = time // 1, _second(int(time))
            milliseconds = _MILLISECONDS[int((time - second) * 1000.0)]
            lines.append(by_port.get(port, default) % (text, milliseconds, record.source_port, port, record.packets))
        return b"".join(lines)

    def coverage(self, line: Coverage) -> bytes:
        """Implement `Format.coverage`."""
        return msgspec.json.encode(line) + b"\n"


class LogRecords:
    """OTLP log records, each followed by a comma. The body of each is the JSON line."""

    def format_string(self, flow: Flow) -> bytes:
        """Implement `Format.format_string`."""
        local = flow.destination if flow.direction == "ingress" else flow.source
        labels = {"k8s.namespace.name": local.namespace, "ovnbridge.verdict": flow.verdict}
        return b'{"timeUnixNano":"%%b%%b000000","severityNumber":%d,"attributes":%b,"body":{"stringValue":%b}},' % (
            _INFO if flow.verdict == "allowed" else _WARN,
            msgspec.json.encode(attributes(labels)).replace(b"%", b"%%"),
            msgspec.json.encode(_json_format(flow).decode()),
        )

    def render(self, records: Iterable[Record], templates: Iterable[Template]) -> bytes:
        """Implement `Format.render`."""
        entries = []
        second, digits, text = 0.0, b"0", _second(0)
        for record, (by_port, default) in zip(records, templates):
            time, port = record.time, record.destination_port
            if not 0.0 <= time - second < 1.0:
                second, digits, text = time // 1, b"%d" % time, _second(int(time))
            milliseconds = _MILLISECONDS[int((time - second) * 1000.0)]
            values = digits, milliseconds, text, milliseconds, record.source_port, port, record.packets
            entries.append(by_port.get(port, default) % values)
        return b"".join(entries)

    def coverage(self, line: Coverage) -> bytes:
        """Implement `Format.coverage`."""
        entry = {
            "timeUnixNano": f"{int(line.coverage.until.timestamp())}000000000",
            "severityNumber": _INFO,
            "body": {"stringValue": msgspec.json.encode(line).decode()},
        }
        return msgspec.json.encode(entry) + b","


def template_of(form: Format, record: Record, names: Names, node: str) -> Template:
    """Return the template for a record's key."""
    flow = Flow(
        time=_EPOCH,
        node=node,
        vpc=names.vpc,
        source=names.source,
        destination=names.destination,
        protocol=protocol_name(record.protocol),
        direction=direction_of(record.rule),
        verdict=verdict_of(record.rule),
        packets=0,
        policies=names.policies,
        explanation=names.explanation,
        traffic=record.traffic,
        handshake=record.handshake,
    )

    def to_port(port: int) -> bytes:
        label = port_label(flow.protocol, port)
        destination = names.frontends.destination(flow.source, flow.destination, label)
        return form.format_string(replace(flow, destination=destination))

    return {port: to_port(port) for port in _forwarded_ports(names, flow.protocol)}, to_port(0)


def _forwarded_ports(names: Names, protocol: str) -> Iterator[int]:
    for label in (*names.frontends.services, *names.frontends.eips):
        own_protocol, _, number = label.partition("/")
        if own_protocol == protocol and is_whole(number):
            yield int(number)


def _json_format(flow: Flow) -> bytes:
    """Encode a flow with conversions in place of its time, its ports and its packet count."""
    number = _conversion(b"%d")
    source = replace(flow.source, port=number)
    destination = replace(flow.destination, port=number)
    pattern = replace(flow, time=_conversion(b'"%b.%bZ"'), source=source, destination=destination, packets=number)
    return pattern.to_json().replace(b"%", b"%%").replace(_CONVERSION_MARK, b"%")


def _conversion(text: bytes) -> Any:
    """Return a value that the encoder writes unchanged."""
    return msgspec.Raw(text.replace(b"%", _CONVERSION_MARK))


@lru_cache(maxsize=32)
def _second(second: int) -> bytes:
    return datetime.fromtimestamp(second, UTC).strftime("%Y-%m-%dT%H:%M:%S").encode()

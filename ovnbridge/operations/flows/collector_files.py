"""Reads the binary files of an OpenTelemetry Collector's file exporter.

With `format: proto` or with `compression`, the exporter writes each request after its length, in four bytes. Of a
request in protobuf, only the path to the body of each log record is decoded: `_PATH` has its field numbers.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import IO, Final

LENGTH_BYTES: Final = 4
LARGEST_MESSAGE: Final = 24 << 20
"""A collector accepts requests of 20 MiB, and its batch processor joins 8,192 records by default."""
_STARTS: Final = (b"\x0a", b'{"', b"\x28\xb5\x2f\xfd")
"""The first bytes of a request in protobuf, in JSON, and compressed with zstd."""
_PATH: Final = (1, 2, 2, 5, 1)
"""resource_logs, scope_logs, log_records, body and string_value in opentelemetry-proto's logs.proto."""
_VARINT: Final = 0
_WITH_LENGTH: Final = 2
_FIXED_SIZES: Final = {1: 8, 5: 4}
_MAX_VARINT_BYTES: Final = 10
_JSON_START: Final = b'{"resourceLogs":'


def is_framed(head: bytes) -> bool:
    """Return whether a file begins with a length and a request."""
    return 0 < int.from_bytes(head[:LENGTH_BYTES]) <= LARGEST_MESSAGE and head[LENGTH_BYTES:].startswith(_STARTS)


def messages(file: IO[bytes], report: Callable[[str], None]) -> Iterator[bytes]:
    """Yield each request without its length."""
    try:
        while prefix := file.read(LENGTH_BYTES):
            yield _exactly(file, int.from_bytes(prefix))
    except ValueError as error:
        report(f"its rest is lost: {error}")


def with_line_ends(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Begin a line at each request in JSON. Its start cannot occur in a string, where quotes are escaped."""
    incomplete = b""
    for chunk in chunks:
        text = (incomplete + chunk).replace(_JSON_START, b"\n" + _JSON_START)
        complete = max(0, len(text) - len(_JSON_START) + 1)
        yield text[:complete]
        incomplete = text[complete:]
    yield incomplete


def bodies(file: IO[bytes], report: Callable[[str], None]) -> Iterator[bytes]:
    """Yield the text of each log record. In protobuf, several requests in a row read as one."""
    try:
        yield from _values(file, _PATH)
    except ValueError as error:
        report(f"its rest is lost: {error}")


def _values(file: IO[bytes], path: Sequence[int]) -> Iterator[bytes]:
    while (tag := _varint(file)) is not None:
        number, wire_type = divmod(tag, 8)
        if wire_type == _VARINT and number:
            _varint(file)
        elif wire_type in _FIXED_SIZES:
            _exactly(file, _FIXED_SIZES[wire_type])
        elif wire_type != _WITH_LENGTH:
            raise ValueError("a request is not OTLP in protobuf")
        else:
            value = _exactly(file, _varint(file) or 0)
            if number == path[0]:
                yield from _values(io.BytesIO(value), path[1:]) if path[1:] else (value,)


def _varint(file: IO[bytes]) -> int | None:
    """Return the next number, or None at the end."""
    value = 0
    for position in range(_MAX_VARINT_BYTES):
        byte = file.read(1)
        if not byte:
            return None
        value |= (byte[0] & 0x7F) << (7 * position)
        if byte[0] < 0x80:
            return value
    raise ValueError("a request is not OTLP in protobuf")


def _exactly(file: IO[bytes], size: int) -> bytes:
    if size > LARGEST_MESSAGE:
        raise ValueError(f"a request claims more than {LARGEST_MESSAGE >> 20} MiB")
    content = file.read(size)
    if len(content) < size:
        raise ValueError("a request is cut off")
    return content

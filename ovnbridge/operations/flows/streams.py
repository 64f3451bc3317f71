"""Finds the files of `--flows`, and yields their lines, whatever compresses or frames them.

The first bytes of a file decide how it is read, because names such as `node1.jsonl.2` say nothing. Each layer turns
chunks into chunks, so memory does not grow with a file. A layer that meets damage reports it and ends, which keeps the
lines before the damage.

With `format: proto` or with `compression`, the file exporter of an OpenTelemetry Collector writes each request after
its length, in four bytes. Of a request in protobuf, only the path to the body of each log record is decoded.
"""

from __future__ import annotations

import bz2
import codecs
import contextlib
import gzip
import io
import lzma
import shutil
import stat
import subprocess
import sys
import tarfile
import threading
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import IO, Any, Final, TypeAlias

from ovnbridge.operations.sources.files import InputError, why

Report: TypeAlias = Callable[[str], None]
"""Takes the reason why a file, or its rest, is not read."""
Chunks: TypeAlias = Iterator[bytes]

STANDARD_INPUT: Final = Path("-")
_MAX_REQUEST_BYTES: Final = 24 << 20
"""A collector accepts requests of 20 MiB, and its batch processor joins 8,192 records by default."""
MAX_LINE_BYTES: Final = _MAX_REQUEST_BYTES
_CHUNK: Final = 64 << 10
_HEAD: Final = 512
_MAX_LAYERS: Final = 4
_ZEROS: Final = bytes(_CHUNK)
_MAX_DROPPED: Final = 256 << 20
"""After logrotate's `copytruncate`, a program that does not append continues behind a hole of the former size."""
_ZSTD: Final = b"\x28\xb5\x2f\xfd"
_OPENERS: Final[dict[bytes, Callable[[Any], Any]]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
_DAMAGE: Final = (OSError, EOFError, ValueError, zlib.error, lzma.LZMAError, tarfile.TarError)
_LENGTH_BYTES: Final = 4
_REQUEST_STARTS: Final = (b"\x0a", b'{"', _ZSTD)
"""The first bytes of a request in protobuf, in JSON, and compressed with zstd."""
_BODY_PATH: Final = (1, 2, 2, 5, 1)
"""resource_logs, scope_logs, log_records, body and string_value in opentelemetry-proto's logs.proto."""
_VARINT: Final = 0
_WITH_LENGTH: Final = 2
_FIXED_SIZES: Final = {1: 8, 5: 4}
_MAX_VARINT_BYTES: Final = 10
_JSON_START: Final = b'{"resourceLogs":'


def find_files(paths: Iterable[Path], skip: Callable[[Path, str], None]) -> list[Path]:
    """Return each file of the paths once. `skip` gets the others, with the reason. Raises InputError."""
    search = _Search(skip)
    for path in paths:
        if path != STANDARD_INPUT:
            try:
                search.add(path, is_given=True)
            except OSError as error:
                raise InputError(f"{path}: {why(error)}") from error
        elif path not in search.files:
            search.files.append(path)
    return search.files


class _Search:
    """Follows links, as a node's /var/log/containers needs it, and takes each inode once."""

    def __init__(self, skip: Callable[[Path, str], None]) -> None:
        self.files: list[Path] = []
        self._skip = skip
        self._known: dict[tuple[int, int], Path] = {}

    def add(self, path: Path, *, is_given: bool) -> None:
        status = path.stat()
        inode = (status.st_dev, status.st_ino)
        if inode in self._known:
            self._skip(path, f"it is read once, as {self._known[inode]}")
            return
        self._known[inode] = path
        if stat.S_ISDIR(status.st_mode):
            self._add_entries(path)
        elif is_given or stat.S_ISREG(status.st_mode):
            self.files.append(path)
        else:
            self._skip(path, "it is not read, because it is no regular file")

    def _add_entries(self, directory: Path) -> None:
        for entry in sorted(directory.iterdir()):
            if entry.name.startswith("."):
                self._skip(entry, "it is not read, because it is hidden")
                continue
            try:
                self.add(entry, is_given=False)
            except OSError as error:
                self._skip(entry, why(error))


def read_lines(path: Path, report: Report) -> Iterator[bytes]:
    """Yield the lines of a file without their ends. A line that exceeds `MAX_LINE_BYTES` is cut off."""
    try:
        with contextlib.nullcontext(sys.stdin.buffer) if path == STANDARD_INPUT else path.open("rb") as file:
            yield from _lines_of(_chunks_of(file, report), report, _MAX_LAYERS)
    except OSError as error:
        report(why(error))


def _chunks_of(file: Any, report: Report) -> Chunks:
    try:
        while chunk := file.read1(_CHUNK):
            yield chunk
    except _DAMAGE as error:
        report(f"its rest is lost: {why(error)}")


def _lines_of(chunks: Chunks, report: Report, layers: int) -> Iterator[bytes]:
    head, chunks = _peek(chunks)
    opener = next((opener for magic, opener in _OPENERS.items() if head.startswith(magic)), None)
    if layers < 0 or head.startswith(b"PK\x03\x04"):
        report("it is an archive that cannot be read directly: unpack it")
    elif opener is not None:
        yield from _lines_of(_chunks_of(opener(_as_file(chunks)), report), report, layers - 1)
    elif head.startswith(_ZSTD):
        yield from _lines_of(_without_zstd(chunks, report), report, layers - 1)
    elif head[257:262] == b"ustar":
        yield from _lines_of_tar(chunks, report, layers - 1)
    elif head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):  # as PowerShell redirects output
        yield from _split((text.encode() for text in codecs.iterdecode(chunks, "utf-16", "replace")), report)
    elif _is_framed(head):
        yield from _lines_of_collector(head, chunks, report)
    else:
        yield from _split(chunks, report)


def _lines_of_tar(chunks: Chunks, report: Report, layers: int) -> Iterator[bytes]:
    try:
        with tarfile.open(fileobj=_as_file(chunks), mode="r|") as archive:
            for member in archive:
                content = archive.extractfile(member) if member.isfile() else None
                if content is not None:
                    yield from _lines_of(_chunks_of(content, report), report, layers)
    except _DAMAGE as error:
        report(f"its rest is lost: {why(error)}")


def _lines_of_collector(head: bytes, chunks: Chunks, report: Report) -> Iterator[bytes]:
    messages = _requests(_as_file(chunks), report)
    if head[_LENGTH_BYTES:].startswith(_ZSTD):
        head, messages = _peek(_without_zstd(messages, report))
    else:
        head, messages = _peek(messages)
    if head.startswith(b"{"):
        yield from _split(_with_line_ends(messages), report)
    else:
        yield from _bodies(_as_file(messages), report)


def _without_zstd(chunks: Chunks, report: Report) -> Chunks:
    """Python has this format only from 3.14 on, so the program decompresses it."""
    if shutil.which("zstd") is None:
        report("it is compressed with zstd: install the program zstd")
        return
    pipe = subprocess.PIPE
    with subprocess.Popen(["zstd", "-dcq"], stdin=pipe, stdout=pipe, stderr=pipe) as process:
        assert process.stderr is not None
        feeder = threading.Thread(target=_feed, args=(chunks, process.stdin), daemon=True)
        process.stdin = None  # the thread closes it
        feeder.start()
        try:
            yield from _chunks_of(process.stdout, report)
            if process.wait():
                reason = process.stderr.read().decode(errors="replace").rpartition(" : ")[2].strip()
                report(f"its rest is lost: zstd: {reason}")
        finally:
            process.kill()


def _feed(chunks: Chunks, pipe: IO[bytes]) -> None:
    with contextlib.suppress(BrokenPipeError), pipe:
        for chunk in chunks:
            pipe.write(chunk)


def _split(chunks: Iterable[bytes], report: Report) -> Iterator[bytes]:
    """Yield the lines, without zeros and without what exceeds `MAX_LINE_BYTES`."""
    unfinished = bytearray()
    dropped = 0
    for chunk in chunks:
        text = b"" if _ZEROS.startswith(chunk) else chunk.replace(b"\0", b"")
        end, separator, others = text.partition(b"\n")
        kept = end[: MAX_LINE_BYTES - len(unfinished)]
        unfinished += kept
        dropped += len(chunk) - len(text) + len(end) - len(kept)
        if dropped > _MAX_DROPPED:
            report(f"its rest is not read, because it has over {_MAX_DROPPED >> 20} MiB of zeros or of one line")
            return
        if separator:
            *lines, rest = others.split(b"\n")
            yield bytes(unfinished)
            yield from lines
            unfinished = bytearray(rest)
    if unfinished:
        yield bytes(unfinished)


def _peek(chunks: Chunks) -> tuple[bytes, Chunks]:
    """Return the first bytes, and all chunks."""
    head = b""
    while len(head) < _HEAD and (chunk := next(chunks, None)) is not None:
        head += chunk
    return head, chain([head], chunks)


def _as_file(chunks: Chunks) -> IO[bytes]:
    return io.BufferedReader(_ChunkReader(chunks), _CHUNK)


class _ChunkReader(io.RawIOBase):
    def __init__(self, chunks: Chunks) -> None:
        self._chunks = filter(None, chunks)
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._rest = self._rest or memoryview(next(self._chunks, b""))
        size = min(len(buffer), len(self._rest))
        buffer[:size] = self._rest[:size]
        self._rest = self._rest[size:]
        return size


# ---- the binary files of an OpenTelemetry Collector


def _is_framed(head: bytes) -> bool:
    """Return whether a file begins with a length and a request."""
    return 0 < int.from_bytes(head[:_LENGTH_BYTES]) <= _MAX_REQUEST_BYTES and head[_LENGTH_BYTES:].startswith(
        _REQUEST_STARTS
    )


def _requests(file: IO[bytes], report: Report) -> Iterator[bytes]:
    """Yield each request without its length."""
    try:
        while prefix := file.read(_LENGTH_BYTES):
            yield _exactly(file, int.from_bytes(prefix))
    except ValueError as error:
        report(f"its rest is lost: {error}")


def _with_line_ends(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Begin a line at each request in JSON. Its start cannot occur in a string, where quotes are escaped."""
    incomplete = b""
    for chunk in chunks:
        text = (incomplete + chunk).replace(_JSON_START, b"\n" + _JSON_START)
        complete = max(0, len(text) - len(_JSON_START) + 1)
        yield text[:complete]
        incomplete = text[complete:]
    yield incomplete


def _bodies(file: IO[bytes], report: Report) -> Iterator[bytes]:
    """Yield the text of each log record. In protobuf, several requests in a row read as one."""
    try:
        yield from _values(file, _BODY_PATH)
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
    if size > _MAX_REQUEST_BYTES:
        raise ValueError(f"a request claims more than {_MAX_REQUEST_BYTES >> 20} MiB")
    content = file.read(size)
    if len(content) < size:
        raise ValueError("a request is cut off")
    return content

"""Finds the files of `--flows`, and yields their lines, whatever compresses or frames them.

The first bytes of a file decide how it is read, because names such as `node1.jsonl.2` say nothing. Each layer turns
chunks into chunks, so memory does not grow with a file. A layer that meets damage reports it and ends, which keeps the
lines before the damage.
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
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import IO, Any, Final, TypeAlias

from ovnbridge.operations.flows import collector_files
from ovnbridge.operations.sources.files import InputError, why

Report: TypeAlias = Callable[[str], None]
"""Takes the reason why a file, or its rest, is not read."""
Chunks: TypeAlias = Iterator[bytes]

STANDARD_INPUT: Final = Path("-")
MAX_LINE_BYTES: Final = collector_files.LARGEST_MESSAGE
_CHUNK: Final = 64 << 10
_HEAD: Final = 512
_MAX_LAYERS: Final = 4
_ZEROS: Final = bytes(_CHUNK)
_MAX_DROPPED: Final = 256 << 20
"""After logrotate's `copytruncate`, a program that does not append continues behind a hole of the former size."""
_ZSTD: Final = b"\x28\xb5\x2f\xfd"
_OPENERS: Final[dict[bytes, Callable[[Any], Any]]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ": lzma.open}
_DAMAGE: Final = (OSError, EOFError, ValueError, zlib.error, lzma.LZMAError, tarfile.TarError)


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
    elif collector_files.is_framed(head):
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
    messages = collector_files.messages(_as_file(chunks), report)
    if head[collector_files.LENGTH_BYTES :].startswith(_ZSTD):
        head, messages = _peek(_without_zstd(messages, report))
    else:
        head, messages = _peek(messages)
    if head.startswith(b"{"):
        yield from _split(collector_files.with_line_ends(messages), report)
    else:
        yield from collector_files.bodies(_as_file(messages), report)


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

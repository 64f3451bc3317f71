"""The destinations of JSON lines: standard output, and a file that is rotated by size."""

from __future__ import annotations

import contextlib
import os
import re
import select
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from ovnbridge.node.flows.export.sink import Refused, Unavailable

_STDOUT: Final = 1


class StandardOutput:
    """Writes whole lines. The agent logs to standard error, so its log stays a separate stream."""

    def write(self, batch: bytes) -> None:
        """Implement `Destination.write`."""
        rest = memoryview(batch)
        while rest:
            try:
                rest = rest[os.write(_STDOUT, rest) :]
            except BlockingIOError:
                select.select([], [_STDOUT], [])
            except OSError as error:
                raise Refused(f"standard output: {error.strerror}") from error


class RotatedFile:
    """Appends to `NODE.jsonl`. A full file becomes `NODE.TIME.jsonl`, and the newest `files` are kept."""

    def __init__(self, directory: Path, node: str, *, size: int, files: int) -> None:
        self._path = directory / f"{node}.jsonl"
        self._rotated = re.compile(rf"{re.escape(node)}\.\d{{8}}T\d{{6}}\.\d{{6}}Z\.jsonl")
        self._size = size
        self._files = files

    def write(self, batch: bytes) -> None:
        """Implement `Destination.write`. The file is opened for each batch, so another program may move it."""
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            present = self._path.stat().st_size if self._path.exists() else 0
            if present and present + len(batch) > self._size:
                self._rotate()
            self._append(batch)
        except OSError as error:
            raise Unavailable(f"{error.filename or self._path}: {error.strerror}") from error

    def _append(self, batch: bytes) -> None:
        descriptor = os.open(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT, 0o640)
        size = os.fstat(descriptor).st_size
        try:
            if size and os.pread(descriptor, 1, size - 1) != b"\n":  # the node lost power during a write
                os.write(descriptor, b"\n")
            rest = memoryview(batch)
            while rest:
                rest = rest[os.write(descriptor, rest) :]
        except OSError:
            with contextlib.suppress(OSError):
                os.ftruncate(descriptor, size)  # the retry must not repeat a part of the batch
            raise
        finally:
            os.close(descriptor)

    def _rotate(self) -> None:
        self._path.rename(self._path.with_suffix(f".{datetime.now(UTC):%Y%m%dT%H%M%S.%f}Z.jsonl"))
        rotated = (path for path in self._path.parent.iterdir() if self._rotated.fullmatch(path.name))
        for path in sorted(rotated, reverse=True)[self._files - 1 :]:
            path.unlink()

"""Reads the file that the kubelet replaces when a gateway pod's annotation changes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Final, Generic, TypeVar

from ovnbridge.observe.log import logger

log = logger(__name__)

_POLL_SECONDS: Final = 0.25
T = TypeVar("T")


class AnnotationFile(Generic[T]):
    """A file with a plan. `decode` raises ValueError."""

    def __init__(self, path: Path, decode: Callable[[bytes], T]) -> None:
        self._path = path
        self._decode = decode
        self._text = b""

    async def changed(self) -> T:
        """Wait for the next valid plan. An invalid one is logged and has no effect."""
        while True:
            try:
                text = self._path.read_bytes()
                if text and text != self._text:
                    self._text = text
                    return self._decode(text)
            except FileNotFoundError:
                pass
            except ValueError as error:
                log.warning("ignoring an invalid plan", error=str(error))
            await asyncio.sleep(_POLL_SECONDS)

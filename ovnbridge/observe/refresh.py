"""Keeps a scrape from waiting for a daemon that hangs.

Prometheus discards all samples of a scrape that times out, including those that would report the daemon.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

_SECONDS: Final = 1.0
_FIRST_SECONDS: Final = 30.0
"""The first refresh may take longer, because there are no earlier values to serve."""


def without_blocking(refresh: Callable[[], Coroutine[Any, Any, None]]) -> Callable[[], Coroutine[Any, Any, None]]:
    """Wrap a callback of `HealthServer.before_scrape`. A slow one goes on, and a later scrape gets its values."""
    running: asyncio.Task[None] | None = None

    async def refresh_briefly() -> None:
        nonlocal running
        seconds = _FIRST_SECONDS if running is None else _SECONDS
        if running is None or running.done():
            running = asyncio.create_task(refresh(), name="metrics refresh")
        for finished in (await asyncio.wait([running], timeout=seconds))[0]:
            finished.result()

    return refresh_briefly

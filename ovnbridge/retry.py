"""Exponential backoff for retry loops."""

from __future__ import annotations

import asyncio
import random


class Backoff:
    """Delays that double from `first` to `longest` seconds.

    Jitter shortens each delay by up to half, so that the clients of a recovering server do not all retry at once.
    """

    def __init__(
        self, *, first: float, longest: float, random_source: random.Random | None = None, jitter: bool = True
    ) -> None:
        self._first = first
        self._longest = longest
        self._jitter = jitter
        self._uniform = random_source.uniform if random_source is not None else random.uniform
        self.failures = 0

    def next(self) -> float:
        """Count a failure and return the seconds to wait."""
        delay = self._delay()
        self.failures += 1
        return delay

    async def wait(self, changed: asyncio.Event) -> None:
        """Wait for the current delay or until `changed` is set. Only a full delay lengthens the next one."""
        if not await wait_for_event(changed, self._delay()):
            self.failures += 1

    def reset(self) -> None:
        """Return to the first delay after a success."""
        self.failures = 0

    def _delay(self) -> float:
        step = min(self._longest, self._first * 2.0 ** min(self.failures, 32))
        return step * self._uniform(0.5, 1.0) if self._jitter else step


async def wait_for_event(event: asyncio.Event, seconds: float | None) -> bool:
    """Wait until `event` is set. Return False if `seconds` pass first. None waits for ever."""
    try:
        async with asyncio.timeout(seconds):
            await event.wait()
    except TimeoutError:
        return False
    return True

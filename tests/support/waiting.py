"""Waits for conditions that the program under test brings about asynchronously."""

from __future__ import annotations

import asyncio
import inspect
import time
from collections.abc import Callable
from typing import Any

from ovnbridge_lab.processes import SLOWDOWN

_PAUSE_SECONDS = 0.01 if SLOWDOWN == 1 else 0.3 * SLOWDOWN
"""On an emulated host, a condition that starts a process would otherwise take a whole core."""
_LONGEST_PAUSE_SECONDS = 0.25


def _pause(waited):
    """Return the time until the next attempt. Many conditions start a process, which slows down what they wait for."""
    return max(_PAUSE_SECONDS, min(waited / 5, _LONGEST_PAUSE_SECONDS))


async def until(condition: Callable[[], Any], what: str = "", timeout: float = 20.0) -> Any:
    """Poll a condition, which may be a coroutine function, and return its first true result.

    Raises TimeoutError, with `what` in its message, after `timeout` seconds. A guest's slowdown multiplies them.
    """
    timeout *= SLOWDOWN
    loop = asyncio.get_running_loop()
    start = loop.time()
    while True:
        answer = condition()
        if inspect.isawaitable(answer):
            answer = await answer
        if answer:
            return answer
        if loop.time() > start + timeout:
            raise TimeoutError(f"not within {timeout:g} s: {what or condition}; last answer {answer!r}")
        await asyncio.sleep(_pause(loop.time() - start))


def wait_until(condition: Callable[[], Any], what: str, deadline: float = 15.0) -> Any:
    """Like `until`, but it blocks. It suits set-up code and tests without an event loop."""
    ends = time.monotonic() + deadline
    while not (result := condition()):
        if time.monotonic() > ends:
            raise TimeoutError(f"{what} did not happen within {deadline:g} s")
        time.sleep(0.01)
    return result

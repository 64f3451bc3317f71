"""Tracks what a CNI ADD is waiting for.

Each step of the ADD updates the description. It appears in an event on the pod after a delay, and in the error on
timeout.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable


class Waiting:
    """The deadline of one ADD, and a description of the step that it is waiting for."""

    def __init__(self, *, tell: Callable[[str], None], after: float, seconds: float) -> None:
        """`tell` receives the description once, if the ADD takes over `after` seconds. `seconds` is the timeout."""
        self.what = ""
        self._report = tell
        self._ends = time.monotonic() + seconds
        self._timer = asyncio.get_running_loop().call_later(after, self._report_delay)

    @property
    def left(self) -> float:
        """The seconds until the deadline."""
        return self._ends - time.monotonic()

    def over(self) -> None:
        """Cancel the timer, because the ADD has ended."""
        self._timer.cancel()

    def _report_delay(self) -> None:
        if self.what:
            self._report(self.what)

"""An event loop whose clock jumps to the next timer when nothing is ready, so a test of an hour ends at once.

Sockets work as usual, if the test's own code writes to them. Threads and other processes would come too late.
"""

from __future__ import annotations

import asyncio
import functools
import selectors
from types import SimpleNamespace


class _Selector(selectors.DefaultSelector):
    now = 1000.0

    def select(self, timeout=None):
        events = super().select(0)
        if not events:
            assert timeout is not None, "the test waits for ever"
            self.now += timeout
        return events


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self):
        self.clock = _Selector()
        super().__init__(self.clock)

    def time(self):
        return self.clock.now


def in_virtual_time(test):
    """Decorate an async test."""

    @functools.wraps(test)
    def run(**arguments):
        with asyncio.Runner(loop_factory=_Loop) as runner:
            runner.run(test(**arguments))

    return run


def now():
    return asyncio.get_running_loop().time()


CLOCK = SimpleNamespace(monotonic=now, time_ns=lambda: int(now() * 1e9))
"""Replaces the module `time` in the module under test."""

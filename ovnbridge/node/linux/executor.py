"""Runs the blocking functions of this package in worker threads, off the event loop."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final, ParamSpec, TypeVar

from ovnbridge.node.linux.netns import NamespaceGone
from ovnbridge.observe.log import logger

log = logger(__name__)

P = ParamSpec("P")
T = TypeVar("T")
_THREADS: Final = 4
_GONE: Final = (errno.ENODEV, errno.ENXIO)
"""The errors of an interface that was removed in the meantime, which is routine for pods."""


class Kernel:
    """A thread pool for calls that are awaited, and one thread for background work."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(_THREADS, thread_name_prefix="kernel")
        self._background = ThreadPoolExecutor(1, thread_name_prefix="kernel-background")

    async def run(self, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run `work` in a thread. Once it has started, it completes even if the caller is cancelled."""
        future = self._pool.submit(work, *args, **kwargs)
        try:
            return await asyncio.shield(asyncio.wrap_future(future))
        except asyncio.CancelledError:
            future.cancel()
            if not future.cancelled():
                await _settled(future)
            raise

    def later(self, work: Callable[P, Any], *args: P.args, **kwargs: P.kwargs) -> None:
        """Run `work` in the background, and log any error."""
        self._background.submit(work, *args, **kwargs).add_done_callback(_report)

    def close(self) -> None:
        """Cancel queued work and wait for running work."""
        self._pool.shutdown(cancel_futures=True)
        self._background.shutdown(cancel_futures=True)


async def _settled(future: Future[Any]) -> None:
    """Wait until the future ends, ignoring cancellation, so that the caller can safely undo its effect."""
    done = asyncio.get_running_loop().create_future()
    loop = asyncio.get_running_loop()

    def finish() -> None:
        if not done.done():
            done.set_result(None)

    future.add_done_callback(lambda _: loop.call_soon_threadsafe(finish))
    while not done.done():
        try:
            await asyncio.shield(done)
        except asyncio.CancelledError:
            continue


def _report(future: Future[Any]) -> None:
    error = None if future.cancelled() else future.exception()
    if error is None:
        return
    is_gone = isinstance(error, NamespaceGone) or (isinstance(error, OSError) and error.errno in _GONE)
    report = log.debug if is_gone else log.warning
    report("background kernel work failed", error=error)

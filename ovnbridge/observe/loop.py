"""Measures event loop lag, and tunes the cyclic garbage collector so that its pauses stay short."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Callable

from ovnbridge.observe.metrics import Metrics

_INTERVAL = 0.1
# Each pod adds dozens of Python containers. With the default threshold of 700, the collector would run constantly and
# scan mostly short-lived objects. The other two thresholds limit the size of a collection, and so its pause.
_THRESHOLDS = (5_000, 4, 2)
_MAX_SCANNED = 5_000 * 5 * 3
"""The maximum number of objects that a full collection scans."""
_FULL = 2
_SMALL = 100_000
_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)


async def watch_loop(metrics: Metrics) -> None:
    """Record every 100 ms how late the event loop wakes up (`ovnbridge_loop_lag_seconds`)."""
    loop = asyncio.get_running_loop()
    while True:
        due = loop.time() + _INTERVAL
        await asyncio.sleep(_INTERVAL)
        lag = max(loop.time() - due, 0.0)
        metrics.observe("ovnbridge_loop_lag_seconds", "How late the event loop wakes up", lag, {}, _BUCKETS)


def settle_garbage_collector() -> None:
    """Freeze the objects of the initial load, which runs with the collector disabled, and enable the collector.

    A full collection of a large cluster's objects blocks the loop for hundreds of milliseconds. Survivors of later full
    collections are frozen too: nearly all are World data, which has no cycles and is freed by reference counting. Each
    full collection therefore scans only new objects.

    When the frozen set has doubled it may contain dead cycles, so everything is scanned once. Counting the frozen set
    also blocks the loop (60 ns per object), so it is counted only when it may have doubled.
    """
    gc.freeze()
    gc.set_threshold(*_THRESHOLDS)
    callback = _freezer(gc.get_freeze_count())
    gc.callbacks[:] = [known for known in gc.callbacks if getattr(known, "__name__", "") != callback.__name__]
    gc.callbacks.append(callback)
    gc.enable()


def _freezer(settled: int) -> Callable[[str, dict[str, int]], None]:
    added = 0  # upper bound on the objects frozen since the last count

    def keep_survivors(phase: str, info: dict[str, int]) -> None:
        nonlocal settled, added
        if info["generation"] != _FULL:
            return
        if phase == "start" and added > settled + _SMALL:
            added = 0
            if gc.get_freeze_count() > 2 * settled + _SMALL:
                gc.unfreeze()
                settled = 0
        elif phase == "stop":
            gc.freeze()
            added += _MAX_SCANNED
            settled = settled or gc.get_freeze_count()

    return keep_survivors

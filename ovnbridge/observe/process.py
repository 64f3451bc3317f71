"""Process metrics, under the names that client libraries and Kube-OVN's dashboards use."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ovnbridge.observe.collectors import Sample

_PAGE: Final = os.sysconf("SC_PAGE_SIZE")
_STARTED: Final = time.time()
_LEVELS: Final = {logging.INFO: "INFO", logging.WARNING: "WARNING", logging.ERROR: "ERROR"}


class CountedLines(logging.Handler):
    """Counts log lines by level, as klog does (`klog_lines_total`)."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self.lines = dict.fromkeys(_LEVELS.values(), 0)

    def emit(self, record: logging.LogRecord) -> None:
        """Count a record under its level."""
        level = max((known for known in _LEVELS if known <= record.levelno), default=logging.INFO)
        self.lines[_LEVELS[level]] += 1


def figures(lines: CountedLines) -> Iterator[Sample]:
    """Yield the process's CPU time, memory, tasks, open files and log lines."""
    times = os.times()
    resident = int(Path("/proc/self/statm").read_text().split()[1]) * _PAGE
    yield Sample("process_cpu_seconds_total", "CPU time in seconds", times.user + times.system, total=True)
    yield Sample("process_resident_memory_bytes", "Resident memory", resident)
    yield Sample("process_start_time_seconds", "Start time in seconds since the epoch", _STARTED)
    yield Sample("ovnbridge_clock_seconds", "The host's clock in seconds since the epoch", time.time())
    yield Sample("process_open_fds", "Open file descriptors", len(os.listdir("/proc/self/fd")))
    yield Sample("go_goroutines", "asyncio tasks (named for Kube-OVN's dashboards)", len(asyncio.all_tasks()))
    for level, count in lines.lines.items():
        yield Sample("klog_lines_total", "Lines logged", count, {"level": level}, total=True)

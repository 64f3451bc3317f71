"""Keeps one daemon running in a container, and looks after it from time to time.

The daemon's end is the container's, with the same status, unless it was asked for: then it starts again at once.
SIGTERM goes to the daemon and nobody else: ovn-controller then leaves its chassis and flows as they are.
"""

from __future__ import annotations

import contextlib
import math
import resource
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from types import FrameType
from typing import Final, TypeVar

from ovnbridge.ovn.tools import ToolError, say

T = TypeVar("T")
_OPEN_FILES: Final = 1 << 20
"""Some runtimes have a hard limit of a billion, and daemons close each possible descriptor before they fork."""


class Supervisor:
    """Runs what `command` gives; `look_after` is called every `interval` seconds and may ask for a new start.

    `started` is called after each start of the daemon, and `stopping` before a signal is passed on to it.
    """

    def __init__(
        self,
        command: Callable[[], Sequence[str]],
        look_after: Callable[[], bool] = lambda: False,
        *,
        interval: float = 5.0,
        started: Callable[[], None] = lambda: None,
        stopping: Callable[[], None] = lambda: None,
    ) -> None:
        self._started = started
        self._stopping = stopping
        self._command = command
        self._look_after = look_after
        self._interval = interval
        self._process: subprocess.Popen[bytes] | None = None
        self._ending = False

    def run(self) -> int:
        """Returns the daemon's exit status when it ends by itself or by a signal. Raises ToolError before its start."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._stop)
        # containerd 2 starts containers with a soft limit of 1024 files, less than a database has clients.
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, _OPEN_FILES), hard))
        while True:
            self._process = None
            command = self._command()
            self._process = subprocess.Popen(command)
            self._started()
            again = self._watch(self._process)
            if self._ending:
                return 0
            if not again:
                say(f"{command[0]} ended with status {self._process.returncode}")
                return self._process.returncode or 1

    def _watch(self, process: subprocess.Popen[bytes]) -> bool:
        """Until the process has ended; returns whether it is to start again."""
        while True:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(self._interval)
                return False
            try:
                if self._look_after() and not self._ending:
                    process.terminate()
                    process.wait()
                    return True
            except ToolError as error:
                say(f"looking after {process.args[0]!s}: {error}")  # type: ignore[index]

    def _stop(self, _signal: int, _frame: FrameType | None) -> None:
        self._ending = True
        if self._process is None:
            raise SystemExit(0)
        if self._process.poll() is None:
            try:
                self._stopping()
            finally:
                self._process.terminate()


def wait_for(what: str, ready: Callable[[], T], pause: float = 0.2, seconds: float = math.inf) -> T:
    """Ask again until nothing is in the way, and return the answer; says every minute what is.

    Whoever ends instead is started again by the kubelet, but after a pause that grows to minutes.
    Raises ToolError after `seconds`.
    """
    started = time.monotonic()
    told = started - 50
    while True:
        try:
            return ready()
        except ToolError as error:
            now = time.monotonic()
            if now - started > seconds:
                raise
            if now - told > 60:
                told = now
                say(f"waiting for {what}: {error}")
        time.sleep(pause)

"""Runs one daemon in a container and checks it periodically.

If the daemon exits, the container exits with the same status, unless the supervisor requested a restart. SIGTERM is
forwarded only to the daemon, so ovn-controller leaves its chassis and flows in place.
"""

from __future__ import annotations

import contextlib
import math
import os
import resource
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import FrameType
from typing import Final, TypeVar

from ovnbridge.ovn import malloc
from ovnbridge.ovn.control import listens
from ovnbridge.ovn.tools import ToolError, log_line

T = TypeVar("T")
_OPEN_FILES: Final = 1 << 20
"""The cap on open files. Some runtimes allow a billion, and daemons close every possible descriptor before forking."""


class Supervisor:
    """Runs the command line that `command` returns.

    `look_after` is called every `interval` seconds and returns True to restart the daemon. `started` is called after
    each start, and `stopping` before a signal is forwarded.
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
        """Run the daemon and return the container's exit status. Raises ToolError if the preparation fails."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._stop)
        # containerd 2 sets a soft limit of 1024 open files, which is fewer than a database may have clients.
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, _OPEN_FILES), hard))
        while True:
            self._process = None
            command = self._command()
            self._process = subprocess.Popen(command, env=os.environ | malloc.environment(command[0]))
            with _linked_by_pid(command, self._process.pid):
                self._started()
                again = self._watch(self._process)
            if self._ending:
                return 0
            if not again:
                log_line(f"{command[0]} ended with status {self._process.returncode}")
                return self._process.returncode or 1

    def _watch(self, process: subprocess.Popen[bytes]) -> bool:
        """Wait until the process exits, and return whether to restart it."""
        while not _ends_within(process, self._interval):
            try:
                if self._look_after() and not self._ending:
                    process.terminate()
                    process.wait()
                    return True
            except ToolError as error:
                log_line(f"cannot check {process.args[0]!s}: {error}")  # type: ignore[index]
        return False

    def _stop(self, _signal: int, _frame: FrameType | None) -> None:
        self._ending = True
        if self._process is None:
            raise SystemExit(0)
        if self._process.poll() is None:
            try:
                self._stopping()
            finally:
                self._process.terminate()


def _ends_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    """Wait for a process. With a time limit, `Popen.wait` would wake twenty times a second."""
    with contextlib.suppress(OSError):  # It has ended, or the runtime's seccomp profile is older than this call.
        ended = os.pidfd_open(process.pid)
        try:
            if not select.select([ended], [], [], seconds)[0]:
                return False
        finally:
            os.close(ended)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(seconds)
    return process.returncode is not None


@contextlib.contextmanager
def _linked_by_pid(command: Sequence[str], pid: int) -> Iterator[None]:
    """Make `ovs-appctl -t DAEMON` work while the daemon runs.

    That command reads `DAEMON.pid`, and connects to `DAEMON.PID.ctl` beside it. The socket itself has a name without
    the PID, so that other containers find it.
    """
    options = dict(word.split("=", 1) for word in command if "=" in word)
    if "--pidfile" not in options or "--unixctl" not in options:
        yield
        return
    pid_file = Path(options["--pidfile"])
    link = pid_file.with_suffix(f".{pid}.ctl")
    try:
        for earlier in pid_file.parent.glob(f"{pid_file.stem}.*.ctl"):
            if earlier.is_symlink() or not listens(earlier):
                earlier.unlink(missing_ok=True)
        link.symlink_to(options["--unixctl"])
    except OSError as error:
        log_line(f"ovs-appctl needs `-t {options['--unixctl']}`, because the link to that socket failed: {error}")
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            link.unlink()


def wait_for(what: str, ready: Callable[[], T], pause: float = 0.2, seconds: float = math.inf) -> T:
    """Call `ready` until it stops raising ToolError, and return its result. Log the error once a minute.

    This is faster than exiting, because the kubelet's restart backoff grows to minutes. Raises ToolError after
    `seconds`.
    """
    started = time.monotonic()
    logged = started - 50
    while True:
        try:
            return ready()
        except ToolError as error:
            now = time.monotonic()
            if now - started > seconds:
                raise
            if now - logged > 60:
                logged = now
                log_line(f"waiting for {what}: {error}")
        time.sleep(pause)

"""The supervisor's child processes. Each runs in the foreground, logs to a file, and is stopped by pid.

A daemon that exits is not restarted unless it is marked `revived`, so `lab status` shows the failure.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.forking.client import ForkedProcess, can_fork, fork

SLOWDOWN = float(os.environ.get("OVNBRIDGE_LAB_SLOWDOWN", "1"))
"""A factor for the lab's timeouts. `tools/user-mode-linux` and `tools/emulated` set it, because a guest is slower."""
EXIT_SUFFIX = ".exit"
"""A file with this suffix is beside the log of a daemon that has ended by itself, until the daemon starts again."""
_STOP_GRACE = 5.0 * SLOWDOWN
_TAIL_BYTES = 4096
_CRASHES = (-signal.SIGABRT, -signal.SIGSEGV, 256 - signal.SIGABRT, 256 - signal.SIGSEGV)
"""The exit status after a crash: of a daemon, and of its supervisor."""
_UNCATCHABLE = (signal.SIGKILL, signal.SIGSTOP, signal.SIGCONT)
_Process = asyncio.subprocess.Process | ForkedProcess


class Component:
    """One daemon of the lab."""

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        *,
        log: Path,
        environment: Mapping[str, str] | None = None,
        before: Callable[[], None] | None = None,
        revived: bool = False,
        supervises: bool = False,
    ) -> None:
        """With `revived`, the daemon is restarted after a crash, as Open vSwitch's scripts do.

        `supervises` means that the daemon is a child of the command. A signal that cannot be forwarded goes to both.
        """
        self.name = name
        self.command = tuple(command)
        self.log = log
        self.fork_server = ""
        """The socket of a fork server for the first start, if the daemon is written in Python."""
        self._environment = dict(environment or {})
        self._before = before
        self._revived = revived
        self._supervises = supervises
        self._watcher: asyncio.Task[None] | None = None
        self._process: _Process | None = None
        self._ended = "never started"
        self._is_signalled = False

    @property
    def pid(self) -> int | None:
        """The pid inside the lab's pid namespace, while the daemon runs."""
        process = self._process
        return process.pid if process is not None and process.returncode is None else None

    @property
    def state(self) -> str:
        """`running`, or a description of how it exited."""
        process = self._process
        if process is None:
            return self._ended
        if process.returncode is None:
            return "running"
        if process.returncode < 0:
            return f"ended by {signal.Signals(-process.returncode).name}"
        return f"ended with status {process.returncode}"

    @property
    def has_failed(self) -> bool:
        """Whether the daemon has ended although the lab has sent it no signal."""
        return self._process is not None and self.pid is None and not self._is_signalled

    async def start(self) -> None:
        if self.pid is not None:
            return
        if self._before is not None:
            self._before()
        with self.log.open("ab") as log:
            self._process = await self._spawn(log.fileno())
        self._is_signalled = False
        self.log.with_suffix(EXIT_SUFFIX).unlink(missing_ok=True)
        self._watcher = asyncio.create_task(self._watch(self._process))

    async def _spawn(self, log: int) -> _Process:
        environment = {**os.environ, **self._environment}
        if self.fork_server and self._process is None and can_fork(self.command):
            return await fork(self.fork_server, self.command, log, environment)
        return await asyncio.create_subprocess_exec(
            *self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, start_new_session=True
        )

    async def _watch(self, process: _Process) -> None:
        """Wait for the process to exit. Restart it if it is revived, or record an exit that the lab did not cause."""
        status = await process.wait()
        if process is not self._process:
            return
        if self._revived and status in _CRASHES:
            await self.start()
        elif self.has_failed:
            self.log.with_suffix(EXIT_SUFFIX).write_text(str(self.exit_error()))

    async def kill(self, number: int) -> None:
        """Send a signal. After SIGKILL, wait for the process to exit."""
        process = self._process
        if process is None or process.returncode is not None:
            raise LabError(f"{self.name} does not run: {self.state}")
        self._is_signalled = True
        if self._supervises and number in _UNCATCHABLE:
            os.killpg(process.pid, number)
        else:
            process.send_signal(number)
        if number == signal.SIGKILL:
            await process.wait()

    async def stop(self) -> None:
        """Send SIGTERM, and SIGKILL after a grace period."""
        self._is_signalled = True
        process = self._process
        if process is None or process.returncode is not None:
            return
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        try:
            async with asyncio.timeout(_STOP_GRACE):
                await process.wait()
        except TimeoutError:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # as in a container, a daemon ends with its supervisor
            await process.wait()

    async def wait(self) -> str:
        """Wait for the process to exit, and return its state."""
        if self._process is not None:
            await self._process.wait()
        return self.state

    def exit_error(self) -> LabError:
        """Return the error for a daemon that should run: how it ended, and the end of its log."""
        return LabError(f"{self.name} {self.state}:\n{self.tail()}")

    def tail(self) -> str:
        """Return the end of the log, for an error message."""
        if not self.log.exists():
            return "(no log)"
        with self.log.open("rb") as log:
            log.seek(max(0, self.log.stat().st_size - _TAIL_BYTES))
            return log.read().decode(errors="replace").strip()


@dataclass(frozen=True)
class Completed:
    """The result of a finished command."""

    returncode: int
    stdout: str
    stderr: str


async def complete(
    command: Sequence[str],
    *,
    stdin: str | None = None,
    timeout: float = 10,
    environment: Mapping[str, str] | None = None,
) -> Completed:
    """Run a command to completion. On timeout or cancellation, its whole process group is killed."""
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=subprocess.DEVNULL if stdin is None else subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        env={**os.environ, **(environment or {})},
        start_new_session=True,
    )
    try:
        async with asyncio.timeout(timeout * SLOWDOWN):
            out, error = await process.communicate(None if stdin is None else stdin.encode())
    except TimeoutError:
        raise LabError(f"{' '.join(command)}: timed out after {timeout * SLOWDOWN:g} s") from None
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            await process.wait()
    assert process.returncode is not None
    return Completed(process.returncode, out.decode(errors="replace"), error.decode(errors="replace"))


async def run(
    *command: str, stdin: str | None = None, environment: Mapping[str, str] | None = None, timeout: float = 30
) -> str:
    """Run a short command and return its output. Raises LabError with its error output."""
    found = await complete(command, stdin=stdin, timeout=timeout, environment=environment)
    if found.returncode:
        raise LabError(f"{' '.join(command)}: {found.stderr.strip() or f'status {found.returncode}'}")
    return found.stdout


async def wait_ready(missing: Callable[[], Awaitable[Collection[str]]], timeout: float, logs: Path) -> None:
    """Wait until `missing` returns nothing. Raises LabError with the remaining names after `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while names := await missing():
        if time.monotonic() > deadline:
            raise LabError(f"not ready after {timeout:g} s: {', '.join(sorted(names))}; see {logs}")
        await asyncio.sleep(0.05)


async def wait_for_socket(path: Path, component: Component, timeout: float = 20) -> None:
    """Wait until a unix socket accepts connections. Raises LabError if its daemon exits first."""
    async with asyncio.timeout(timeout):
        while True:
            with contextlib.suppress(OSError):
                _, writer = await asyncio.open_unix_connection(str(path))
                writer.close()
                return
            if component.pid is None:
                raise component.exit_error()
            await asyncio.sleep(0.01)

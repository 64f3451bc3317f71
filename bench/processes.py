"""Child processes with their CPU and memory use from /proc, and the load that other processes put on the host.

Each child has a parent-death signal (setpriv), writes its output to a file, and is stopped by pid.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

GUARD = ("setpriv", "--pdeathsig", "KILL")
_PATHS = [str(Path(__file__).resolve().parent.parent), *filter(None, [os.environ.get("PYTHONPATH")])]
_TICKS = os.sysconf("SC_CLK_TCK")


class BenchError(RuntimeError):
    """The bench cannot continue."""


class Child:
    """One child process."""

    def __init__(self, name: str, command: Sequence[str], log: Path, environment: Mapping[str, str] | None = None):
        self.name = name
        self.log = log
        self._offset = log.stat().st_size if log.exists() else 0
        with log.open("ab") as output:
            self._process = subprocess.Popen(
                (*GUARD, *command),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**os.environ, "PYTHONPATH": os.pathsep.join(_PATHS), **(environment or {})},
                start_new_session=True,
            )
        self.started = time.monotonic()

    @property
    def pid(self) -> int:
        """The process id. setpriv execs the command, so this is the command's."""
        return self._process.pid

    def check(self) -> None:
        """Raise BenchError if the process has exited."""
        if self._process.poll() is not None:
            raise BenchError(f"{self.name} ended with {self._process.returncode}:\n{self.output()[-3000:]}")

    def output(self) -> str:
        """Return the process's output since it started."""
        with self.log.open("rb") as log:
            log.seek(self._offset)
            return log.read().decode(errors="replace")

    def cpu(self) -> float:
        """Return the user and system CPU seconds of all threads."""
        return cpu_seconds(self.pid)

    def memory(self, field: str = "VmRSS") -> float:
        """Return the resident memory in MiB; `VmHWM` gives the peak."""
        return resident(self.pid, field)

    async def stop(self, number: int = signal.SIGTERM, patience: float = 10.0) -> None:
        """Send a signal, and SIGKILL after `patience` seconds."""
        for signum, wait in ((number, patience), (signal.SIGKILL, 10.0)):
            if self._process.poll() is not None:
                return
            self._process.send_signal(signum)
            try:
                await until(lambda: _true(self._process.poll() is not None), f"end of {self.name}", wait, 0.02)
            except BenchError:
                continue


async def _true(value: Any) -> Any:
    return value


def resident(pid: int, field: str = "VmRSS") -> float:
    """Return a process's resident memory in MiB."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(field + ":"):
            return int(line.split()[1]) / 1024
    return 0.0


def cpu_seconds(pid: int) -> float:
    """Return the CPU seconds of a process. Live threads are exact; exited ones have only tick resolution."""
    total = 0
    try:
        for task in os.listdir(f"/proc/{pid}/task"):
            total += int(Path(f"/proc/{pid}/task/{task}/schedstat").read_text().split()[0])
    except (FileNotFoundError, ProcessLookupError, IndexError):
        pass
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return max(total / 1e9, (int(fields[11]) + int(fields[12])) / _TICKS)


async def until(
    condition: Callable[[], Awaitable[Any]], what: str, deadline: float = 30.0, interval: float = 0.05
) -> Any:
    """Poll an external condition until it holds. Raises BenchError at the deadline."""
    ends = time.monotonic() + deadline
    while not (result := await condition()):
        if time.monotonic() > ends:
            raise BenchError(f"{what} did not happen within {deadline:g} s")
        await asyncio.sleep(interval)
    return result


def free_port() -> int:
    """Return a currently unused TCP port."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


class Machine:
    """Measures the CPU use of unrelated processes, which adds noise to the results."""

    def __init__(self) -> None:
        self._busy = _busy_seconds()
        self._time = time.monotonic()
        self._own_seconds = _own_seconds()

    def foreign(self) -> float:
        """Return the fraction of the host's CPUs that other processes used since this object was created."""
        elapsed = max(time.monotonic() - self._time, 1e-3) * (os.cpu_count() or 1)
        own = _own_seconds() - self._own_seconds
        return max(0.0, (_busy_seconds() - self._busy - own) / elapsed)


def _busy_seconds() -> float:
    fields = [int(field) for field in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]]
    return (sum(fields) - fields[3] - fields[4]) / _TICKS


def _own_seconds() -> float:
    """Return the CPU seconds of this process and all its descendants, including reaped ones."""
    parents: dict[int, int] = {}
    used: dict[int, float] = {}
    for entry in os.listdir("/proc"):
        if entry.isdigit():
            try:
                fields = Path(f"/proc/{entry}/stat").read_text().rpartition(")")[2].split()
            except (FileNotFoundError, ProcessLookupError):
                continue
            parents[int(entry)] = int(fields[1])
            used[int(entry)] = sum(int(field) for field in fields[11:15]) / _TICKS
    me = os.getpid()
    total = 0.0
    for pid, seconds in used.items():
        ancestor = pid
        while ancestor not in (0, 1, me):
            ancestor = parents.get(ancestor, 0)
        if ancestor == me:
            total += seconds
    return total


def calibrate() -> float:
    """Return the milliseconds that a fixed Python workload takes, to compare hosts and runs."""
    started = time.thread_time()
    table: dict[str, int] = {}
    for number in range(200_000):
        table[str(number)] = number
    return (time.thread_time() - started) * 1000

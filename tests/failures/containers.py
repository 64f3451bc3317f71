"""Runs a command on a machine of a lab as the kubelet runs a container: it starts again whenever it exits."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from pathlib import Path

RESTART_SECONDS = 2


class Container:
    """`prefix` enters the namespaces. `probed` means that the chart gives the container a readiness probe."""

    def __init__(self, prefix, command, environment, log, *, probed=True):
        self.prefix = prefix
        self.command = command
        self.environment = environment
        self.hung = False
        self._log = log
        self._probed = probed
        self._process = None
        self._task = None

    @property
    def ready(self):
        runs = self._process is not None and self._process.returncode is None
        return runs and not (self.hung and self._probed)

    def start(self):
        self._task = self._task or asyncio.create_task(self._keep_running())

    async def kill(self):
        """Kill all processes, and do not start them again until `start`."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        self._task = None

    async def restart(self):
        await self.kill()
        self.start()

    def pid(self, program=""):
        """Return the process with this name, or else the container's first process."""
        pids = _descendants(self._process.pid)
        return next(pid for pid in pids if not program or Path(f"/proc/{pid}/comm").read_text().strip() == program)

    def send(self, pid, number):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
        if number != signal.SIGSTOP:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, signal.SIGCONT)  # nsenter stops itself when its child stops

    async def _keep_running(self):
        while True:
            variables = (f"{name}={value}" for name, value in self.environment.items())
            with self._log.open("ab") as log:
                self._process = await asyncio.create_subprocess_exec(
                    *self.prefix, "env", *variables, *self.command, stdout=log, stderr=log, start_new_session=True
                )
            try:
                await self._process.wait()
            finally:
                await self._kill_processes()
            await asyncio.sleep(RESTART_SECONDS)

    async def _kill_processes(self):
        while self._process.returncode is None:
            for pid in _descendants(self._process.pid):
                self.send(pid, signal.SIGKILL)
            await asyncio.sleep(0.05)


def _descendants(pid):
    """Return the descendants of a process, parents first."""
    children = []
    with contextlib.suppress(OSError):
        for listing in Path(f"/proc/{pid}/task").glob("*/children"):
            children += map(int, listing.read_text().split())
    return [descendant for child in children for descendant in (child, *_descendants(child))]

"""Reads the CPU and memory of the chain's processes, and ovn-northd's recomputes from its log."""

from __future__ import annotations

import asyncio
import re
import time
from collections import Counter
from collections.abc import Awaitable, Mapping
from pathlib import Path
from typing import NamedTuple

from bench.processes import BenchError, cpu_seconds, resident

_RECOMPUTE = re.compile(r"node: (\w+), recompute \(([^)]*)\) took (\d+)ms")
_WINDOW = 0.6
_IDLE_SHARE = 0.1


class Cost(NamedTuple):
    """The CPU seconds by process, and the number and the wall seconds of northd's recomputes by "node: cause"."""

    cpu: dict[str, float]
    recomputes: Counter[str]
    recompute_seconds: dict[str, float]

    @property
    def full_runs(self) -> int:
        """How often northd has recomputed all logical flows."""
        return sum(count for cause, count in self.recomputes.items() if cause.startswith("lflow:"))


class Meter:
    """Observes the processes of one cluster. northd must log `inc_proc_eng` at the level dbg."""

    def __init__(self, pids: Mapping[str, int], northd_log: Path, deadline: float) -> None:
        self.pids = dict(pids)
        self._log = northd_log
        self._deadline = deadline

    def cpu(self) -> dict[str, float]:
        if ended := [name for name, pid in self.pids.items() if not Path(f"/proc/{pid}").exists()]:
            raise BenchError(f"exited: {', '.join(ended)}")
        return {name: cpu_seconds(pid) for name, pid in self.pids.items()}

    def memory(self) -> dict[str, float]:
        return {name: resident(pid) for name, pid in self.pids.items()}

    async def idle(self) -> None:
        """Wait until no process is runnable, and none but ovs-vswitchd, which polls, has been busy for a while."""
        ends = time.monotonic() + self._deadline
        watched = {name: pid for name, pid in self.pids.items() if not name.endswith("vswitchd")}
        while time.monotonic() < ends:
            before = self.cpu()
            await asyncio.sleep(_WINDOW)
            after = self.cpu()
            if all(
                after[name] - before[name] < _IDLE_SHARE * _WINDOW and _sleeps(pid) for name, pid in watched.items()
            ):
                return
        raise BenchError(f"the cluster is still busy after {self._deadline:g} s")

    async def settled(self) -> None:
        """Wait until a long change has ended. Between two of its steps, all processes can be idle for a moment."""
        for _ in range(3):
            await self.idle()

    async def cost(self, work: Awaitable[object]) -> Cost:
        """Return what some work costs, until all processes are idle again."""
        before, offset = self.cpu(), self._log.stat().st_size
        await work
        await self.idle()
        used = {name: seconds - before[name] for name, seconds in self.cpu().items()}
        found = Cost(used, Counter(), {})
        with self._log.open(errors="replace") as log:
            log.seek(offset)
            for node, cause, milliseconds in _RECOMPUTE.findall(log.read()):
                key = f"{node}: {cause}"
                found.recomputes[key] += 1
                found.recompute_seconds[key] = found.recompute_seconds.get(key, 0) + int(milliseconds) / 1000
        return found


def _sleeps(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "S"

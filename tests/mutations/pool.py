"""Starts workers, and gives each the next job when it is free."""

from __future__ import annotations

import os
import queue
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Self, TypeVar

from tests.mutations.worker import Worker

Job = TypeVar("Job")
Result = TypeVar("Result")

LOG = Path("build/mutations/log")


class Pool:
    """Workers that have collected these files."""

    def __init__(self, size: int, package: str, files: Iterable[str], *, records: bool) -> None:
        self._threads = ThreadPoolExecutor(size)
        self._free: queue.SimpleQueue[Connection] = queue.SimpleQueue()
        self._workers: dict[Connection, subprocess.Popen[bytes]] = {}
        settings = (package, sorted(files), records)
        for _ in range(size):
            ours, theirs = Pipe()
            command = [sys.executable, "-m", __name__, str(theirs.fileno())]
            with theirs, LOG.open("a") as log:
                self._workers[ours] = subprocess.Popen(
                    command, pass_fds=[theirs.fileno()], stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )
            ours.send(settings)
            self._free.put(ours)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._workers.values():
            process.kill()
            process.wait()
        self._threads.shutdown(cancel_futures=True)
        for pipe in self._workers:
            pipe.close()

    def call(self, method: Callable[..., Result], *arguments: Any) -> Result:
        """Call a method of `Worker` in a free worker."""
        pipe = self._free.get()
        try:
            pipe.send((method, *arguments))
            result: Result = pipe.recv()
        except (EOFError, OSError):
            raise SystemExit(f"a worker has ended: see {LOG}") from None
        finally:
            self._free.put(pipe)
        return result

    def map(self, function: Callable[[Job], Result], jobs: Iterable[Job]) -> Iterator[Result]:
        return self._threads.map(function, jobs)


def _serve(pipe: Connection) -> None:
    os.set_inheritable(pipe.fileno(), False)
    package, files, records = pipe.recv()
    Worker(package, records=records).serve(files, pipe)


if __name__ == "__main__":
    _serve(Connection(int(sys.argv[1])))

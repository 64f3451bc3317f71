"""A process that has imported the product and collected tests, and forks for each run of some of them."""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Generator, Iterator
from multiprocessing import Pipe
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

from tests.mutations import patching, sandbox, session
from tests.mutations.lines import Line, Recorder
from tests.mutations.mutants import Mutant
from tests.mutations.session import FAILED, Outcome, seconds_without_queueing

LONGEST_TEST_SECONDS = 30
TOO_LONG = f"takes more than {LONGEST_TEST_SECONDS} s"
_IMPORT_SECONDS = 20
_AFTER_IMPORT = "import sys, tests.mutations.session as s; s.run_after_import(int(sys.argv[1]), sys.argv[2:])"


class Trial(NamedTuple):
    """Tests to run until one fails, with their time limits. Without a mutant, they run on the product as it is."""

    limits: dict[str, float]
    mutant: Mutant | None = None
    needs_import: bool = False
    constants: tuple[str, ...] = ()


class Worker:
    def __init__(self, package: str, *, records: bool) -> None:
        sandbox.enter_copy_of([package, "tests"])
        sys.dont_write_bytecode = True  # Python would take one mutant's bytecode for the next of the same size.
        os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
        os.environ["HYPOTHESIS_STORAGE_DIRECTORY"] = "/tmp/hypothesis"
        os.environ.pop("OVNBRIDGE_ONLY_LISTED_SKIPS", None)
        self._recorder = Recorder(package) if records else None
        for path in sorted(Path(package).rglob("*.py")):
            if path.name == "__main__.py":
                continue
            with contextlib.suppress(ImportError):  # an optional dependency
                importlib.import_module(patching.module_name(str(path)))
        self._lines_on_import = self._recorder.take() if self._recorder else set()
        self._items: session.Items = {}
        self._functions: patching.Functions = {}

    def serve(self, files: list[str], pipe: Connection) -> None:
        """Answer requests, each a method and its arguments, until the pipe closes."""

        def answer(items: session.Items) -> None:
            self._items = items
            self._functions = patching.live_functions()
            with contextlib.suppress(EOFError):
                while True:
                    method, *arguments = pipe.recv()
                    pipe.send(method(self, *arguments))

        if files:
            session.with_collected(files, answer)
        else:
            answer({})

    def lines_on_import(self) -> set[Line]:
        return self._lines_on_import

    def record(self, file: str) -> list[Outcome]:
        """Run the tests of a file, and return the lines of each."""
        outcomes = []
        remaining = []
        for test, item in self._items.items():
            if session.file_of(test) != file:
                continue
            if any(map(item.get_closest_marker, session.LONG_MARKERS)):
                outcomes.append(Outcome(test, "is no part of CI"))
            else:
                remaining.append(test)

        def run(pipe: Connection) -> None:
            assert self._recorder
            self._recorder.take()
            session.run_tests([self._items[test] for test in remaining], pipe, self._recorder)

        while remaining:
            finished = list(_outcomes(run, dict.fromkeys(remaining, LONGEST_TEST_SECONDS)))
            outcomes += finished
            del remaining[: len(finished)]
        return outcomes

    def first_failure(self, trial: Trial) -> str:
        """Return the first test that fails or exceeds its limit, or ""."""
        limits = dict(trial.limits)
        if trial.needs_import:
            limits[next(iter(limits))] += _IMPORT_SECONDS
        with _written(trial.mutant), contextlib.closing(_outcomes(lambda pipe: self._try(trial, pipe), limits)) as run:
            return next((outcome.test for outcome in run if outcome.problem in (FAILED, TOO_LONG)), "")

    def _try(self, trial: Trial, pipe: Connection) -> None:
        if trial.needs_import or not self._patch(trial):
            os.set_inheritable(pipe.fileno(), True)
            os.execv(sys.executable, [sys.executable, "-c", _AFTER_IMPORT, str(pipe.fileno()), *trial.limits])
        session.run_tests([self._items[test] for test in trial.limits], pipe)

    def _patch(self, trial: Trial) -> bool:
        if trial.mutant is None:
            return True
        mutated = Path(trial.mutant.path).read_bytes()
        if trial.constants:
            patching.replace_constants(trial.mutant.path, mutated, trial.constants)
            return True
        try:
            patching.replace_function(trial.mutant, mutated, self._functions)
        except ValueError:
            return False
        return True


@contextlib.contextmanager
def _written(mutant: Mutant | None) -> Iterator[None]:
    """Put a mutant into the worker's copy of the sources, for the processes that a test starts."""
    if mutant is None:
        yield
        return
    path = Path(mutant.path)
    source = path.read_bytes()
    status = path.stat()
    path.write_bytes(mutant.applied_to(source))
    os.utime(path, (0, 0))  # Python compares the time with that in the original's bytecode.
    try:
        yield
    finally:
        path.write_bytes(source)
        os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


def _outcomes(run: Callable[[Connection], None], limits: dict[str, float]) -> Generator[Outcome, None, None]:
    """Yield an outcome for each test, up to one that exceeds its limit or ends the process."""
    receiver, sender = Pipe(duplex=False)
    with receiver, sandbox.forked(lambda: run(sender)) as child:
        sender.close()
        for test, limit in limits.items():
            deadline = seconds_without_queueing(child) + limit
            while not receiver.poll(0.2):
                if seconds_without_queueing(child) > deadline:
                    yield Outcome(test, TOO_LONG)
                    return
            try:
                yield receiver.recv()
            except EOFError:
                yield Outcome(test, FAILED)
                return

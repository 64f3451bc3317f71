"""Collects tests once, and runs them in any order. Each test's outcome goes through a pipe as soon as it is known."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Generator, Iterable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import pytest

from tests.mutations.lines import Line, Recorder

LONG_MARKERS = ("slow", "real_kubernetes", "real_nodes")
FAILED = "failed"
Items = dict[str, pytest.Item]
_OPTIONS = (
    *("--quiet", "--tb=no", "--assert=plain", "--timeout=0", "--continue-on-collection-errors"),
    *("-p", "no:cacheprovider", "--disable-warnings"),
)


class Outcome(NamedTuple):
    test: str
    problem: str = ""
    """`FAILED`, or another reason why the test has not passed."""
    seconds: float = 0
    shared_seconds: float = 0
    """The time of the fixtures that it shares with other tests."""
    lines: frozenset[Line] = frozenset()


def seconds_without_queueing(process: int | str = "self") -> float:
    """Return a clock that stands while a process waits for a processor, so that a busy host fails no time limit."""
    queued_nanoseconds = int(Path(f"/proc/{process}/schedstat").read_text().split()[1])
    return time.monotonic() - queued_nanoseconds / 1e9


def with_collected(files: Iterable[str], action: Callable[[Items], object]) -> None:
    """Call a function with the tests of these files, in place of pytest's loop."""

    class Loop:
        @pytest.hookimpl(tryfirst=True)
        def pytest_runtestloop(self, session: pytest.Session) -> bool:
            _skip_labs()
            action({item.nodeid: item for item in session.items})
            return True

    pytest.main([*_OPTIONS, *files], plugins=[Loop()])


def _skip_labs() -> None:
    """A lab needs many seconds for each mutant."""

    def skip(*_: object) -> NoReturn:
        pytest.skip("starts a lab")

    if lab := sys.modules.get("ovnbridge_lab.lab"):
        lab.Lab.start = skip


class _Observer:
    """Measures each test. The lines of a shared fixture count for all tests that use it."""

    def __init__(self, pipe: Connection, recorder: Recorder | None) -> None:
        self._pipe = pipe
        self._take_lines: Callable[[], set[Line]] = recorder.take if recorder else set
        self._stops_at_failure = recorder is None
        self._shared_lines: dict[str, set[Line]] = {}
        self._shared_seconds: dict[str, float] = {}
        self._lines: set[Line] = set()
        self._began = 0.0
        self._problem = ""

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Generator[None, object, object]:
        if fixturedef.scope == "function":
            return (yield)
        self._lines |= self._take_lines()
        began = seconds_without_queueing()
        try:
            return (yield)
        finally:
            seconds = seconds_without_queueing() - began
            self._began += seconds
            self._shared_seconds[fixturedef.argname] = seconds
            self._shared_lines.setdefault(fixturedef.argname, set()).update(self._take_lines())

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._problem = FAILED
            if self._stops_at_failure:
                self._pipe.send(Outcome(report.nodeid, FAILED))
        elif hasattr(report, "wasxfail"):
            self._problem = "is expected to fail"
        elif report.skipped and isinstance(report.longrepr, tuple):
            self._problem = report.longrepr[2].removeprefix("Skipped: ")

    def run(self, item: pytest.Item, following: pytest.Item | None) -> None:
        self._lines = set()
        self._problem = ""
        self._began = seconds_without_queueing()
        item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
        seconds = seconds_without_queueing() - self._began
        shared = self._shared_lines.keys() & getattr(item, "fixturenames", ())
        lines = self._lines.union(self._take_lines(), *(self._shared_lines[name] for name in shared))
        shared_seconds = sum(self._shared_seconds[name] for name in shared)
        self._pipe.send(Outcome(item.nodeid, self._problem, seconds, shared_seconds, frozenset(lines)))


def run_tests(items: list[pytest.Item], pipe: Connection, recorder: Recorder | None = None) -> None:
    observer = _Observer(pipe, recorder)
    items[0].config.pluginmanager.register(observer)
    for item, following in zip(items, [*items[1:], None]):
        observer.run(item, following)


def file_of(test: str) -> str:
    return test.partition("::")[0]


def run_after_import(descriptor: int, tests: list[str]) -> None:
    """Collect and run tests in a new interpreter. If a mutant makes their import fail, the pipe just closes."""
    pipe = Connection(descriptor)

    def run(items: Items) -> None:
        if next(iter(items.values())).session.testsfailed:
            return
        for test in [test for test in tests if test not in items]:
            pipe.send(Outcome(test, "has lost its parameter"))
        run_tests([items[test] for test in tests if test in items], pipe)

    with_collected(dict.fromkeys(map(file_of, tests)), run)

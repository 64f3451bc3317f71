"""Knows which tests run each line. A test file's record lasts until the file or a module that it runs changes."""

from __future__ import annotations

import functools
import pickle
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.mutations.lines import Line
from tests.mutations.mutants import digest
from tests.mutations.pool import Pool
from tests.mutations.progress import with_progress
from tests.mutations.session import FAILED, Outcome
from tests.mutations.worker import Worker

_RECORDS = Path("build/mutations/coverage")


class Test(NamedTuple):
    name: str
    file: str
    seconds: float
    shared_seconds: float


class _Record(NamedTuple):
    digests: dict[str, str]
    tests: list[Test]
    lines: dict[str, dict[int, int]]
    """For each module and line, a bit for each test that runs it."""
    left_out: dict[str, str]


@functools.cache
def digest_of_file(path: str) -> str:
    return digest(Path(path).read_bytes()) if Path(path).exists() else ""


def _record_path(file: str) -> Path:
    return _RECORDS / file.replace("/", ".")


def _current_record(file: str) -> _Record | None:
    if not _record_path(file).exists():
        return None
    record: _Record = pickle.loads(_record_path(file).read_bytes())
    is_current = all(digest_of_file(path) == known for path, known in record.digests.items())
    return record if is_current else None


def _record_of(file: str, outcomes: list[Outcome]) -> _Record:
    passed = [outcome for outcome in outcomes if not outcome.problem]
    lines: dict[str, dict[int, int]] = defaultdict(lambda: defaultdict(int))
    for index, outcome in enumerate(passed):
        for path, number in outcome.lines:
            lines[path][number] |= 1 << index
    modules = {path for outcome in outcomes for path, _ in outcome.lines}
    return _Record(
        digests={path: digest_of_file(path) for path in (file, *modules)},
        tests=[Test(outcome.test, file, outcome.seconds, outcome.shared_seconds) for outcome in passed],
        lines={path: dict(bits) for path, bits in lines.items()},
        left_out={outcome.test: outcome.problem for outcome in outcomes if outcome.problem}
        if outcomes
        else {file: FAILED},
    )


class Coverage:
    """Runs the test files that have no current record."""

    def __init__(self, package: str, files: list[str], workers: int) -> None:
        for path in (*map(str, Path(package).rglob("*.py")), *files):
            digest_of_file(path)  # Before the workers copy them, so that a later edit makes a record stale.
        self._records = {file: record for file in files if (record := _current_record(file))}
        stale = [file for file in files if file not in self._records]
        _RECORDS.mkdir(parents=True, exist_ok=True)
        with Pool(max(min(workers, len(stale)), 1), package, stale, records=True) as pool:
            self.lines_on_import = pool.call(Worker.lines_on_import)
            results = pool.map(lambda file: (file, pool.call(Worker.record, file)), stale)
            for file, outcomes in with_progress(results, len(stale), "test files recorded"):
                self._records[file] = _record_of(file, outcomes)
                if FAILED not in self._records[file].left_out.values():  # The cause may be in another file.
                    _record_path(file).write_bytes(pickle.dumps(self._records[file]))

    def tests_of(self, lines: Iterable[Line], files: Iterable[str] = ()) -> list[Test]:
        """Return the tests that run one of these lines, or are in one of these files."""
        lines = list(lines)
        tests = []
        for file, record in self._records.items():
            bits = -1 if file in files else 0
            for path, number in lines:
                if path in record.lines:
                    bits |= record.lines[path].get(number, 0)
            if bits:
                tests += [test for index, test in enumerate(record.tests) if bits >> index & 1]
        return tests

    def left_out(self) -> dict[str, str]:
        """Return the tests that have not passed, each with its reason."""
        return {test: reason for record in self._records.values() for test, reason in record.left_out.items()}

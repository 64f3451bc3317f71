"""Tries each mutant with the tests that are most likely to kill it, and remembers the verdicts.

A mutant stays killed while its function and the file of the test that killed it are unchanged. A survivor meets only
tests that it has not met in their present form. A test counts as a killer only if it also passes without a mutant.
"""

from __future__ import annotations

import functools
import json
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from tests.mutations.covering import Coverage, Test, digest_of_file
from tests.mutations.mutants import Mutant, digest
from tests.mutations.pool import Pool
from tests.mutations.progress import with_progress
from tests.mutations.readers import files_that_mention, readers_of
from tests.mutations.worker import Trial, Worker

_VERDICTS = Path("build/mutations/verdicts.jsonl")
_SECONDS_OF_ANY_TEST = 0.003
"""What pytest itself needs."""


class Verdict(NamedTuple):
    mutant: Mutant
    killer: str
    covering: int
    """The number of tests that run its line."""
    untried: int
    """Those of them for which there was no time."""


class _Plan(NamedTuple):
    mutant: Mutant
    tests: list[Test]
    needs_import: bool = False
    constants: tuple[str, ...] = ()


def _plan(mutant: Mutant, coverage: Coverage) -> _Plan:
    lines = [(mutant.path, number) for number in range(mutant.statement_line, mutant.lines.stop)]
    if mutant.function_line and coverage.lines_on_import.isdisjoint(lines):
        return _Plan(mutant, coverage.tests_of(lines))
    readers = readers_of(mutant.path, mutant.lines[0])
    tests = coverage.tests_of(readers.lines, readers.test_files)
    return _Plan(mutant, tests, not readers.constants, readers.constants)


@functools.cache
def _version(test: Test) -> str:
    return digest(test.name, digest_of_file(test.file))


@functools.cache
def _files_that_import(path: str) -> frozenset[str]:
    return frozenset(files_that_mention("tests", path))


def _time_limit(test: Test) -> float:
    return 2 + 3 * (test.seconds + test.shared_seconds)


def within_budget(tests: Iterable[Test], seconds: float) -> list[Test]:
    """Return the first test and the further ones that fit. A file's tests stay together, and share their fixtures."""
    by_file: dict[str, list[Test]] = {}
    for test in tests:
        cost = _SECONDS_OF_ANY_TEST + test.seconds + (0 if test.file in by_file else test.shared_seconds)
        if cost <= seconds or not by_file:
            by_file.setdefault(test.file, []).append(test)
            seconds -= cost
    return [test for chosen in by_file.values() for test in chosen]


class Trials:
    def __init__(self, seconds_per_mutant: float) -> None:
        self._seconds = seconds_per_mutant
        self._failed_with: dict[str, set[str]] = defaultdict(set)
        self._passed_with: dict[str, set[str]] = defaultdict(set)
        """For the key of each mutant, the versions of tests."""
        self._kills: dict[tuple[str, int], Counter[str]] = defaultdict(Counter)
        """For each function of a module, how many mutants each test has killed. Line 0 stands for the whole module."""
        self._passes_alone: dict[tuple[Test, bool], bool] = {}
        for line in _VERDICTS.read_text().splitlines() if _VERDICTS.exists() else ():
            key, has_failed, versions = json.loads(line)
            (self._failed_with if has_failed else self._passed_with)[key].update(versions)

    def unreliable_tests(self) -> list[str]:
        return [test.name for (test, _), passes in self._passes_alone.items() if not passes]

    def run(self, package: str, mutants: list[Mutant], coverage: Coverage, workers: int) -> list[Verdict]:
        verdicts = {}
        plans = []
        for mutant in mutants:
            plan = _plan(mutant, coverage)
            killer = next((test for test in plan.tests if _version(test) in self._failed_with[mutant.key]), None)
            if killer or not self._untried(plan, plan.tests):
                verdicts[mutant] = self._verdict(plan, killer)
            else:
                plans.append(plan)
        files = {test.file for plan in plans for test in plan.tests}
        with Pool(workers if plans else 1, package, files, records=False) as pool:
            for verdict in with_progress(
                pool.map(lambda plan: self._try(pool, plan), plans), len(plans), "mutants tried"
            ):
                verdicts[verdict.mutant] = verdict
        return [verdicts[mutant] for mutant in mutants]

    def _untried(self, plan: _Plan, tests: list[Test]) -> list[Test]:
        return [test for test in tests if _version(test) not in self._passed_with[plan.mutant.key]]

    def _verdict(self, plan: _Plan, killer: Test | None) -> Verdict:
        mutant = plan.mutant
        if killer:
            for line in (0, mutant.function_line, mutant.statement_line):
                self._kills[mutant.path, line][killer.name] += 1
        return Verdict(mutant, killer.name if killer else "", len(plan.tests), len(self._untried(plan, plan.tests)))

    def _most_promising_first(self, plan: _Plan) -> list[Test]:
        mutant = plan.mutant
        near = [self._kills[mutant.path, line] for line in (mutant.statement_line, mutant.function_line, 0)]
        importers = _files_that_import(mutant.path)

        def rank(test: Test) -> float:
            weight = 1 + sum(factor * (test.name in kills) for factor, kills in zip((100, 30, 10), near))
            weight += 10 * (test.file in importers)
            return (_SECONDS_OF_ANY_TEST + test.seconds + test.shared_seconds) / weight

        return sorted(plan.tests, key=rank)

    def _try(self, pool: Pool, plan: _Plan) -> Verdict:
        tests = self._untried(plan, within_budget(self._most_promising_first(plan), self._seconds))
        while tests := [test for test in tests if self._passes_alone.get((test, plan.needs_import), True)]:
            limits = {test.name: _time_limit(test) for test in tests}
            failed = pool.call(Worker.first_failure, Trial(limits, plan.mutant, plan.needs_import, plan.constants))
            if not failed:
                self._remember(plan.mutant, tests, has_failed=False)
                break
            killer = next(test for test in tests if test.name == failed)
            if self._is_reliable(pool, killer, plan.needs_import):
                self._remember(plan.mutant, [killer], has_failed=True)
                return self._verdict(plan, killer)
        return self._verdict(plan, None)

    def _is_reliable(self, pool: Pool, test: Test, needs_import: bool) -> bool:
        if (test, needs_import) not in self._passes_alone:
            trial = Trial({test.name: _time_limit(test)}, needs_import=needs_import)
            self._passes_alone[test, needs_import] = not pool.call(Worker.first_failure, trial)
        return self._passes_alone[test, needs_import]

    def _remember(self, mutant: Mutant, tests: list[Test], *, has_failed: bool) -> None:
        versions = list(map(_version, tests))
        (self._failed_with if has_failed else self._passed_with)[mutant.key].update(versions)
        with _VERDICTS.open("a") as file:
            file.write(json.dumps([mutant.key, has_failed, versions]) + "\n")

"""Plants one-line faults in the product, runs the tests that cover each, and prints the faults that survive.

**The problem.** A change has hundreds of mutants, and pytest needs seconds to start.

**The steps.** Each test runs once, and its lines are recorded (`covering.py`). A worker imports the product and
collects the tests. It forks for each mutant, puts it into the imported module (`patching.py`), and runs the tests of
that line until one fails (`trials.py`). Only code that runs on import may need a new interpreter (`readers.py`).

**The invariant.** A mutant changes no file of the host, and reaches none of its processes or sockets (`sandbox.py`).

**Example.** `if size > LIMIT` has the mutants `True`, `False` and `size >= LIMIT`. The last one survives until a test
has a size of exactly `LIMIT`. Records and verdicts are in `build/mutations`, so the next run tries only that new test.
"""

from __future__ import annotations

import argparse
import compileall
import os
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

from tests.mutations import lines, selection
from tests.mutations.covering import Coverage
from tests.mutations.groups import GROUPS
from tests.mutations.pool import LOG
from tests.mutations.session import FAILED
from tests.mutations.trials import Trials, Verdict

_LEFT_OUT = LOG.with_name("left-out")
_REASONS_SHOWN = 5


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.mutations", description=__doc__.partition("\n")[0])
    parser.add_argument("modules", nargs="*", help=f"modules, folders, or the groups {', '.join(GROUPS)}")
    parser.add_argument("--since", default="", metavar="COMMIT", help="only the lines that have changed since")
    parser.add_argument("--tests", nargs="+", default=["tests"], metavar="PATH", help="only these files and folders")
    parser.add_argument("--seconds", type=float, default=5, help="the time for the tests of one mutant")
    parser.add_argument("--sample", type=int, default=100, metavar="PERCENT", help="only a part of the mutants")
    parser.add_argument("--workers", type=int, default=len(os.sched_getaffinity(0)))
    parser.add_argument("--package", default="ovnbridge")
    return parser


def _test_files(paths: list[str]) -> list[str]:
    files = (file for path in map(Path, paths) for file in (path.rglob("test_*.py") if path.is_dir() else [path]))
    return sorted(set(map(str, files)))


def _print_survivors(verdicts: list[Verdict]) -> None:
    survivors = [verdict for verdict in verdicts if not verdict.killer]
    for mutant, _, covering, untried in sorted(
        survivors, key=lambda verdict: (verdict.mutant.path, verdict.mutant.start)
    ):
        note = f"  [{covering - untried} of {covering} tests]" if untried else "" if covering else "  [no test]"
        print(f"{mutant.path}:{mutant.lines[0]}: {mutant.difference}{note}")


def _print_scores(verdicts: list[Verdict]) -> None:
    by_module = defaultdict(list)
    for verdict in verdicts:
        by_module[verdict.mutant.path].append(verdict)
    for name, part in {**by_module, "in all": verdicts}.items():
        killed = sum(bool(verdict.killer) for verdict in part)
        print(f"== {killed:5} of {len(part):5} killed  {killed / len(part):4.0%}  {name}")


def _print_omissions(options: argparse.Namespace, verdicts: list[Verdict], left_out: dict[str, str]) -> None:
    if options.sample < 100:
        print(f"== this is a sample of about {options.sample} % of the mutants")
    if options.tests != ["tests"]:
        print(f"== left out: all tests but {' '.join(options.tests)}")
    reasons = Counter("fails without a mutant" if reason == FAILED else reason for reason in left_out.values())
    _LEFT_OUT.write_text("".join(f"{test}: {reason}\n" for test, reason in left_out.items()))
    if reasons:
        print(f"== left out: the {len(left_out)} tests in {_LEFT_OUT}, most often for these reasons")
    for reason, count in reasons.most_common(_REASONS_SHOWN):
        print(f"== {count:5}  {reason}")
    if unfinished := sum(1 for verdict in verdicts if verdict.untried and not verdict.killer):
        print(f"== {unfinished} survivors have met only the tests that fit into {options.seconds:g} s")


def main() -> None:
    parser = _parser()
    options = parser.parse_args()
    if not lines.IS_SUPPORTED or os.geteuid():
        parser.error("this needs root and Python 3.12 or newer: as root, run `make test-mutations`")
    names = options.modules or ([] if options.since else list(GROUPS))
    try:
        mutants = selection.sample(selection.chosen_mutants(options.package, names, options.since), options.sample)
    except (LookupError, subprocess.CalledProcessError) as error:
        parser.error(str(error))
    print(f"== {len(mutants)} mutants", file=sys.stderr)
    if not mutants:
        return
    LOG.parent.mkdir(parents=True, exist_ok=True)
    LOG.write_text("")
    for folder in (options.package, "tests"):
        compileall.compile_dir(os.path.abspath(folder), quiet=2)
    coverage = Coverage(options.package, _test_files(options.tests), options.workers)
    trials = Trials(options.seconds)
    verdicts = trials.run(options.package, mutants, coverage, options.workers)
    _print_survivors(verdicts)
    _print_scores(verdicts)
    _print_omissions(options, verdicts, coverage.left_out() | dict.fromkeys(trials.unreliable_tests(), FAILED))


if __name__ == "__main__":
    main()

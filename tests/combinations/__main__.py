"""Runs generated scenarios for a given time, and prints a reduced manifest for each failure."""

from __future__ import annotations

import argparse
import asyncio
import itertools
import logging
import random
import sys
import textwrap
import time

from tests.combinations import dense, earlier_commit, generator, reduction, report
from tests.combinations.known_faults import known_faults
from tests.combinations.runner import RECOVERY_SECONDS, Runner
from tests.combinations.steps import with_both_layouts

_SCENARIOS = {"dense": dense, "long": generator}
_REDUCTION_SECONDS = 8
"""How long a reduced scenario waits for allowed traffic."""


def parse_arguments():
    parser = argparse.ArgumentParser(prog="python -m tests.combinations", description=__doc__, allow_abbrev=False)
    parser.add_argument("--minutes", type=float, default=0, help="start scenarios for this long; 0 runs one seed")
    parser.add_argument("--seed", type=int, help="the first seed; the following numbers are next (default: random)")
    parser.add_argument(
        "--feature",
        action="append",
        default=[],
        type=generator.Feature,
        choices=list(generator.Feature),
        help="use these features in place of those that each seed draws",
    )
    parser.add_argument("--scenario", action="append", choices=list(_SCENARIOS), help="run only this kind of scenario")
    parser.add_argument("--nb-layout", choices=("large", "standard"), default="large", help="the layout during edits")
    parser.add_argument("--reduce-minutes", type=float, default=3, help="the time for reducing each failure")
    parser.add_argument(
        "--recovery-seconds", type=float, default=RECOVERY_SECONDS, help="how long allowed traffic may fail"
    )
    parser.add_argument("--commit", help="test the product of this commit; no fault then counts as known")
    parser.add_argument("--report-known", action="store_true", help="report known faults as failures too")
    parser.add_argument("--hold", metavar="TEXT", help="keep the lab up at the first failure whose name has this text")
    parser.add_argument("--verbose", action="store_true", help="print the duration of each step")
    return parser.parse_args()


async def search(options):
    """Return the number of different failures."""
    began = time.monotonic()
    reported = set()

    def is_expected(violation, cluster):
        is_known = not options.report_known and known_faults(violation, cluster)
        return bool(is_known) or violation.signature in reported

    first_seed = random.randrange(10**9) if options.seed is None else options.seed
    async with Runner(options.hold, options.nb_layout) as runner:
        for seed in itertools.count(first_seed):
            for kind in options.scenario or _SCENARIOS:
                source = _SCENARIOS[kind]
                features = tuple(options.feature) or source.features_of(seed)
                print(f"seed {seed}, {kind}, after {time.monotonic() - began:.0f} s: {', '.join(features)}", flush=True)
                steps = with_both_layouts(source.generate(seed, features))
                failures = await runner.run(steps, is_expected, options.recovery_seconds)
                new_failures = [failure for failure in failures if not is_expected(failure.violation, failure.cluster)]
                reported.update(failure.violation.signature for failure in new_failures)
                await print_failures(runner, seed, steps, new_failures, options.reduce_minutes)
            minutes = (time.monotonic() - began) / 60
            if minutes >= options.minutes:
                break
    print(f"{seed - first_seed + 1} seeds in {minutes:.1f} minutes, {len(reported)} different failures")
    return len(reported)


async def print_failures(runner, seed, steps, failures, reduce_minutes):
    # One fault often shows on many paths, so each symptom is reduced once.
    first_of_symptom = {}
    for failure in failures:
        violation = failure.violation
        print(f"FAILED seed {seed}, step {failure.step + 1}: {violation.signature}")
        print(f"  {violation.detail}", flush=True)
        first_of_symptom.setdefault(violation.symptom, failure)
    if reduce_minutes:
        for failure in first_of_symptom.values():
            await print_reduced(runner, steps[: failure.step + 1], failure.violation, reduce_minutes)


async def print_reduced(runner, steps, violation, minutes):
    deadline = time.monotonic() + 60 * minutes
    latest = violation

    def is_another(other, cluster):
        return other.signature != violation.signature

    async def still_fails(candidate):
        nonlocal latest
        for failure in await runner.run(candidate, is_another, _REDUCTION_SECONDS):
            if failure.violation.signature == violation.signature:
                latest = failure.violation
                return True
        return False

    reduced = await reduction.reduce(steps, still_fails, lambda: time.monotonic() < deadline)
    print(textwrap.indent(f"{latest.signature}\n{latest.detail}", "# "))
    print(report.scenario_text(reduced), "...", sep="\n", flush=True)


def main():
    options = parse_arguments()
    if options.commit:
        # The last value of an option counts.
        return earlier_commit.run_with_product_of(options.commit, [*sys.argv[1:], "--commit=", "--report-known"])
    logging.basicConfig(level=logging.INFO if options.verbose else logging.WARNING, format="  %(message)s")
    return 1 if asyncio.run(search(options)) else 0


if __name__ == "__main__":
    sys.exit(main())

"""Runs random steps of the state machine for a given time, and prints each violation with the steps before it."""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import time

from tests.combinations import earlier_commit
from tests.combinations.sequences import model
from tests.combinations.sequences.machine import Machine


def parse_arguments():
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__, allow_abbrev=False)
    parser.add_argument("--minutes", type=float, default=5, help="start steps for this long")
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="repeat the steps of an earlier run")
    parser.add_argument("--tools", action="store_true", help="also compare the flow records and `policy check`")
    parser.add_argument("--kube-proxy", help="use real nodes, with kube-proxy in this mode")
    parser.add_argument("--commit", help="test the product of this commit")
    return parser.parse_args()


async def search(options):
    """Return the number of steps with a violation."""
    real_nodes = (
        {"kubernetes": "real", "nodes_run": "containers", "kube_proxy": options.kube_proxy}
        if options.kube_proxy
        else {}
    )
    failed = 0
    async with Machine.started(compares_tools=options.tools, **real_nodes) as machine:
        end = time.monotonic() + 60 * options.minutes
        for number, step in enumerate(model.steps(options.seed), 1):
            print(f"{number}: {step.change}, paused: {step.paused or 'nothing'}", flush=True)
            if violations := await machine.run(step):
                failed += 1
                print(f"  FAILED in {machine.state}", *violations, sep="\n  ", flush=True)
            if time.monotonic() > end:
                break
    print(f"seed {options.seed}: {number} steps, {failed} with violations")
    return failed


def main():
    options = parse_arguments()
    if options.commit:
        return earlier_commit.run_with_product_of(options.commit, [*sys.argv[1:], "--commit="], __package__)
    return 1 if asyncio.run(search(options)) else 0


if __name__ == "__main__":
    sys.exit(main())

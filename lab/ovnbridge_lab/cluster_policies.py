"""Runs the network-policy-api's conformance tests on a lab with real nodes.

Usage: `python -m ovnbridge_lab.cluster_policies --ovs-root DIR`. The tests need ACL tiers (OVN 23.06 or newer), which
Debian 12 lacks. DIR is the root directory of a system with such an OVN. As in `conformance.py`, a file lists the tests
that must pass.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ovnbridge_lab.conformance import Passing, Result, ended, table
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import find_binaries
from ovnbridge_lab.lab import Lab

PROGRAM: Final = "network-policy-api.test"
KIND: Final = "policy.networking.k8s.io_clusternetworkpolicies.yaml"
FLAG: Final = "--enable-anp=true"
_ENDED = re.compile(r"^\x16?--- (PASS|FAIL|SKIP): TestClusterNetworkPolicy/([^/\s]+) \(([\d.]+)s\)", re.MULTILINE)
_OUTCOMES: Final = {"PASS": "passed", "FAIL": "failed", "SKIP": "skipped"}


async def run(lab: Lab, log: Path, focus: str = "", limit: float = 1200) -> list[Result]:
    """Run the tests whose names match `focus`. The lab's controller must have `FLAG`."""
    binaries = find_binaries(names=(PROGRAM,))
    if binaries is None:
        raise LabError("the tests are not built: run `kubernetes/build.sh conformance`")
    try:
        await lab.nbctl("--columns=tier", "list", "ACL")
    except LabError:
        raise LabError("this OVN has no ACL tiers, which the action Pass needs: give --ovs-root") from None
    await lab.apply(binaries / KIND)
    command = (
        *(*await lab.remote.in_machine("central"), "env", f"KUBECONFIG={lab.remote.paths.nodes_kubeconfig}"),
        # This format reports each test when it ends, so a timeout does not lose the earlier results.
        *(str(binaries / PROGRAM), "-test.v=test2json", f"-test.run=^TestClusterNetworkPolicy$/{focus}"),
        f"-test.timeout={limit:g}s",
    )
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(*command, stdout=output, stderr=output)
        try:
            await process.wait()
        finally:
            if process.returncode is None:
                process.terminate()
                await process.wait()
    found = list(results(log.read_text(errors="replace")))
    if not found:
        raise LabError(f"the tests did not run: see {log}")
    return found


def results(text: str) -> Iterator[Result]:
    """Parse the results of the finished tests from the program's output."""
    for outcome, name, seconds in _ENDED.findall(text):
        yield Result(f"[network-policy-api] {name}", _OUTCOMES[outcome], float(seconds), "")


async def _main(values: argparse.Namespace) -> int:
    lab = (
        await Lab.attach(values.lab)
        if values.lab
        else Lab(
            "cluster-policies",
            nodes=2,
            kubernetes="real",
            nodes_run="containers",
            ovs_root=values.ovs_root,
            controller_args=[FLAG],
        )
    )
    passing = Passing(values.passing, kube_proxy=lab.options.kube_proxy != "none")
    try:
        if not values.lab:
            await lab.start()
        found = await run(lab, values.log, values.focus, values.limit)
    finally:
        await lab.stop()
    print(f"{table({'cluster policies': found}, passing.names)}\n\nlog: {values.log}")
    before = set(passing.names)
    if complaints := lab.complaints():
        print("OVN logged defects:", *complaints, sep="\n")
        return 1
    if values.accept:
        passing.add(found)
    return 1 if any(result.outcome == "failed" and result.name in before for result in found) else 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="ovnbridge_lab.cluster_policies", description=(__doc__ or "").partition("\n")[0]
    )
    parser.add_argument("focus", nargs="?", default="", help="a regular expression over names of tests (default: all)")
    parser.add_argument("--lab", default="", help=f"use this running lab, which has real nodes and {FLAG}")
    parser.add_argument("--ovs-root", default="", help="take OVS and OVN from this root directory")
    parser.add_argument("--limit", type=float, default=1200, help="seconds for all tests")
    parser.add_argument("--log", type=Path, default=Path("build/conformance/cluster-policies.log").absolute())
    parser.add_argument("--passing", type=Path, default=Path("tests/conformance/cluster-policies.txt"))
    parser.add_argument("--accept", action="store_true", help="add the passing tests to the required list")
    return ended("cluster policies", _main(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())

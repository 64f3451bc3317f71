"""Runs Kubernetes' network tests against a lab whose nodes run containers.

`make conformance` runs this module. A file lists the tests that must pass; an unlisted test that fails counts as not
implemented. `--accept` adds the passing tests to the list, and nothing removes one.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import shutil
import sys
import time
import xml.etree.ElementTree as xml
from collections import Counter
from collections.abc import Coroutine, Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from ovnbridge.model.resource import NODE
from ovnbridge_lab import conformance_vpc
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import find_binaries
from ovnbridge_lab.lab import Lab

_SIG = r"\[sig-network\]"
_CONFORMANCE = r"\[Conformance\]"
# Tests that need a cloud or a protocol that a lab lacks, or that would disturb concurrent tests.
_NOT_HERE = r"SCTP|LoadBalancer|Ingress|Firewall|\[(Disruptive|Serial|Slow|Feature:.*)\]"
# never expires on the userspace datapath
_KERNEL_ONLY = "session affinity timeout work for service with type clusterIP"
_OTHERS = f"{_CONFORMANCE}|{_NOT_HERE}"


@dataclass(frozen=True)
class Group:
    """A selection of tests, shown as one line of the result table."""

    name: str
    focus: str
    skip: str
    limit: float
    """Timeout for the group in seconds. A test of an unimplemented feature may wait for minutes."""


GROUPS = (
    Group("conformance", f"{_SIG}.*{_CONFORMANCE}", "^$", 900),
    Group("connections", f"{_SIG}.*Granular Checks", _OTHERS, 600),
    Group("services", f"{_SIG} (Services|DNS|Networking|Endpoint)", f"{_OTHERS}|Granular Checks|{_KERNEL_ONLY}", 900),
    Group("network policies", f"{_SIG} Netpol", "SCTP", 900),
)
PODS = Group("pods", f"Granular Checks: Pods.*{_CONFORMANCE}", "^$", 300)


@dataclass(frozen=True)
class Result:
    """The result of one test."""

    name: str
    outcome: str
    """`passed`, `failed`, `unfinished` (the group timed out), or `skipped` (by the test itself, with a reason)."""
    seconds: float
    message: str


async def run_group(lab: Lab, group: Group, report: Path, processes: int = 4) -> list[Result]:
    """Run the tests of a group. The log and the JUnit report are written to `report`.

    Raises LabError as soon as a daemon of the lab has ended by itself.
    """
    binaries = find_binaries(names=("ginkgo", "e2e.test"))
    if binaries is None:
        raise LabError("Kubernetes' tests are not built: run `kubernetes/build.sh conformance`")
    shutil.rmtree(report, ignore_errors=True)
    report.mkdir(parents=True)
    nodes = len(await lab.items(NODE))
    ginkgo = (
        *(str(binaries / "ginkgo"), "run", f"--procs={processes}", f"--focus={group.focus}", f"--skip={group.skip}"),
        *("--no-color", f"--timeout={group.limit:g}s", "--grace-period=20s", "--silence-skips"),
        *("--output-interceptor-mode=none", f"--output-dir={report}", "--junit-report=junit.xml"),
    )
    test = (
        *(str(binaries / "e2e.test"), "--", f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}"),
        # Only the first ginkgo process counts the nodes. Without --num-nodes, the others skip multi-node tests.
        *("--provider=skeleton", f"--num-nodes={nodes}", "--node-os-distro=debian", "--disable-log-dump"),
    )
    # Run on the central machine, which reaches the nodes and the API server as a cluster's user would.
    command = (*await lab.remote.in_machine("central"), "env", "-u", "KUBECONFIG", f"PATH={binaries}:/usr/bin:/bin")
    with (report / "log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(*command, *ginkgo, *test, stdout=log, stderr=log)
        try:
            while process.returncode is None:
                if exits := lab.exits():  # each remaining test would wait for its own timeout
                    raise LabError("\n".join(exits))
                await asyncio.sleep(1)
        finally:
            if process.returncode is None:
                process.terminate()
                await process.wait()
    if not (report / "junit.xml").exists():
        raise LabError(f"the tests did not run: see {report}/log")
    return list(results(report / "junit.xml"))


def results(junit: Path) -> Iterable[Result]:
    """Parse the results of the selected tests from ginkgo's JUnit report."""
    for case in xml.parse(junit).iter("testcase"):
        name = re.sub(r"^\[It\] (.*?)( \[[^\]]*\])?$", r"\1", case.get("name", ""))
        skipped, status = case.find("skipped"), case.get("status", "")
        if not case.get("name", "").startswith("[It]") or (skipped is not None and skipped.get("message") == "skipped"):
            continue
        bad = next((found for kind in ("failure", "error") if (found := case.find(kind)) is not None), skipped)
        message = bad.get("message", "") if bad is not None else ""
        cut_off = status == "interrupted" or message.startswith(_TIME_IS_UP)
        outcome = status if status in {"passed", "skipped"} else "unfinished" if cut_off else "failed"
        yield Result(name, outcome, float(case.get("time", 0)), " ".join(message.split())[:300])


def crashes(logs: Path) -> Iterable[str]:
    """Yield the OVS and OVN daemons that failed an assertion. A node forwards nothing until they restart."""
    for log in sorted(logs.glob("*.log")):
        for line in log.read_text(errors="replace").splitlines():
            if "|EMER|" in line:
                yield f"{log.stem} crashed at {line.partition('|')[0]}: {line.partition('|EMER|')[2]}"


_WITH, _WITHOUT = "with kube-proxy", "without kube-proxy"


class Passing:
    """The list of tests that must pass, which only grows.

    A line `NAME  # with kube-proxy` applies to that mode only.
    """

    def __init__(self, path: Path, *, kube_proxy: bool) -> None:
        self._path = path
        self._here = _WITH if kube_proxy else _WITHOUT
        self._where: dict[str, set[str]] = {}
        for line in path.read_text().splitlines() if path.exists() else ():
            name, _, only = line.partition("  # ")
            self._where[name] = {only} if only else {_WITH, _WITHOUT}

    @property
    def names(self) -> set[str]:
        """The tests that must pass in this cluster's mode."""
        return {name for name, where in self._where.items() if self._here in where}

    def add(self, found: Iterable[Result]) -> None:
        for result in found:
            if result.outcome == "passed":
                self._where.setdefault(result.name, set()).add(self._here)
        suffixes = {name: "" if len(where) > 1 else f"  # {min(where)}" for name, where in self._where.items()}
        self._path.write_text("".join(f"{name}{suffixes[name]}\n" for name in sorted(suffixes)))


def table(found: dict[str, list[Result]], passing: set[str]) -> str:
    """Format a line of counts for each group, then each required test that failed, with its message."""
    lines = [f"{'':<22}{'passed':>8}{'FAILED':>8}{'not built yet':>15}{'out of time':>13}{'not for a lab':>15}"]
    for group, tests in found.items():
        counts = Counter(_column(result, passing) for result in tests)
        cells = "".join(f"{counts[name]:>{width}}" for name, width in _COLUMNS)
        lines.append(f"{group:<22}{cells}")
    bad = [result for tests in found.values() for result in tests if _column(result, passing) == "failed"]
    lines += [f"FAILED {result.name}\n       {result.message}" for result in bad]
    return "\n".join(lines)


_TIME_IS_UP = "A suite timeout occurred"
_COLUMNS = (("passed", 8), ("failed", 8), ("not built", 15), ("unfinished", 13), ("skipped", 15))


def _column(result: Result, passing: set[str]) -> str:
    if result.outcome in {"passed", "skipped"}:
        return result.outcome
    if result.name in passing:
        return "failed"
    return "unfinished" if result.outcome == "unfinished" else "not built"


async def _main(values: argparse.Namespace) -> int:
    groups: Sequence[Group] = [group for group in GROUPS if not values.group or group.name in values.group]
    if values.focus:
        groups = (Group("chosen", values.focus, values.skip, values.limit),)
    left_out = conformance_vpc.outside_vpc(values.passing.with_name("outside-vpc.txt")) if values.in_vpc else {}
    groups = [replace(group, skip="|".join([group.skip, *map(re.escape, left_out)])) for group in groups]
    for test, reason in left_out.items():
        print(f"left out: {test}\n          {reason}")
    name = f"e2e-{values.kube_proxy}"
    lab = (
        await Lab.attach(values.lab)
        if values.lab
        else Lab(name, nodes=3, kubernetes="real", nodes_run="containers", kube_proxy=values.kube_proxy)
    )
    passing = Passing(values.passing, kube_proxy=lab.options.kube_proxy != "none")
    found: dict[str, list[Result]] = {}
    interrupted = False
    crashed: list[str] = []
    try:
        if not values.lab:
            print("bringing up a cluster of three nodes", flush=True)
            await lab.start()
        if values.in_vpc:
            await conformance_vpc.prepare(lab)
        for group in groups:
            started = time.monotonic()
            print(f"{group.name} …", end=" ", flush=True)
            found[group.name] = await run_group(lab, group, values.report.absolute() / group.name.replace(" ", "-"))
            print(f"{len(found[group.name])} tests in {time.monotonic() - started:.0f} s", flush=True)
    except asyncio.CancelledError:
        interrupted = True
        print("interrupted: the groups that have ended are in the table", flush=True)
    finally:
        if found:
            crashed = list(crashes(lab.remote.paths.logs))
        await lab.stop()
    status = _report(values, passing, found, crashed)
    if complaints := lab.complaints():
        print("OVN logged defects:", *complaints, sep="\n")
        return 1
    return 130 if interrupted else status


def _report(values: argparse.Namespace, passing: Passing, found: dict[str, list[Result]], crashed: list[str]) -> int:
    """Print the results, and return 1 if a required test failed."""
    required = passing.names
    print(f"\n{table(found, required)}\n\nlogs and JUnit reports: {values.report}", *crashed, sep="\n")
    every = [result for tests in found.values() for result in tests]
    new = [result for result in every if result.outcome == "passed" and result.name not in passing.names]
    if values.accept:
        passing.add(every)
    elif new:
        print(
            f"{len(new)} passing tests are not yet required: run again with --accept, or add them to {values.passing}"
        )
    return 1 if any(_column(result, required) == "failed" for result in every) else 0


def ended(name: str, work: Coroutine[Any, Any, int]) -> int:
    """Run a test command and return its exit status."""
    try:
        return asyncio.run(work)
    except LabError as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130


def main() -> int:
    parser = argparse.ArgumentParser(prog="ovnbridge_lab.conformance", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("focus", nargs="?", help="a regular expression over names of tests (default: all groups)")
    names = [group.name for group in GROUPS]
    parser.add_argument("--group", action="append", choices=names, help="run only this group; may be repeated")
    parser.add_argument("--skip", default="^$", help="a regular expression: tests to leave out")
    parser.add_argument("--limit", type=float, default=600, help="seconds for the chosen tests")
    parser.add_argument("--lab", default="", help="use this running lab, started with --nodes-run containers")
    proxies = ("nftables", "iptables", "none")
    parser.add_argument(
        "--kube-proxy", choices=proxies, default="nftables", help="kube-proxy's mode; none uses ovnbridge's Services"
    )
    parser.add_argument(
        "--report", type=lambda text: Path(text).absolute(), default=Path("build/conformance").absolute()
    )
    parser.add_argument("--in-vpc", action="store_true", help="put the tests' namespaces into a tenant network")
    parser.add_argument("--passing", type=Path, default=Path("tests/conformance/passing.txt"))
    parser.add_argument("--accept", action="store_true", help="add the passing tests to the required list")
    return ended("conformance", _main(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())

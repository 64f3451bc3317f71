"""Every test runs in a regular job, and `make test` sends packets through every feature."""

from __future__ import annotations

import argparse
import collections
import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.exhaustive

ROOT = Path(__file__).parents[2]
FEATURES = {
    "admin-policies",
    "bfd-routes",
    "bgp",
    "cluster-access",
    "cni-chaining",
    "egress-gateway",
    "flow-records",
    "gateway-nodes",
    "interconnection",
    "load-balancer-addresses",
    "metallb",
    "migration",
    "mirroring",
    "multus",
    "nat-gateway",
    "nat-outgoing",
    "network-policies",
    "node-networks",
    "openstack",
    "ovn-nat",
    "peering",
    "pods",
    "port-security",
    "private-subnets",
    "qos",
    "routes",
    "security-groups",
    "services",
    "submariner",
    "subnets",
    "tenant-networks",
    "u2o",
    "underlay",
    "vpc-load-balancers",
    "vpcs",
    "vxlan",
}
"""The arguments of the marker `packets`."""


def run(*command):
    inherited = ("MAKE", "MFLAGS", "PYTEST_")  # the options of the make and pytest that run this test
    environment = {name: value for name, value in os.environ.items() if not name.startswith(inherited)}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def tests():
    return json.loads(run(sys.executable, "-m", "tests.support.list_tests").splitlines()[-1])


def pytest_commands(*targets):
    """Return the arguments of each pytest command that these make targets run."""
    parser = argparse.ArgumentParser()
    parser.add_argument("paths", nargs="*")
    parser.add_argument("-m", dest="markers", default="True")
    parser.add_argument("-k", dest="keywords", default="True")
    parser.add_argument("--ignore", action="append", default=[])
    for option in ("-n", "--dist", "--timeout"):
        parser.add_argument(option)
    commands = []
    for prefix, line in re.findall(r"(.*)python -m pytest (?!--collect-only)(.*)", run("make", "--dry-run", *targets)):
        command, _ = parser.parse_known_intermixed_args(shlex.split(line))
        command.other_datapath = "userspace" if "with-kernel-datapath" in prefix else "kernel"
        command.markers = compile(command.markers, "-m", "eval")
        command.keywords = compile(command.keywords, "-k", "eval")
        commands.append(command)
    return commands


def is_below(test, paths):
    return test["id"].startswith(tuple(path + separator for path in paths for separator in ("/", "::")))


def selects(command, test):
    # A marker expression is Python, with a name for each marker.
    has_marker = collections.defaultdict(bool, dict.fromkeys(test["markers"], True))
    return (
        is_below(test, command.paths or ["tests"])
        and not is_below(test, command.ignore)
        and not has_marker[command.other_datapath]
        and eval(command.keywords, {}, {word: word in test["id"] for word in command.keywords.co_names})
        and eval(command.markers, {}, has_marker)
    )


def selected(tests, *targets):
    commands = pytest_commands(*targets)
    return [test for test in tests if any(selects(command, test) for command in commands)]


def ci_targets():
    return re.findall(r"^part (\S+)", (ROOT / ".ci" / "run").read_text(), re.M)


def test_pytest_finds_tests_in_every_test_file(tests):
    files = {str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py")}
    assert files == {test["id"].partition("::")[0] for test in tests}


def test_every_test_runs_in_ci_or_on_the_schedule(tests):
    in_a_job = selected(tests, *ci_targets(), *run("make", "scheduled-parts").split())
    assert {test["id"] for test in tests} - {test["id"] for test in in_a_job} == set()


def test_make_test_has_a_packet_test_for_each_feature(tests):
    running = [test for test in selected(tests, "test") if not {"skip", "xfail"} & set(test["markers"])]
    assert {feature for test in running for feature in test["features"]} == FEATURES


def test_ci_runs_every_test_that_is_not_marked_as_long(tests):
    short = [test for test in tests if not {"slow", "real_kubernetes", "real_nodes"} & set(test["markers"])]
    in_ci = [*selected(short, *ci_targets()), *selected(short, "test-main", "DATAPATH=kernel")]
    assert {test["id"] for test in in_ci} == {test["id"] for test in short}


def test_make_test_runs_the_exhaustive_tests_that_need_no_server(tests):
    others = {"features", "daemons", "ovn", "slow", "real_kubernetes", "real_nodes"}
    exhaustive = [test for test in tests if "exhaustive" in test["markers"] and not others & set(test["markers"])]
    assert exhaustive
    assert selected(exhaustive, "test") == exhaustive


def test_the_commands_of_the_readme_compile_neither_a_kernel_nor_ovn():
    for target in ("demo", "test"):
        commands = run("make", "--dry-run", target)
        assert "PATCH_NORTHD=no" in commands
        assert "kernel" not in commands


def test_ci_runs_every_guide(tests):
    guides = [test for test in tests if "test_the_commands_print_what_the_guide_shows" in test["id"]]
    assert guides
    assert selected(guides, *ci_targets()) == guides


def test_the_set_for_the_oldest_ovn_sends_packets(tests):
    features = {feature for test in selected(tests, "test-oldest-ovn") for feature in test["features"]}
    assert features >= {"pods", "services", "network-policies"}


@pytest.mark.parametrize("selection", ["--override-ini=testpaths=", ""], ids=["with workers", "alone"])
def test_coverage_is_reported(selection, tmp_path, monkeypatch):
    monkeypatch.setenv("COVERAGE_FILE", str(tmp_path / "coverage"))
    monkeypatch.setenv("COVERAGE_RCFILE", os.devnull)
    printed = run(
        sys.executable, "-m", "pytest", "--cov=ovnbridge/ipam", f"{selection}tests/unit/compile/test_known_limits.py"
    )
    assert re.search(r"^TOTAL .* [1-9]\d%$", printed, re.MULTILINE)

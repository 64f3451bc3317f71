"""Every test runs in a regular job, and `make test` sends packets through every feature."""

from __future__ import annotations

import os
import re
import subprocess
import sys

import pytest

from tests.support.parts import COLLECTED, ROOT, Case, parts, why_not_run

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
def tests(pytestconfig):
    """All tests. This run has collected them already, unless it is of some files only."""
    if [ROOT / path for path in pytestconfig.args] != [ROOT / "tests"]:
        pytest.skip("needs a run that collects all tests")
    return pytestconfig.stash[COLLECTED]


def features_of(tests, part):
    selected = (test for test in tests if parts()[part].selects(Case.of(test)))
    running = (test for test in selected if not test.get_closest_marker("xfail"))
    return {feature for test in running for marker in test.iter_markers("packets") for feature in marker.args}


def test_pytest_finds_tests_in_every_test_file(tests):
    assert {test.path for test in tests} == set((ROOT / "tests").rglob("test_*.py"))


def test_every_test_runs_in_a_job_and_each_quick_one_in_ci(tests):
    assert {test.nodeid: reason for test in tests if (reason := why_not_run(Case.of(test)))} == {}


@pytest.mark.parametrize(
    ("file", "markers", "reason"),
    [
        ("tests/cluster/test_new.py", {"slow"}, ""),
        ("tests/cluster/test_new.py", {"slow", "kernel"}, "no part runs it"),
        ("tests/kernel/test_new.py", {"slow"}, "no part runs it"),
        ("tests/unit/test_new.py", {"oldest_ovn"}, "test-oldest-ovn lacks its file"),
    ],
)
def test_a_test_without_a_job_is_recognised(file, markers, reason):
    assert why_not_run(Case(file, "test_it", frozenset(markers))) == reason


def test_each_part_with_tests_selects_one(tests):
    cases = [Case.of(test) for test in tests]
    selecting = {name: part for name, part in parts().items() if part.kinds}
    assert [name for name, part in selecting.items() if not any(map(part.selects, cases))] == []


@pytest.mark.exhaustive
def test_a_part_selects_by_the_marker_that_hypothesis_adds():
    printed = run(
        sys.executable,
        "-m",
        "pytest",
        "--part=test-properties",
        "--collect-only",
        "tests/unit/ipam/test_prefix_tree.py",
    )
    assert "<Function test_" in printed


def test_make_test_has_a_packet_test_for_each_feature(tests):
    assert features_of(tests, "test-image") == FEATURES


def test_the_set_for_the_oldest_ovn_sends_packets(tests):
    assert features_of(tests, "test-oldest-ovn") >= {"pods", "services", "network-policies"}


def test_ci_runs_every_guide(tests):
    guides = [Case.of(test) for test in tests if "test_the_commands_print_what_the_guide_shows" in test.name]
    assert guides
    assert all(map(parts()["test-features"].selects, guides))


def test_the_commands_of_the_readme_compile_neither_a_kernel_nor_ovn():
    for target in ("demo", "test"):
        commands = run("make", "--dry-run", target)
        assert "PATCH_NORTHD=no" in commands
        assert "kernel" not in commands


@pytest.mark.exhaustive
def test_each_part_with_tests_has_a_target_that_runs_them_on_its_datapath():
    for name, part in parts().items():
        commands = [line for line in run("make", "--dry-run", name).splitlines() if f"--part={name}" in line]
        assert bool(commands) == bool(part.kinds), name
        assert all(("with-kernel-datapath" in line) == (part.datapath == "kernel") for line in commands), name


@pytest.mark.exhaustive
@pytest.mark.parametrize("selection", ["--override-ini=testpaths=", ""], ids=["with workers", "alone"])
def test_coverage_is_reported(selection, tmp_path, monkeypatch):
    monkeypatch.setenv("COVERAGE_FILE", str(tmp_path / "coverage"))
    monkeypatch.setenv("COVERAGE_RCFILE", os.devnull)
    printed = run(
        sys.executable, "-m", "pytest", "--cov=ovnbridge/ipam", f"{selection}tests/unit/compile/test_known_limits.py"
    )
    assert re.search(r"^TOTAL .* [1-9]\d%$", printed, re.MULTILINE)

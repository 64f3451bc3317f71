"""A pytest plug-in that fails each skipped test which `ALLOWED` does not name. Makefile switches it on."""

from __future__ import annotations

import os
from collections.abc import Generator

import pytest

SWITCH = "OVNBRIDGE_ONLY_LISTED_SKIPS"
ALLOWED = (
    # The other datapath. tests/unit/test_parts.py requires a job with the right one.
    ("tests/", "needs the kernel datapath"),
    ("tests/", "needs the userspace datapath"),
    # The host's kernel or network. The parts on the kernel datapath run the first two.
    ("tests/cluster/test_evpn.py", "this kernel has no VRFs"),
    ("tests/nat/test_nat_packets.py", "the userspace datapath recirculates a packet at most eight times"),
    ("tests/node/test_encryption.py", "this kernel can"),
    ("tests/faults/test_controller_process.py", "this machine has no address but loopback"),
    # The image's OVN. `make test-oldest-ovn` runs both again with that of Debian 12.
    ("tests/unit/model/test_match.py", "this ovn-trace limits the rate of its warnings"),
    ("tests/unit/operations/plans/test_plan_inputs.py", "the installed OVN knows ACL tiers"),
    # `make test-components` runs it on a real API server.
    ("tests/api/test_crds_upgrade.py", "the embedded server has no CEL"),
    # A test of its own runs this guide.
    ("tests/install/test_guides_on_nodes.py", "it needs a lab with a leaf"),
    # Further tools for the CNI plug-in, whose installation would take longer than its tests.
    ("tests/shim/test_shim_binary.py", "no clang"),
    ("tests/shim/test_shim_binary.py", "no cross compiler"),
    ("tests/shim/test_shim_binary.py", "no valgrind"),
    # Other projects' files. CONTRIBUTING.md says where to get them.
    ("tests/unit/model/crd/test_crds.py", "Kube-OVN's CRDs are not here"),
    ("tests/install/test_chart_kube_ovn_keys.py", "Kube-OVN's values files are not here"),
    ("tests/unit/operations/migration/test_rollback_losses.py", "no CRDs of earlier releases"),
)
"""The start of a test's id, and the start of the reason for which it may skip."""


def is_allowed(test: str, reason: str) -> bool:
    return any(test.startswith(path) and reason.startswith(allowed) for path, allowed in ALLOWED)


def fail_if_unlisted(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not os.environ.get(SWITCH) or not report.skipped or hasattr(report, "wasxfail"):
        return
    _, _, message = report.longrepr
    reason = message.removeprefix("Skipped: ")
    if not is_allowed(report.nodeid, reason):
        report.outcome = "failed"
        report.longrepr = f"skipped: {reason}\nProvide what the test needs, or list the skip in tests/support/skips.py."


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    fail_if_unlisted(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    fail_if_unlisted(report)
    return report

"""A pytest plug-in that skips a test whose host lacks what it needs, and that defines the run without arguments.

A test states a need with a marker. A helper that starts a lab or a server calls `require`, so that its tests need none.

`pytest` without a selection runs the same tests on every host: the short ones that need nothing of `NEEDS`.
It uses all cores, and ends with a count of what it left out.
In the make targets, `skips.py` turns an unmet need into a failure.
"""

from __future__ import annotations

import collections
import os
import shutil
from typing import NamedTuple

import pytest
from ovnbridge_lab.options import DEFAULT_DATAPATH


class Need(NamedTuple):
    is_met: bool
    reason: str


def _has(*programs):
    return all(map(shutil.which, programs))


NEEDS = {
    "root": Need(os.geteuid() == 0, "needs root"),
    "ovn": Need(_has("ovsdb-server", "ovn-northd", "ovn-trace"), "needs OVN's programs"),
    "tools": Need(_has("kubectl", "promtool"), "needs the tools that `make test-packages` installs"),
    "kernel": Need(DEFAULT_DATAPATH == "kernel", "needs the kernel datapath"),
    "userspace": Need(DEFAULT_DATAPATH == "userspace", "needs the userspace datapath"),
}
"""The needs, by the names of their markers."""
_LEFT_OUT = {
    "takes long": {"features", "slow", "real_kubernetes", "real_nodes"},
    "is exhaustive": {"exhaustive"},
}
"""Why the run without arguments leaves a test out, and the markers of such tests."""
_DESELECTED = pytest.StashKey[dict[str, int]]()
"""The number of deselected tests, by the reason."""
_is_default_run = False


def require(*names):
    """Skip the running test unless this run provides these needs."""
    if reason := _first_unmet(names):
        pytest.skip(reason)


def _first_unmet(names):
    return next((NEEDS[name].reason for name in names if _is_default_run or not NEEDS[name].is_met), "")


def _reason_to_leave_out(markers):
    reasons = (reason for reason, its_markers in _LEFT_OUT.items() if markers & its_markers)
    return next(reasons, "") if _is_default_run else ""


def is_default_run(config):
    if hasattr(config, "workerinput"):
        return config.workerinput["is_default_run"]
    has_paths = config.args_source is pytest.Config.ArgsSource.ARGS
    return not (has_paths or config.option.markexpr or config.option.keyword or config.option.part)


def pytest_configure(config):
    global _is_default_run
    _is_default_run = is_default_run(config)


def pytest_configure_node(node):
    node.workerinput["is_default_run"] = _is_default_run


def pytest_collection_modifyitems(config, items):
    """The run without arguments deselects what it leaves out, because thousands of skips take seconds."""
    reasons = {}
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if reason := _reason_to_leave_out(markers) or _first_unmet(sorted(markers & NEEDS.keys())):
            reasons[item] = reason
    if not _is_default_run:
        for item, reason in reasons.items():
            item.add_marker(pytest.mark.skip(reason), append=False)
        return
    items[:] = [item for item in items if item not in reasons]
    config.hook.pytest_deselected(items=list(reasons))
    config.stash[_DESELECTED] = dict(collections.Counter(reasons.values()))
    if hasattr(config, "workeroutput"):
        config.workeroutput["deselected"] = config.stash[_DESELECTED]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node):
    if deselected := getattr(node, "workeroutput", {}).get("deselected"):
        node.config.stash[_DESELECTED] = deselected


def pytest_terminal_summary(terminalreporter, config):
    skipped = terminalreporter.stats.get("skipped", ())
    reasons = collections.Counter(report.longrepr[2].removeprefix("Skipped: ") for report in skipped)
    reasons.update(config.stash.get(_DESELECTED, {}))
    if not reasons:
        return
    terminalreporter.section("left out")
    for reason, count in reasons.most_common():
        terminalreporter.line(f"{count:6}  {reason}")
    if _is_default_run:
        terminalreporter.line(
            "To run such a test, name its file. CONTRIBUTING.md lists the make targets that run them all."
        )

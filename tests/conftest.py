"""Hypothesis profiles: `ci` for every run, `long` for `make test-full` (--hypothesis-profile=long).

`ci` draws the same examples in each run, so that what lands does not depend on luck; `long` draws others each time.
`ci` does not shrink: where an example is a whole cluster or restarts a server, shrinking takes minutes.
"""

from __future__ import annotations

import gc
import logging
import os
import sys
from collections.abc import Generator, Iterator

import pytest
from hypothesis import HealthCheck, Phase, settings
from ovnbridge_lab.processes import SLOWDOWN

from tests.support import containment, needs, parts, scheduling, shared_labs, skips

_FOLDERS_WITH_DAEMONS = {
    *("cluster", "combinations", "console", "faults", "gateways", "install"),
    *("lab", "migration", "nat", "node", "ovn", "ovsdb"),
}
_SLOW = [HealthCheck.too_slow, HealthCheck.data_too_large]
settings.register_profile(
    "ci",
    derandomize=True,
    deadline=None,
    max_examples=24,
    stateful_step_count=30,
    suppress_health_check=_SLOW,
    phases=(Phase.explicit, Phase.generate),
)
settings.register_profile("long", deadline=None, max_examples=500, stateful_step_count=60, suppress_health_check=_SLOW)
settings.load_profile("ci")


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, object, object]:
    """The run without arguments uses all cores, unless `-n` says otherwise. One more worker fills their waits."""
    is_worker = hasattr(config, "workerinput")
    if not is_worker and needs.is_default_run(config) and config.option.numprocesses is None:
        config.option.numprocesses = (os.cpu_count() or 1) + 1
    return (yield)


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.path.parent.parent.name == "tests" and item.path.parent.name in _FOLDERS_WITH_DAEMONS:
        item.add_marker("daemons")
    if SLOWDOWN > 1 and not item.get_closest_marker("timeout"):  # The lab's own limits grow by the same factor.
        item.add_marker(pytest.mark.timeout(float(item.config.getini("timeout")) * SLOWDOWN))


def pytest_addoption(parser: pytest.Parser) -> None:
    parts.add_option(parser)


def pytest_configure(config: pytest.Config) -> None:
    for plugin in (containment, needs, parts, scheduling, shared_labs, skips):
        config.pluginmanager.register(plugin)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and test cases live until the end. Without this, each full garbage collection walks through them all.

    The higher threshold lets most of a test's objects die before the collector scans them.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(100_000)
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None, object, object]:
    """A test fails when OVN or a role logs a defect in one of its labs. A failure names the ended daemons."""
    try:
        result = yield
    except BaseException as error:
        for report in _exits():
            error.add_note(f"In the lab, {report}")
        for line in _complaints():
            error.add_note(f"The lab logged: {line}")
        raise
    if lines := _complaints():
        pytest.fail("The lab logged:\n" + "\n".join(lines[:20]), pytrace=False)
    return result


def _exits() -> list[str]:
    module = sys.modules.get("ovnbridge_lab.complaints")
    return module.exits() if module else []


def _complaints() -> list[str]:
    module = sys.modules.get("ovnbridge_lab.complaints")  # most tests have no lab
    return [line for line in module.unreported() if "error=Planted" not in line] if module else []


@pytest.fixture(autouse=True)
def _as_loud_as_before() -> Iterator[None]:
    """A command that runs inside a test sets the level of all logs; later tests read them."""
    level = logging.getLogger().level
    yield
    logging.getLogger().setLevel(level)

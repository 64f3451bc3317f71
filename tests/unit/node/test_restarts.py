"""A component of the agent that raises runs again, and the metric and `doctor` show that."""

from __future__ import annotations

from unittest import mock

from ovnbridge.engine.failures import Failures
from ovnbridge.node.restarts import keep_running
from ovnbridge.roles.failure_reports import FailureReports
from tests.support.containment import Planted


async def test_a_component_runs_again_and_is_reported():
    failures = Failures()
    reports = FailureReports()
    reports.watch(failures)
    assert [sample.value for sample in reports.samples()] == [0]
    run = mock.AsyncMock(side_effect=[Planted, None])
    await keep_running("probes", run, failures, "n-1")
    assert run.await_count == 2
    assert [sample.value for sample in reports.samples()] == [1]
    assert [one.text for one in await reports.observations()] == ["the agent's task for probes fails for a Node"]

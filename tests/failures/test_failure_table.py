"""Each failure of the table raises its alerts, and ovnbridge recovers by itself. One lab serves all rows."""

from __future__ import annotations

import pytest
import pytest_asyncio

from tests.failures.checks import all_is_well, check
from tests.failures.installation import Installation
from tests.failures.table import FAILURES
from tests.support.labs import chart_lab

pytestmark = [
    pytest.mark.slow,
    pytest.mark.real_kubernetes,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    lab = chart_lab(nodes=2, kubernetes="real", bgp=True, controller=False, cni=False, chart_defaults=True)
    async with lab, Installation(lab, tmp_path_factory.mktemp("containers")) as installation:
        await all_is_well(installation)
        yield installation


@pytest.mark.parametrize("failure", FAILURES, ids=lambda failure: failure.name)
async def test_a_failure_is_reported_and_ends_with_its_cause(cluster, failure):
    await all_is_well(cluster)  # a row that fails ends before its alerts do
    await check(cluster, failure)

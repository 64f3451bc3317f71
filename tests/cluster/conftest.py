"""The lab of a module of cluster tests, on the embedded Kubernetes API or (test-full) on the real one."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from cluster_harness import Cluster

from tests.support.labs import chart_lab


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes)],
)
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """A three-node lab. It is the module's own, unless the module sets `LAB = THREE_NODES`."""
    shared = getattr(request.module, "LAB", None)
    options = {"kubernetes": request.param}
    async with shared.borrow(**options) if shared else chart_lab(nodes=3, **options) as lab:
        yield Cluster(lab, counts_requests=request.param == "embedded")

"""One NAT lab for each module."""

from __future__ import annotations

import nat_lab
import pytest_asyncio


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with nat_lab.started() as lab:
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def edits(lab):
    edits = nat_lab.Edits(lab)
    yield edits
    await edits.revert()

"""Fixtures of the fault tests."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest_asyncio

from tests.faults.candidates import Election


@pytest_asyncio.fixture
async def election() -> AsyncIterator[Election]:
    async with Election() as election:
        yield election
        for candidate in election.candidates:
            await candidate.stop()

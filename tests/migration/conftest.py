"""Fixtures of the migration's tests."""

from __future__ import annotations

import pytest
from ovnbridge_lab.api import ApiServer


@pytest.fixture
async def api():
    server = ApiServer()
    await server.start()
    yield server
    await server.stop()

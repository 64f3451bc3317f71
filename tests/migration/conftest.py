"""Fixtures of the migration's tests."""

from __future__ import annotations

import pytest
from ovnbridge_lab.api import ApiServer
from simulation import Simulation

from tests.support import kube_ovn


@pytest.fixture
async def api():
    server = ApiServer()
    await server.start()
    yield server
    await server.stop()


@pytest.fixture
async def simulation(request, tmp_path, monkeypatch):
    async with Simulation(tmp_path, monkeypatch, real=hasattr(request, "param")) as simulation:
        yield simulation


@pytest.fixture
async def running(simulation):
    await simulation.install(kube_ovn.described_objects())
    return simulation

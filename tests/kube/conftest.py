"""Fixtures: the embedded API server and a connection to it."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from kube_harness import connected, serving
from ovnbridge_lab.api import ApiServer

from ovnbridge.kube.connection import Connection
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION
from ovnbridge.retry import Backoff
from tests.support.crds import crd_objects


@pytest_asyncio.fixture
async def server() -> AsyncIterator[ApiServer]:
    async with serving() as server:
        yield server


@pytest_asyncio.fixture
async def connection(server: ApiServer) -> AsyncIterator[Connection]:
    async with connected(server) as connection:
        yield connection


@pytest.fixture(autouse=True)
def no_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("KUBECONFIG", "KUBERNETES_SERVICE_HOST", "http_proxy", "HTTP_PROXY", "HTTPS_PROXY", "https_proxy"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def short_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make each pause between two attempts a tenth as long, for a test that counts attempts."""
    usual = Backoff._delay
    monkeypatch.setattr(Backoff, "_delay", lambda backoff: usual(backoff) / 10)


@pytest_asyncio.fixture
async def custom(connection: Connection) -> Connection:
    """A connection to a server that has the kinds of `kubeovn.io`."""
    for crd in crd_objects():
        await connection.create(CUSTOM_RESOURCE_DEFINITION, "", crd)
    return connection

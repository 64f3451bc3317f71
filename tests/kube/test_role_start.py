"""What a role checks and serves when it starts."""

from __future__ import annotations

import asyncio
import os
import socket
import sys
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest
import yaml
from http_server import answer, connected
from ovnbridge_lab.api import ApiServer

from ovnbridge.roles import requirements


@pytest.fixture
def errors(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(requirements, "log", SimpleNamespace(error=logged.append))
    return logged


async def test_an_old_kubernetes_is_reported(errors: list[str]) -> None:
    for version in ("v1.28.15-eks-b707fbb", "v1.29.0+k3s1", "v1.100.0"):
        async with connected(answer(200, {"gitVersion": version})) as connection:
            await requirements.check_kubernetes(connection)
    assert errors == ["Kubernetes v1.28.15-eks-b707fbb is not supported: upgrade to 1.29 or later"]


def test_an_old_kernel_is_reported(errors: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    for release in ("4.19.0-27-amd64", "5.4.0-216-generic", "5.10.0"):
        monkeypatch.setattr(os, "uname", lambda release=release: SimpleNamespace(release=release))
        requirements.check_kernel()
    assert errors == ["Linux 4.19.0-27-amd64 is not supported: upgrade to 5.4 or later"]


async def test_health_is_served_with_metrics_disabled(server: ApiServer, tmp_path: Path) -> None:
    (tmp_path / "config").write_text(yaml.safe_dump(server.kubeconfig()))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "ovnbridge", "--role=controller", "--enable-metrics=false", f"--pprof-port={port}"),
        *(f"--kubeconfig={tmp_path / 'config'}", f"--ovn-nb-addr=unix:{tmp_path / 'absent'}"),
    )
    statuses: dict[str, int] = {}
    try:
        async with aiohttp.ClientSession() as session, asyncio.timeout(60):
            while len(statuses) < 3 and process.returncode is None:
                try:
                    for path in ("livez", "readyz", "metrics"):
                        async with session.get(f"http://127.0.0.1:{port}/{path}") as response:
                            statuses[path] = response.status
                except aiohttp.ClientConnectionError:
                    await asyncio.sleep(0.1)
    finally:
        process.kill()
        await process.wait()
    assert statuses == {"livez": 200, "readyz": 503, "metrics": 404}

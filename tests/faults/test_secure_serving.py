"""`--secure-serving` and its like: what was asked for is done, or the process does not start."""

from __future__ import annotations

import argparse
import ssl
from collections.abc import Mapping
from typing import Any

import aiohttp
import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.guard import ACCESS_REVIEW, TOKEN_REVIEW
from ovnbridge.model.resource import Resource
from ovnbridge.observe.http import HealthServer, Observation
from ovnbridge.operations.checks import observers
from ovnbridge.operations.findings import Observer
from ovnbridge.roles import cni, controller, serving
from ovnbridge.settings import parse
from tests.support.ovsdb import free_port


class Reviews:
    """An API server that knows two tokens, and lets one of them read /metrics."""

    def __init__(self) -> None:
        self.asked = 0
        self.away = False

    async def create(self, resource: Resource, _: str, body: Mapping[str, Any]) -> dict[str, Any]:
        self.asked += 1
        if self.away:
            raise ApiError(0, "Unreachable", "away")
        spec = body["spec"]
        if resource == TOKEN_REVIEW:
            known = spec["token"] in ("scraper", "tenant")
            return {"status": {"authenticated": known, "user": {"username": spec["token"], "groups": ["all"]}}}
        assert resource == ACCESS_REVIEW
        assert spec["nonResourceAttributes"] == {"path": "/metrics", "verb": "get"}
        return {"status": {"allowed": spec["user"] == "scraper" and spec["groups"] == ["all"]}}


class Shared:
    def __init__(self) -> None:
        self.health = HealthServer()
        self.reviews = Reviews()

    async def connection(self) -> Reviews:
        return self.reviews


def settings(*flags: str) -> argparse.Namespace:
    values, rest = parse(cni.FLAGS, flags, prog="test")
    assert not rest
    return values


async def test_metrics_are_for_whom_kubernetes_lets_read_them() -> None:
    shared, port = Shared(), free_port()
    shared.health.live("all", lambda: None)
    await serving.serve(settings("--secure-serving=true", "--tls-min-version=TLS13"), shared, port)  # type: ignore[arg-type]
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        async with aiohttp.ClientSession(f"https://127.0.0.1:{port}") as session:

            async def status(path: str, token: str = "") -> int:
                headers = {"Authorization": f"Bearer {token}"} if token else {}
                async with session.get(path, headers=headers, ssl=context) as reply:
                    return reply.status

            assert await status("/livez") == 200, "kubelets have no token for probes"
            assert [await status("/metrics", t) for t in ("", "forged", "tenant", "scraper")] == [401, 401, 403, 200]
            asked = shared.reviews.asked
            assert await status("/metrics", "scraper") == 200
            assert shared.reviews.asked == asked, "who was let in a moment ago is not asked about again"
            shared.reviews.away = True
            assert await status("/metrics", "another") == 503
            context.maximum_version = ssl.TLSVersion.TLSv1_2
        async with aiohttp.ClientSession(f"https://127.0.0.1:{port}") as session:
            with pytest.raises(aiohttp.ClientError):
                await session.get("/livez", ssl=context)
        async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session:
            with pytest.raises(aiohttp.ClientError):
                await session.get("/metrics")
    finally:
        await shared.health.close()


@pytest.mark.parametrize("role", [cni.role, controller.role], ids=lambda role: role.name)
@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--tls-min-version=TLS13"], "need --secure-serving"),
        (["--secure-serving", "--tls-max-version=TLS11"], "use TLS12 or TLS13"),
        (["--secure-serving", "--tls-min-version=VersionTLS12"], ""),
    ],
)
def test_unsupported_values_are_rejected(role: Any, flags: list[str], message: str) -> None:
    values, _ = parse(role.flags, [*flags, "--ovn-nb-addr=tcp:192.0.2.1:6641"], prog="test")
    output = "; ".join(role.problems(values))
    assert message in output if message else not output


async def test_without_a_token_doctor_learns_what_fails_and_no_details() -> None:
    shared, port = Shared(), free_port()

    async def observe() -> list[Observation]:
        return [Observation("cluster", "pod 10.16.0.9 on n-2 answered 0 of 3 pings")]

    shared.health.observer(observe)
    await serving.serve(settings("--secure-serving=true"), shared, port)  # type: ignore[arg-type]
    try:
        async with aiohttp.ClientSession() as session:
            answer = await observers.ask(session, Observer("pinger", "n-1", f"127.0.0.1:{port}"))
    finally:
        await shared.health.close()
    (found,) = answer.observations
    assert (found.subject, "10.16.0.9" in found.text) == ("cluster", False)

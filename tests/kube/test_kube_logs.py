"""What is logged when a server is down, rejects requests, or has another leader: each change of state once."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator

import pytest
from kube_harness import (
    NOON,
    Scripted,
    Table,
    Wanted,
    connected,
    create_pods,
    event,
    page,
    pod_at,
    reject,
    running,
    serving,
    until,
    watch,
)
from ovnbridge_lab.api import ApiServer

from ovnbridge.engine.items import Annotations
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.lease import Elector, Leadership
from ovnbridge.kube.reflector import Reflector
from ovnbridge.kube.writer import Writer
from ovnbridge.model.kube import Namespace, Node, Pod
from ovnbridge.model.resource import NAMESPACE, NODE, POD
from tests.support.virtual_time import in_virtual_time, now

Lines = list[str]
_STANDARD = {*vars(logging.makeLogRecord({})), "message"}


@pytest.fixture
def lines(caplog: pytest.LogCaptureFixture) -> Iterator[Lines]:
    """The lines that are logged above the debug level; grows."""
    found: Lines = []

    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            fields = {k: v for k, v in vars(record).items() if k not in _STANDARD}
            found.append(" ".join((record.getMessage(), *(f"{k}={v}" for k, v in fields.items()))))

    handler = Handler(logging.INFO)
    logging.getLogger("ovnbridge").addHandler(handler)
    caplog.set_level(logging.DEBUG, "ovnbridge")
    yield found
    logging.getLogger("ovnbridge").removeHandler(handler)


@pytest.mark.usefixtures("short_backoff")
async def test_a_server_that_goes_and_comes_back(
    server: ApiServer, connection: Connection, lines: Lines, caplog
) -> None:
    """One line each, however many kinds are watched and however often it is tried."""
    await create_pods(connection, "a")
    table = Table()
    cache = Cache(connection=connection, sink=table)
    for resource, decoder in ((POD, Pod), (NODE, Node), (NAMESPACE, Namespace)):
        cache.want(resource, decoder)
    async with running(cache.run()):
        await asyncio.wait_for(cache.synced(), 5)
        await until(lambda: server.faults.open_watches == 3)
        port = int(server.url.rpartition(":")[2])
        await server.stop()
        await until(lambda: caplog.messages.count("list failed") >= 9)
        assert len(lines) == 1, lines
        assert lines[0].startswith("no answer from the API server")
        await server.start(host="127.0.0.1", port=port)
        await create_pods(connection, "b")
        await until(lambda: "default/b" in table.names())
        assert len(lines) == 2, lines
        assert lines[1].startswith("the API server answers again")
        await server.stop()
        await until(lambda: len(lines) == 3)
        assert lines[2].startswith("no answer from the API server")


async def test_a_kind_that_cannot_be_listed(lines: Lines) -> None:
    """Logged once, and again after it has worked, even if no event has come in between."""
    script = Scripted()
    script.lists = [
        *[reject(403, "Forbidden")] * 3,
        page(10),
        *[reject(403, "Forbidden")] * 2,
        page(20, pod_at("a", 15)),
    ]
    script.watches = [watch(event("ERROR", {"kind": "Status", "code": 410, "reason": "Expired"})), watch()]

    async def soon(seconds: float) -> None:
        await asyncio.sleep(0.001)

    table = Table()
    async with script.serve() as connection:
        reflector = Reflector(connection=connection, resource=POD, decoder=Pod, sink=table, sleep=soon)
        async with running(reflector.run()):
            await until(lambda: table.names())
    reported = [line.split(" error=")[0] for line in lines if "failed" in line or "works" in line]
    assert reported == [
        "list failed resource=pods",
        "works again resource=pods after=list_403_Forbidden",
        "watch failed resource=pods",
        "list failed resource=pods",
        "works again resource=pods after=list_403_Forbidden",
    ]


@in_virtual_time
async def test_a_candidate_logs_the_leader_and_logs_failed_requests_once(lines: Lines) -> None:
    """The time is virtual, because a request for the Lease times out after one retry period, and that is logged too."""

    async def lead(leadership: Leadership) -> None:
        await asyncio.Event().wait()

    def elector(name: str) -> Elector:
        periods = {"duration": 3.0, "renew_deadline": 2.0, "retry": 0.1}
        return Elector(connection, "kube-system", "lock", name, clock=now, **periods)

    async with (
        serving() as server,
        connected(server) as connection,
        running(elector("one").run(lead)),
    ):
        await until(lambda: any(line.startswith("leadership acquired") for line in lines))
        lines.clear()
        async with running(elector("two").run(lead)):
            leases = ("GET", "coordination.k8s.io/leases")
            await until(lambda: server.requests[leases] > 5)
            assert lines == ["the lease is held lease=kube-system/lock holder=one"]
            server.faults.fail(500, None, r"^GET .*/leases/lock")
            asked = server.requests[leases]
            await until(lambda: server.requests[leases] > asked + 5)
            assert [line.split(" error=")[0] for line in lines[1:]] == ["lease not acquired lease=kube-system/lock"]


@pytest.mark.usefixtures("short_backoff")
async def test_writes_that_wait_for_the_server(server: ApiServer, connection: Connection, lines: Lines) -> None:
    await create_pods(connection, "a")
    table, wanted = Table(), Wanted()
    cache = Cache(connection=connection, sink=table)
    cache.want(POD, Pod)
    writer = Writer(
        connection=connection,
        resources={"Pod": POD},
        desired=wanted,
        objects=table,
        observe=cache.observe,
        now=lambda: NOON,
    )
    async with running(cache.run(), writer.run()):
        await cache.synced()
        server.faults.fail(503, 4, r"^PATCH")
        wanted.want(Annotations("Pod", "default/a", {"x": "1"}))
        writer.touch("Pod", "default/a")
        await asyncio.wait_for(writer.settled(), 20)
    assert writer.stats.throttled == 4
    assert [line.split(" seconds=")[0] for line in lines] == ["writes paused", "writes resumed"]


async def test_a_rejected_request_counts_as_a_response(server: ApiServer, connection: Connection, lines: Lines) -> None:
    server.faults.fail(500, None)
    for _ in range(3):
        with pytest.raises(ApiError):
            await connection.request("GET", "/api/v1/pods")
    assert lines == []

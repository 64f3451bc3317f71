"""Throttling, redirects, compression and sizes, as "OTLP/HTTP" in the specification and RFC 9110 describe them."""

from __future__ import annotations

import asyncio
import time

import pytest
from aiohttp import web

from ovnbridge.node.flows.export import otlp, sink
from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Refused, Sink, Unavailable
from tests.support import tls
from tests.support.waiting import until

CREDENTIALS = {"OTEL_EXPORTER_OTLP_HEADERS": "Authorization=secret"}


def batch(*sizes):
    """Return records with bodies of these sizes. Each has its position as its severity."""
    return b"".join(b'{"severityNumber":%d,"body":"%b"},' % (at, b"x" * size) for at, size in enumerate(sizes))


class Server:
    """Keeps the requests, and the numbers of the records that it takes. `answer` gives a response, or None."""

    def __init__(self, answer=lambda request, number: None):
        self._answer = answer
        self.requests = []
        self.taken = []

    async def handle(self, request):
        body = await request.json()
        self.requests.append(request)
        response = self._answer(request, len(self.requests))
        if response is not None:
            return response
        self.taken += [record["severityNumber"] for record in body["resourceLogs"][0]["scopeLogs"][0]["logRecords"]]
        return web.Response()


def reply(status, **headers):
    return web.Response(status=status, headers={name.replace("_", "-"): value for name, value in headers.items()})


async def write(receiver, *sizes):
    await asyncio.to_thread(receiver.write, batch(*sizes))


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({"Retry_After": "8"}, 8),
        ({"Retry_After": "Sun, 06 Nov 1994 08:49:37 GMT", "Date": "Sun, 06 Nov 1994 08:49:07 GMT"}, 30),
        ({"Retry_After": "Sun Nov  6 08:49:37 1994"}, 0),
        ({"Retry_After": "9" * 400}, 3600),
        ({"Retry_After": "soon"}, 0),
    ],
    ids=["seconds", "the receiver's clock", "the past", "too long", "invalid"],
)
async def test_retry_after_gives_the_pause(headers, seconds):
    server = Server(lambda *_: reply(503, **headers))
    async with tls.server(server.handle, None) as url:
        receiver = Receiver(url, "n1", {})
        with pytest.raises(Unavailable) as error:
            await write(receiver, 1)
        assert error.value.seconds == seconds
        with pytest.raises(Unavailable):
            await write(receiver, 2)
    assert len(server.requests) == (1 if seconds else 2)


async def test_a_throttled_batch_continues_after_the_pause_and_repeats_no_record(monkeypatch):
    monkeypatch.setattr(sink, "_FIRST_RETRY", 0.005)
    times = []

    def answer(_, number):
        times.append(time.monotonic())
        return reply(429, Retry_After="1") if number == 2 else None

    server = Server(answer)
    async with tls.server(server.handle, None) as url:
        queue = Sink("otlp", Receiver(url, "n1", {}))
        queue.offer(batch(*[1400] * 1000), 1000)
        await until(lambda: queue.written + queue.lost)
        await asyncio.to_thread(queue.close, 60)
    assert (server.taken, queue.written, len(times)) == (list(range(1000)), 1000, 3)
    assert times[2] - times[1] >= 1
    assert max(request.content_length for request in server.requests) < 1 << 20


async def test_at_413_only_a_record_that_is_too_large_alone_is_lost(monkeypatch):
    server = Server(lambda request, _: reply(413) if request.content_length > 5000 else None)
    async with tls.server(server.handle, None) as url:
        receiver = Receiver(url, "n1", {})
        with pytest.raises(Refused) as error:
            await write(receiver, *[500] * 20, 6000, *[500] * 20)
        assert (error.value.records, server.taken) == (1, [*range(20), *range(21, 41)])
        server.requests.clear()
        await write(receiver, *[500] * 40)
        assert max(request.content_length for request in server.requests) <= 5000, "it keeps the lower limit"
        later = time.monotonic() + 601
        monkeypatch.setattr(otlp, "time", type("Clock", (), {"monotonic": lambda: later}))
        await write(receiver, *[500] * 40)
        assert max(request.content_length for request in server.requests) > 5000, "it tries the first limit again"


@pytest.mark.parametrize(("status", "requests"), [(301, 3), (308, 3), (307, 4)])
async def test_a_redirect_gets_the_same_request_and_a_permanent_one_is_kept(status, requests):
    server = Server(lambda request, _: reply(status, Location="../new?a=b") if request.path == "/v1/logs" else None)
    async with tls.server(server.handle, None) as url:
        receiver = Receiver(url, "n1", CREDENTIALS)
        await write(receiver, 1)
        await write(receiver, 1)
    last = server.requests[-1]
    assert (server.taken, len(server.requests)) == ([0, 0], requests)
    assert (last.method, last.path_qs, last.headers["Authorization"]) == ("POST", "/new?a=b", "secret")


async def test_another_server_gets_the_records_without_the_credentials():
    other = Server()
    async with tls.server(other.handle, None) as other_url:
        first = Server(lambda *_: reply(308, Location=other_url))
        async with tls.server(first.handle, None) as url:
            receiver = Receiver(url, "n1", CREDENTIALS)
            await write(receiver, 1)
            await write(receiver, 1)
    assert [request.headers.get("Authorization") for request in other.requests] == [None, None]


@pytest.mark.parametrize(
    ("location", "words"),
    [("/v1/logs", "more than 5 times"), ("{plain}", "no TLS"), ("file:///a", "no URL"), ("https://[", "redirects to")],
)
async def test_a_redirect_that_cannot_be_followed_is_explained(tmp_path, location, words):
    pair, plain = tls.key_pair("localhost"), Server()
    (tmp_path / "ca.pem").write_bytes(pair.certificate)
    async with tls.server(plain.handle, None) as plain_url:
        server = Server(lambda *_: reply(307, Location=location.format(plain=plain_url)))
        async with tls.server(server.handle, pair) as url:
            with pytest.raises(Refused, match=words):
                await write(Receiver(url, "n1", {"OTEL_EXPORTER_OTLP_CERTIFICATE": str(tmp_path / "ca.pem")}), 1)
    assert plain.requests == []


@pytest.mark.parametrize(
    ("general", "for_logs", "encoding"), [("", "", None), ("gzip", "", "gzip"), ("gzip", "none", None)]
)
async def test_compression_follows_the_variables(general, for_logs, encoding):
    server = Server()
    environment = {"OTEL_EXPORTER_OTLP_COMPRESSION": general, "OTEL_EXPORTER_OTLP_LOGS_COMPRESSION": for_logs}
    async with tls.server(server.handle, None) as url:
        await write(Receiver(url, "n1", environment), 10_000)
    (request,) = server.requests
    assert (request.headers.get("Content-Encoding"), server.taken) == (encoding, [0])
    assert (request.content_length < 1000) == bool(encoding)

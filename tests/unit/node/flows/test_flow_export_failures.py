"""What the export makes of each failure of a receiver, a file and the controller, with TLS and without."""

from __future__ import annotations

import asyncio
import errno
import json
import os
from types import SimpleNamespace

import msgspec
import pytest
from aiohttp import web

from ovnbridge.kube.connection import ApiError
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.naming import Names, Question
from ovnbridge.node.flows.export import files, namer
from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Refused, Unavailable
from tests.support import tls

BATCH = b'{"severityNumber":9},'
QUESTION = Question(0, "net", 1, "10.0.0.1", "10.0.0.2")
NAMES = Names(vpc="red", source=Endpoint(address="10.0.0.1"), destination=Endpoint(address="10.0.0.2"))
ANSWER = msgspec.json.encode([NAMES])
with_and_without_tls = pytest.mark.parametrize("secure", [False, True], ids=["http", "https"])


class Replies:
    """A handler that gives these statuses and bodies in turn, and keeps the requests' bodies."""

    def __init__(self, *replies):
        self._replies = iter(replies)
        self.requests = []

    async def handle(self, request):
        self.requests.append(await request.json())
        status, body = next(self._replies)
        return web.Response(status=status, body=body, headers={"Location": "/elsewhere"})


def trusting(pair, directory):
    (directory / "ca.pem").write_bytes(pair.certificate)
    return {"OTEL_EXPORTER_OTLP_CERTIFICATE": str(directory / "ca.pem")}


async def outcome(receiver):
    try:
        await asyncio.to_thread(receiver.write, BATCH)
    except (Refused, Unavailable) as error:
        return type(error)
    return None


@with_and_without_tls
async def test_each_status_has_its_meaning_in_otlp_and_the_next_request_works(secure, tmp_path):
    """The specification's table of retryable response codes has 429, 502, 503 and 504."""
    expected = {200: None, 202: None}
    expected |= dict.fromkeys((429, 502, 503, 504), Unavailable)
    expected |= dict.fromkeys((302, 400, 401, 403, 404, 413, 500), Refused)
    replies = Replies(*((status, b"") for status in expected), (200, bytes(100_000)), (200, b"{}"))
    pair = tls.key_pair("localhost")
    async with tls.server(replies.handle, pair if secure else None) as url:
        receiver = Receiver(url, "n1", trusting(pair, tmp_path))
        assert {status: await outcome(receiver) for status in expected} == expected
        assert [await outcome(receiver) for _ in ("a long reply", "the next one")] == [None, None]


@pytest.mark.parametrize(
    ("presented", "trusted"),
    [(("localhost",), ("localhost", "another")), (("other.example",), ("other.example",)), (("localhost",), None)],
    ids=["another CA", "another name", "the system's CAs"],
)
async def test_a_receiver_that_cannot_be_verified_gets_no_record(presented, trusted, tmp_path):
    replies = Replies()
    async with tls.server(replies.handle, tls.key_pair(*presented)) as url:
        receiver = Receiver(url, "n1", trusting(tls.key_pair(*trusted), tmp_path) if trusted else {})
        for _ in range(2):
            with pytest.raises(Unavailable, match="CERTIFICATE_VERIFY_FAILED"):
                await asyncio.to_thread(receiver.write, BATCH)
    assert replies.requests == []


async def test_an_https_url_never_falls_back_to_clear_text():
    replies = Replies((200, b""))
    async with tls.server(replies.handle, None) as url:
        assert await outcome(Receiver(url.replace("http:", "https:"), "n1", {})) is Unavailable
    assert replies.requests == []


def test_a_batch_that_meets_a_full_disk_is_later_written_once(tmp_path, monkeypatch):
    def write_a_part(descriptor, data):
        real_write(descriptor, data[:3])
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    real_write = os.write
    file = files.RotatedFile(tmp_path, "n1", size=1000, files=2)
    for line in (b"first\n", b"second\n"):
        with monkeypatch.context() as full_disk, pytest.raises(Unavailable, match="No space left"):
            full_disk.setattr(os, "write", write_a_part)
            file.write(line)
        file.write(line)
    assert (tmp_path / "n1.jsonl").read_text() == "first\nsecond\n"


def test_a_closed_standard_output_loses_the_records(monkeypatch):
    reader, writer = os.pipe()
    os.close(reader)
    monkeypatch.setattr(files, "_STDOUT", writer)
    with pytest.raises(Refused, match="Broken pipe"):
        files.StandardOutput().write(b"line\n")
    os.close(writer)


class Tokens:
    """The API server, which issues the tokens 1, 2, … while it is up."""

    def __init__(self):
        self.up = True
        self.issued = 0

    async def request(self, *_, **__):
        if not self.up:
            raise ApiError(0, "Unreachable", "no route")
        self.issued += 1
        return json.dumps({"status": {"token": str(self.issued)}})


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=1000.0)
    monkeypatch.setattr(namer, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(namer, "_REQUEST_SECONDS", 60.0)
    return clock


@with_and_without_tls
async def test_after_each_bad_reply_the_controller_gets_a_pause_and_then_a_new_token(secure, clock):
    bad = [(401, ANSWER), (500, ANSWER), (307, ANSWER), (200, b"<html>"), (200, b"[]")]
    replies = Replies(*(reply for failure in bad for reply in (failure, (200, ANSWER))))
    async with tls.server(replies.handle, tls.key_pair("controller") if secure else None) as url:
        client = namer.ControllerClient(Tokens(), "ovn", url)
        for failure in bad:
            assert await client.names([QUESTION]) is None, failure
            assert await client.names([QUESTION]) is None, "during the pause"
            clock.now += 10
            assert await client.names([QUESTION]) == [NAMES], failure
        await client.close()
    assert [int(request["token"]) for request in replies.requests] == [1, 2, 2, 3, 3, 4, 4, 5, 5, 6]


async def test_a_token_is_renewed_before_it_expires_and_also_after_an_outage(clock):
    """A token lives 600 s."""
    replies = Replies(*[(200, ANSWER)] * 5)
    tokens = Tokens()
    async with tls.server(replies.handle, None) as url:
        client = namer.ControllerClient(tokens, "ovn", url)
        for seconds in (0, 100, 400, 500):
            clock.now += seconds
            assert await client.names([QUESTION]) == [NAMES]
        tokens.up = False
        clock.now += 500
        assert await client.names([QUESTION]) is None
        tokens.up = True
        clock.now += 10
        assert await client.names([QUESTION]) == [NAMES]
        await client.close()
    assert [int(request["token"]) for request in replies.requests] == [1, 1, 2, 3, 4]

"""The retries, queues and rate limits that several roles share, each past its limit and more than once."""

from __future__ import annotations

import asyncio
import itertools
import logging
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from ovnbridge.engine.items import Event
from ovnbridge.kube import events
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import POD
from ovnbridge.node import reporter
from ovnbridge.observe import log
from ovnbridge.ovsdb.commit import deferred
from ovnbridge.retry import Backoff
from tests.support.waiting import until

ROW = ("ACL", "a")
MISSING = ("Port_Group", "g")


def test_a_backoff_stays_at_its_longest_delay_and_starts_anew_after_each_success():
    backoff = Backoff(first=1, longest=5, jitter=False)
    for _ in range(2):
        assert [backoff.next() for _ in range(2000)] == [1, 2, 4, *[5] * 1997]
        backoff.reset()


async def test_a_rejected_row_waits_longer_each_time_until_it_is_committed():
    rows = deferred.Deferred(lambda key: None)
    for _ in range(2):
        delays = []
        for _ in range(20):
            delays.append(rows.hold(ROW, "constraint violation"))
            assert ROW in rows
            rows.retry(ROW)
        assert delays == [1, 2, 4, 8, 16, 32, *[60] * 14]
        rows.clear(ROW)
        assert not rows


async def test_each_rejection_gets_its_retry(monkeypatch):
    monkeypatch.setattr(deferred, "_FIRST_DELAY", 0.0)
    touched = asyncio.Queue()
    rows = deferred.Deferred(touched.put_nowait)
    for _ in range(3):
        rows.hold(ROW, "constraint violation")
        assert await asyncio.wait_for(touched.get(), 10) == ROW
        rows.retry(ROW)


def test_a_row_is_woken_only_while_it_waits():
    touched = []
    rows = deferred.Deferred(touched.append)
    for times in (1, 2):
        rows.wait(ROW, [MISSING])
        rows.appeared({MISSING})
        rows.retry(ROW)
        rows.appeared({MISSING})
        assert touched == [ROW] * times


class Api:
    """Counts the writes, and fails each with `error` if there is one."""

    def __init__(self):
        self.writes = 0
        self.error = None

    async def request(self, *_, **__):
        self.writes += 1
        if self.error:
            raise self.error

    create = patch = request


@pytest.mark.parametrize("error", [None, ApiError(500, "InternalError", ""), TimeoutError()], ids=repr)
async def test_an_agents_queue_of_events_takes_more_after_each_overflow(monkeypatch, error):
    monkeypatch.setattr(reporter, "_QUEUE", 3)
    api = Api()
    api.error = error
    node = reporter.Reporter(api, node_name="n1", failures=(ApiError,))
    task = asyncio.create_task(node.run())
    for total in (3, 6):
        for _ in range(5):
            node.node_event(reason="Why", message="")
        await until(lambda total=total: api.writes == total, "the queue drains")
    assert await node.annotate_node({"a": "b"}) == (error is None)
    task.cancel()


class Poster:
    """The controller's poster of events, with a clock that the test sets."""

    def __init__(self):
        self.api = Api()
        self.now = datetime(2026, 1, 1, tzinfo=UTC)
        self.events = events.EventPoster(connection=self.api, component="c", instance="i", now=lambda: self.now)
        self._serials = itertools.count()

    async def post(self, count, pod="a/web"):
        """Offer different events about one pod, and return the number of requests that they cause."""
        before = self.api.writes
        for serial in itertools.islice(self._serials, count):
            event = Event("Pod", pod, "Warning", "Why", str(serial))
            self.events.consider(POD, pod, [event], SimpleNamespace(metadata=SimpleNamespace(uid="u", deleting=False)))
        task = asyncio.create_task(self.events.run())
        await until(self.events.idle, "the events are posted")
        task.cancel()
        return self.api.writes - before


async def test_an_object_gets_25_events_and_then_one_in_five_minutes():
    """These are the numbers of client-go's spam filter."""
    poster = Poster()
    for _ in range(2):
        assert await poster.post(30) == 25
        for _ in range(2):
            poster.now += timedelta(minutes=5)
            assert await poster.post(3) == 1
        poster.now += timedelta(days=1)


async def test_the_queue_of_events_takes_more_after_each_overflow(monkeypatch):
    monkeypatch.setattr(events, "QUEUE", 3)
    poster = Poster()
    assert [await poster.post(5) for _ in range(3)] == [3, 3, 3]
    assert poster.events.dropped == 6


@pytest.mark.parametrize(("status", "attempts"), [(401, 6), (429, 6), (500, 6), (403, 1), (422, 1)])
async def test_each_event_has_its_own_attempts(monkeypatch, status, attempts):
    monkeypatch.setattr(events, "Backoff", lambda **_: Backoff(first=0, longest=0))
    poster = Poster()
    poster.api.error = ApiError(status, "Planted", "")
    assert [await poster.post(1) for _ in range(2)] == [attempts] * 2
    assert (poster.events.posted, poster.events.dropped) == (0, 2)


class Unreachable(Api):
    """Gives no answer to the first writes, and then `last`."""

    def __init__(self, last=None):
        super().__init__()
        self.last = last

    async def request(self, *_, **__):
        self.error = ApiError(0, "ConnectionReset", "") if self.writes < 20 else self.last
        await super().request()

    create = patch = request


async def test_an_event_of_the_controller_survives_a_broken_connection(monkeypatch):
    monkeypatch.setattr(events, "Backoff", lambda **_: Backoff(first=0, longest=0))
    poster = Poster()
    poster.api = poster.events._connection = Unreachable()
    assert await poster.post(1) == 21
    assert (poster.events.posted, poster.events.dropped) == (1, 0)


@pytest.mark.parametrize("last", [None, ApiError(409, "AlreadyExists", "")], ids=["was lost", "had arrived"])
async def test_an_event_of_an_agent_survives_a_broken_connection(monkeypatch, caplog, last):
    monkeypatch.setattr(reporter, "Backoff", lambda **_: Backoff(first=0, longest=0))
    api = Unreachable(last)
    node = reporter.Reporter(api, node_name="n1", failures=(ApiError,))
    task = asyncio.create_task(node.run())
    for _ in range(2):
        node.node_event(reason="DynamicAddressMoved", message="")
    await until(lambda: api.writes == 22, "both events are sent")
    task.cancel()
    assert "write to Kubernetes failed" not in caplog.text


def test_the_log_is_still_limited_after_more_kinds_of_message_than_it_remembers():
    limit = log.Bounded(lambda: 0.0)

    def is_logged(text):
        return limit.filter(logging.makeLogRecord({"name": "x", "msg": text, "levelno": logging.WARNING}))

    for flood in ("first", "second"):
        assert all(is_logged(f"{flood} {number}") for number in range(1500))
        assert sum(is_logged(flood) for _ in range(2 * log.BURST)) == log.BURST

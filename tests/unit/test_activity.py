"""A process reports work from the moment that it is queued until it is done, and only then."""

from __future__ import annotations

import asyncio

import aiohttp
import pytest

from ovnbridge import activity
from ovnbridge.activity import Wakeup, Work
from ovnbridge.observe import http
from ovnbridge.retry import wait_for_event


def is_busy(name):
    return name in activity.report().busy


@pytest.fixture
async def reconciler():
    """A resting loop, and the event that ends each of its rounds."""
    wakeup, done = Wakeup("loop"), asyncio.Event()

    async def run():
        while True:
            await wait_for_event(wakeup, 3600)
            wakeup.clear()
            await done.wait()
            done.clear()

    task = asyncio.create_task(run())
    await asyncio.sleep(0)
    yield wakeup, done, task
    task.cancel()


async def test_a_loop_is_busy_from_its_wakeup_to_the_end_of_its_round(reconciler):
    wakeup, done, _ = reconciler
    states = [is_busy("loop")]
    wakeup.set()
    states.append(is_busy("loop"))
    await asyncio.sleep(0)
    assert not wakeup.is_set()
    states.append(is_busy("loop"))
    done.set()
    await asyncio.sleep(0)
    assert [*states, is_busy("loop")] == [False, True, True, False]


async def test_a_loop_that_has_ended_is_not_busy(reconciler):
    wakeup, _, task = reconciler
    wakeup.set()
    task.cancel()
    await asyncio.wait([task])
    assert not is_busy("loop")


def test_work_is_reported_while_it_is_pending_and_has_an_owner():
    queue = ["one"]
    work = Work("queue", lambda: bool(queue))
    assert is_busy("queue")
    queue.clear()
    assert not is_busy(work.name)
    queue.append("two")
    del work
    assert not is_busy("queue")


@pytest.mark.parametrize(("is_local", "status"), [(True, 200), (False, 403)])
async def test_only_the_same_host_reads_the_report(monkeypatch, is_local, status):
    monkeypatch.setattr(http, "_local", lambda _: is_local)
    work = Work("secret", lambda: True)
    server = http.HealthServer()
    await server.listen("127.0.0.1", 0)
    async with aiohttp.request("GET", f"http://127.0.0.1:{server.ports[0]}/activity") as response:
        assert (response.status, work.name in await response.text()) == (status, is_local)
    await server.close()

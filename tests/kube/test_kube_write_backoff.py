"""Writes to one object back off when they repeat. The clock of the first tests is a number."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable

from kube_harness import NOON, Table, Wanted, create_pods, running, until
from ovnbridge_lab.api import ApiServer

from ovnbridge.engine.items import Annotations
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.repeats import Repeats
from ovnbridge.kube.writer import Writer
from ovnbridge.model.kube import Pod
from ovnbridge.model.resource import POD

KEY = ("Vip", "v")


def delays(repeats: Repeats, writes: Iterable[object], gap: float, now: float = 0.0) -> list[float]:
    """Return how long each write waits, when the object needs it `gap` seconds after the one before."""
    found = []
    for write in writes:
        now += gap
        found.append(repeats.delay(KEY, now, itertools.repeat(write).__next__))
        now += found[-1]
        assert not found[-1] or repeats.delay(KEY, now, object) == 0, "it waits once"
        repeats.finished(KEY, now, now, wrote=True)
    return found


def test_a_loop_of_creation_and_deletion_slows_down_to_the_longest_delay() -> None:
    found = delays(Repeats(), itertools.islice(itertools.cycle(("create", "delete")), 26), gap=0.003)
    assert found == [0] * 16 + [0.25, 0.5, 1, 2, 4, 8, 16, 30, 30, 30]


def test_a_pause_ends_the_back_off() -> None:
    repeats = Repeats()
    assert delays(repeats, ["patch"] * 20, gap=0.003)[-1] > 0
    assert delays(repeats, ["patch"] * 16, gap=0.003, now=100.0) == [0] * 16


def test_counts_that_change_each_second_never_wait() -> None:
    assert set(delays(Repeats(), [1, 2] * 200, gap=1.0)) == {0}


def test_different_writes_wait_only_in_a_very_long_series_and_then_briefly() -> None:
    assert delays(Repeats(), range(300), gap=0.003) == [0] * 200 + [0.25] * 100


async def test_the_writer_backs_off_from_one_object_and_serves_the_others(
    server: ApiServer, connection: Connection
) -> None:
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
    looping = True

    def changed(kind: str, key: str) -> None:
        """Act as a unit that reads its own output and wants the opposite."""
        if key == "default/a" and looping:
            present = table.tables[kind][key].metadata.annotation("x")
            wanted.want(Annotations(kind, key, {"x": "1" if present != "1" else "2"}))
        writer.touch(kind, key)

    await create_pods(connection, "a", "b")
    async with running(cache.run(), writer.run()):
        await asyncio.wait_for(cache.synced(), 5)
        table.on_change = changed
        changed("Pod", "default/a")
        await until(lambda: writer.stats.repeats > 0 or server.requests["PATCH", "core/pods"] > 150)
        assert writer.stats.repeats > 0
        looping = False
        for name in "ab":
            wanted.want(Annotations("Pod", f"default/{name}", {"x": "last"}))
            writer.touch("Pod", f"default/{name}")
        await asyncio.wait_for(writer.settled(), 10)
    assert [pod.metadata.annotation("x") for pod in table.tables["Pod"].values()] == ["last", "last"]

"""Each queue, cache and period of the flow records, past its limit and more than once. No test waits for a clock."""

from __future__ import annotations

import json
import threading
from datetime import datetime
from types import SimpleNamespace

import pytest
from recording_node import DROPPED, interface_ids, local_pod

from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.naming import Names
from ovnbridge.model.flows.wire import Record
from ovnbridge.node.flows import holders
from ovnbridge.node.flows.export import exporter, namer, sink
from ovnbridge.node.flows.export.templates import JsonLines
from ovnbridge.node.flows.overload import Overload
from tests.support.waiting import wait_until


class Destination:
    """Writes nothing until `open` is set, and raises the errors in `failures` first."""

    def __init__(self):
        self.open = threading.Event()
        self.failures = []
        self.batches = []

    def write(self, batch):
        self.open.wait()
        if self.failures:
            raise self.failures.pop(0)
        self.batches.append(batch)


@pytest.mark.parametrize("failure", [None, sink.Refused("no")], ids=["delivered", "refused"])
def test_a_full_queue_has_all_its_room_again_each_time_it_has_drained(monkeypatch, failure):
    monkeypatch.setattr(sink, "QUEUE_BYTES", 10)
    destination = Destination()
    queue = sink.Sink("test", destination)
    for rounds in (1, 2, 3):
        destination.open.clear()
        destination.failures = [failure] * 2 if failure else []
        for _ in range(3):
            queue.offer(b"12345", 1)
        assert queue.written + queue.lost == 3 * rounds - 2, "only the third batch has no room"
        destination.open.set()
        wait_until(lambda total=3 * rounds: queue.written + queue.lost == total, "the queue drains")
    queue.close(60)
    assert (queue.written, queue.lost) == ((0, 9) if failure else (6, 3))


def test_each_outage_is_retried_and_logged_once(monkeypatch, caplog):
    caplog.set_level("INFO")
    monkeypatch.setattr(sink, "_FIRST_RETRY", 0.001)
    destination = Destination()
    destination.open.set()
    queue = sink.Sink("test", destination)
    for number, batch in enumerate((b"a", b"b"), 1):
        destination.failures = [sink.Unavailable("away")] * 3
        queue.offer(batch, 1)
        wait_until(lambda number=number: queue.written == number, "the batch arrives")
    queue.close(60)
    assert (destination.batches, queue.lost) == ([b"a", b"b"], 0)
    assert caplog.messages == ["flow export fails", "flow export works again"] * 2


def test_what_an_absent_destination_has_not_taken_at_the_end_is_lost():
    destination = Destination()
    destination.open.set()
    destination.failures = [sink.Unavailable("away")] * 100
    queue = sink.Sink("test", destination)
    queue.offer(b"a", 2)
    queue.offer(b"b", 3)
    queue.close(60)
    assert (queue.written, queue.lost) == (0, 5)


class Export:
    """An exporter with its namer, whose clock, recorder, controller and sink are this object."""

    name = "test"

    def __init__(self, monkeypatch):
        self.now = 1000.0
        self.lost = 0
        self.batches = []
        self.asked = []
        clock = SimpleNamespace(time=lambda: self.now, monotonic=lambda: self.now)
        monkeypatch.setattr(exporter, "time", clock)
        monkeypatch.setattr(namer, "time", clock)
        self.recorder = SimpleNamespace(started=self.now, paused=False, gaps=[], lost={}, node_name="n1")
        self.recorder.keep_for_export = lambda: None
        form = JsonLines()
        self.namer = namer.Namer("n1", holders.Holders(), [form], self.names, lambda _: "own")
        self.exporter = exporter.Exporter(self.recorder, self.namer, {self: form}, all_traffic=True)

    async def names(self, questions):
        self.asked += [int(question.source.rpartition(".")[2]) for question in questions]
        named = (Endpoint(address=question.source, pod="client") for question in questions)
        return [Names(vpc="red", source=source, destination=Endpoint(address="10.0.1.1")) for source in named]

    def offer(self, batch, _records):
        self.batches.append([json.loads(line) for line in batch.splitlines()])

    async def tick(self, seconds, *clients):
        """Let time pass, and export one record of each client, given by the last byte of its address."""
        self.now += seconds
        self.recorder.take_for_export = lambda: [record(f"10.0.0.{client}") for client in clients]
        await self.exporter._export_new()
        self.exporter._cover(closing=False)

    def lines(self, key):
        return [line[key] for batch in self.batches for line in batch if key in line]

    def periods(self):
        def seconds(text):
            return datetime.fromisoformat(text).timestamp()

        return [(seconds(line["since"]), seconds(line["until"]), line["lost"]) for line in self.lines("coverage")]


def record(source):
    return Record(
        serial=1,
        time=1000.0,
        subnet="net",
        rule=DROPPED,
        source=source,
        destination="10.0.1.1",
        protocol=6,
        source_port=40000,
        destination_port=80,
        packets=1,
    )


@pytest.fixture
def export(monkeypatch):
    return Export(monkeypatch)


async def test_each_record_of_several_batches_is_exported_once_and_in_order(export, monkeypatch):
    monkeypatch.setattr(exporter, "_BATCH", 2)
    await export.tick(1, 1, 2, 3, 4, 5)
    await export.tick(1)
    await export.tick(1, 6, 7, 8)
    assert [source["address"] for source in export.lines("source")] == [f"10.0.0.{n}" for n in range(1, 9)]
    assert max(map(len, export.batches)) == 2


async def test_each_period_has_only_its_own_losses(export):
    """A period ends 2 s before it is written."""
    await export.tick(0)
    for in_sink, in_recorder in ((3, 1), (3, 1), (5, 2)):
        export.lost = in_sink
        export.recorder.lost = {"malformed": in_recorder}
        await export.tick(20)
        await export.tick(20)
    assert export.periods() == [(1000, 1000, 0), (1000, 1038, 4), (1038, 1078, 0), (1078, 1118, 3)]


async def test_no_period_covers_a_pause(export):
    await export.tick(0)
    for _ in range(2):
        export.recorder.paused = True
        await export.tick(10)
        await export.tick(40)
        export.recorder.gaps.append((export.now - 40, export.now))
        export.recorder.paused = False
        await export.tick(0)
    spans = [(since, until) for since, until, _ in export.periods()]
    assert spans == [(1000, 1000), (1000, 1008), (1050, 1050), (1050, 1058), (1100, 1100)]


async def test_names_are_asked_for_again_once_in_each_minute(export):
    for minute in (1, 2, 3):
        await export.tick(31, 1)
        await export.tick(31, 1)
        assert export.asked == [1] * minute


async def test_the_cache_of_names_is_emptied_each_time_it_is_full(export, monkeypatch):
    monkeypatch.setattr(namer, "MAX_KEYS", 2)
    for _ in range(3):
        await export.tick(1, 1, 2, 3)
    assert export.asked == [1, 2, 3] * 3
    assert {source["pod"] for source in export.lines("source")} == {"client"}


async def test_each_round_has_its_own_requests_to_the_controller(export, monkeypatch):
    monkeypatch.setattr(namer, "MAX_REQUESTS", 2)
    monkeypatch.setattr(namer, "MAX_QUESTIONS", 1)
    for first in (1, 4, 7):
        await export.tick(1, first, first + 1, first + 2)
    assert (export.asked, export.namer.unnamed) == ([1, 2, 4, 5, 7, 8], 3)


def test_only_the_latest_departed_pods_are_remembered(monkeypatch):
    monkeypatch.setattr(holders, "MAX_DEPARTED", 2)
    known = holders.Holders()
    for number in range(6):
        name = f"web{number}"
        known.update({f"veth{number}": interface_ids(name)}, [local_pod(name)], 1000.0 + number)
    assert [(holder.pod, holder.until) for holder in known.after(0)] == [("web3", 1004), ("web4", 1005), ("web5", None)]


def test_a_flood_after_a_calm_time_starts_with_the_shortest_pause_again():
    overload = Overload(100)
    for start in (1000, 2000):
        overload.count(10_000, start)
        assert (overload.paused(start + 9), overload.paused(start + 10)) == (True, False)
        overload.count(10_000, start + 10)
        assert (overload.paused(start + 29), overload.paused(start + 30)) == (True, False)

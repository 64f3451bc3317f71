"""`ovnbridge flows --flows` on the files of an export. See docs/reference/flow-format.md."""

from __future__ import annotations

import gzip
import json
import re
from dataclasses import fields, replace
from pathlib import Path

import pytest

from ovnbridge.cli import main
from ovnbridge.model.flows.flow import Endpoint, Flow, Policy
from ovnbridge.operations.flows.tally import Tally
from tests.support.scenarios.flows import flow, pod_end

REFERENCE = Path(__file__).parents[4] / "docs/reference/flow-format.md"
WEB, DB = pod_end("store/web", "10.0.0.1"), pod_end("store/db", "10.0.0.2", 5432)


def line(second, node="node1"):
    """The flow's packet count is its second, so that a test can distinguish the flows."""
    return flow(WEB, DB, second=second, packets=second, node=node).to_json() + b"\n"


def coverage(since, until, node="node1", lost=0):
    period = {"since": f"2026-01-01T{since}:00Z", "until": f"2026-01-01T{until}:00Z", "lost": lost}
    return json.dumps({"coverage": period, "node": node}).encode() + b"\n"


@pytest.fixture
def read(tmp_path, capsys):
    def run(files, *options):
        for name, content in files.items():
            (tmp_path / name).write_bytes(content)
        status = main(["flows", "--flows", str(tmp_path), "--output=json", *options])
        output = capsys.readouterr()
        return status, [json.loads(text)["packets"] for text in output.out.splitlines()], output.err

    return run


def test_files_of_several_nodes_are_merged_and_their_common_period_is_stated(read):
    status, printed, messages = read(
        {
            "node1.jsonl": line(30) + coverage("09:10", "09:20", lost=4),
            "node1.old.jsonl.gz": gzip.compress(coverage("09:00", "09:00") + line(10) + coverage("09:00", "09:05")),
            "node2.jsonl": coverage("08:00", "09:01", "node2")
            + line(20, "node2")
            + coverage("09:01", "09:30", "node2"),
        }
    )
    assert (status, printed) == (0, [10, 20, 30])
    assert [message.removeprefix("ovnbridge: ") for message in messages.splitlines()] == [
        "the records of all 2 nodes cover the time from 2026-01-01 09:01:00 to 2026-01-01 09:20:00 UTC",
        "node1 recorded nothing from 2026-01-01 09:05:00 to 2026-01-01 09:10:00:"
        " the agent did not record, or a file is missing",
        "node1 has lost 4 records",
    ]


def test_the_period_of_the_last_flows_begins_after_the_others(read):
    _, printed, messages = read({"a.jsonl": coverage("09:00", "09:00") + line(30) + line(10) + line(20)}, "--last=2")
    assert printed == [20, 30]
    assert "from 2026-01-01 09:02:24 to" in messages


@pytest.mark.parametrize(
    "other",
    [
        b'{"time":"2026-01-01T09:0',
        b"2026-01-01T09:00:00Z [info] flow records started\n",
        b"\xff\xfe\n",
        b"[" * 100_000 + b"\n",
        line(5).replace(b"10.0.0.1", b"fd00::1"),
        line(5).replace(b"Z", b"", 1),
    ],
    ids=["cut off", "log message", "no UTF-8", "nested", "two families", "no zone"],
)
def test_a_line_that_is_no_flow_is_reported_and_alone_it_is_an_error(read, other):
    status, printed, messages = read({"a.jsonl": line(10) + b"\r\n" + other})
    assert (status, printed) == (0, [10])
    assert re.search(r"skipped lines that are no flows: 1\. The first is \S+a\.jsonl, line 3: ", messages)
    status, _, messages = read({"a.jsonl": other})
    assert status == 1
    assert "a.jsonl, line 1: " in messages


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({}, "has no files to read"),
        ({"a.jsonl": b""}, "the files are empty"),
        ({"a.jsonl.gz": gzip.compress(line(1))[:-20]}, "ended before"),
        ({"a.zip": b"PK\x03\x04"}, "unpack it"),
        ({"a.json": json.dumps(json.loads(line(1)), indent=2).encode()}, "one record on each line"),
    ],
)
def test_unusable_files_are_an_error(read, files, words):
    status, _, messages = read(files)
    assert status == 1
    assert words in messages


def test_a_line_of_release_0_2_0_is_application_traffic(read):
    old = json.loads(line(10))
    for end in (old["source"], old["destination"]):
        del end["services"], end["eip"]
    del old["traffic"], old["handshake"]
    status, printed, messages = read({"a.jsonl": json.dumps(old).encode()})
    assert (status, printed) == (0, [10])
    assert "no coverage lines" in messages


def test_the_reference_has_every_field_and_its_examples_can_be_read(read):
    page = REFERENCE.read_text()
    documented = {name for cell in re.findall(r"^\| ([^|]+) \|", page, re.M) for name in re.findall(r"`(\w+)`", cell)}
    assert {field.name for kind in (Flow, Endpoint, Policy) for field in fields(kind)} <= documented
    examples = [json.dumps(json.loads(block)) for block in re.findall(r"^```json\n(.*?)^```", page, re.M | re.S)]
    status, printed, messages = read({"a.jsonl": "\n".join(examples).encode()})
    assert (status, len(printed), len(messages.splitlines())) == (0, 1, 1)


def test_replaced_pods_and_outside_clients_take_bounded_room(monkeypatch):
    monkeypatch.setattr("ovnbridge.operations.flows.tally.MAX_OUTSIDE", 2)
    tally = Tally()
    for number in range(50):
        tally.add(flow(replace(WEB, pod=f"web-{number}", address=f"10.0.1.{number}"), DB))
        tally.add(flow(Endpoint(address=f"203.0.113.{number}"), DB))
    counts = {seen.source.workload or seen.source.address: seen.count for seen in tally.passed()}
    assert counts == {"web": 50, "203.0.113.0": 1, "203.0.113.1": 1, "0.0.0.0/0": 48}
    assert list(tally.warnings()) == []


def test_connections_beyond_the_limit_are_counted(monkeypatch):
    monkeypatch.setattr("ovnbridge.operations.flows.tally.MAX_CONNECTIONS", 3)
    tally = Tally()
    for port in (1, 2, 3, 4, 5, 1):
        tally.add(flow(WEB, replace(DB, port=port)))
    assert [seen.count for seen in tally.passed()] == [2, 1, 1]
    assert next(tally.warnings()).startswith("2 flows were left out")

"""`--flows` reads the forms in which runtimes, kubectl, collectors and archivers keep an export."""

from __future__ import annotations

import bz2
import gzip
import io
import json
import lzma
import os
import subprocess
import sys
import tarfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from ovnbridge.cli import main
from ovnbridge.operations.flows.envelopes import Unwrapper
from ovnbridge.operations.flows.tally import Tally
from tests.support.scenarios.flows import flow, pod_end

WEB, DB = pod_end("store/web", "10.0.0.1", app="wéb"), pod_end("store/db", "10.0.0.2", 5432)
COVERAGE = '{"coverage":{"since":"2026-01-01T09:00:00Z","until":"2026-01-01T09:00:00Z","lost":3},"node":"node1"}'
FLOWS = [flow(WEB, DB, second=second).to_json().decode() for second in (1, 2)]
LINES = [COVERAGE, *FLOWS]
TIME = "2026-01-01T09:02:16.123456789Z"


def each(form, lines=LINES):
    return "".join(f"{form(line)}\n" for line in lines).encode()


PLAIN = each(str)


def request(*bodies):
    return json.dumps({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": body} for body in bodies]}]}]})


def any_value(value):
    """Return the form of OTLP for a parsed line. The collector's JSON parser makes each number a float."""
    if isinstance(value, dict):
        return {"kvlistValue": {"values": [{"key": key, "value": any_value(inner)} for key, inner in value.items()]}}
    if isinstance(value, list):
        return {"arrayValue": {"values": [any_value(inner) for inner in value]} if value else {}}
    return {"stringValue": value} if isinstance(value, str) else {"doubleValue": float(value)}


def tar(*contents):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as writer:
        for content in contents:
            member = tarfile.TarInfo("flows/a")
            member.size = len(content)
            writer.addfile(member, io.BytesIO(content))
    return archive.getvalue()


FORMS = {
    "CRI": each(lambda line: f"{TIME} stdout F {line}"),
    "CRI in parts": each(lambda line: f"{TIME} stdout P {line[:50]}\n{TIME} stderr F \n{TIME} stdout F {line[50:]}"),
    "Docker": each(lambda line: json.dumps({"log": f"{line}\n", "stream": "stdout", "time": TIME})),
    "kubectl": each(lambda line: f"[pod/kube-ovn-cni-x7k2p/cni] {TIME} {line}"),
    "logcli": each(lambda line: f'{TIME} {{app="kube-ovn-cni"}} {line}'),
    "Loki": each(lambda line: json.dumps({"labels": {"app": "kube-ovn-cni"}, "line": line, "timestamp": TIME})),
    "Fluent Bit": each(lambda line: f"kube.cni: [1767258136.1, {json.dumps({'log': f'{TIME} stdout F {line}'})}]"),
    "numbers as floats": each(lambda line: json.dumps(json.loads(line, parse_int=float))),
    "numbers as text": each(lambda line: json.dumps(json.loads(line, parse_int=str))),
    "an array": f"[{','.join(LINES)}]".encode(),
    "OTLP": request(*({"stringValue": line} for line in LINES)).encode(),
    "OTLP of a container log": each(lambda line: request({"stringValue": f"{TIME} stdout F {line}"})),
    "OTLP with parsed bodies": each(lambda line: request(any_value(json.loads(line)))),
    "a byte order mark and CRLF": b"\xef\xbb\xbf" + PLAIN.replace(b"\n", b"\r\n"),
    "UTF-16": PLAIN.decode().encode("utf-16"),
    "a hole": bytes(200_000) + PLAIN,
    "gzip twice": gzip.compress(gzip.compress(PLAIN)),
    "bzip2": bz2.compress(PLAIN),
    "xz": lzma.compress(PLAIN),
    "tar": tar(each(str, LINES[:2]), gzip.compress(each(str, LINES[2:]))),
}


@pytest.fixture
def read(tmp_path, capsys):
    """Return a function that gives the printed flows, and the messages without the period."""

    def run(files, *paths):
        for name, content in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_bytes(content)
        status = main(["flows", "--output=json", *(f"--flows={path}" for path in paths or [tmp_path])])
        output = capsys.readouterr()
        assert status == 0, output.err
        messages = output.err.replace(f"{tmp_path}/", "").replace("ovnbridge: ", "").splitlines()
        return output.out.splitlines(), messages[1:]

    return run


@pytest.mark.parametrize("form", FORMS)
def test_each_form_gives_the_flows_and_the_coverage_of_the_plain_file(read, form):
    assert read({"0.log.20260101-090000": FORMS[form]}) == (FLOWS, ["node1 has lost 3 records"])


def test_standard_input(read, monkeypatch):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(gzip.compress(PLAIN))))
    assert read({}, "-")[0] == FLOWS


def test_a_damaged_file_costs_only_its_own_records_and_each_file_is_named(read, tmp_path):
    many = [flow(WEB, DB, second=-second).to_json().decode() for second in range(90, 0, -1)]
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "gone").symlink_to("absent")
    (tmp_path / "loop").symlink_to(".")
    files = {
        "._a.jsonl": b"\0\5\26\7\0\2\0\0Mac OS X",
        "a.jsonl": FLOWS[0][:80].encode(),
        "a.jsonl.1": PLAIN,
        "a.jsonl.2.gz": gzip.compress(each(str, many))[:-100],
        "a.jsonl.3.gz": b"\x1f\x8b" + bytes(20),
        "empty.jsonl": b"",
        "notes.txt": b"copied on Monday\n",
    }
    printed, messages = read(files)
    assert len(printed) > 50
    assert printed == [*many[: len(printed) - 2], *FLOWS]
    for name in {*files, "pipe", "gone", "loop"} - {"a.jsonl.1", "empty.jsonl"}:
        assert any(f"{name}: " in message or f"{name}, line" in message for message in messages), name


def test_copies_of_different_days_count_each_line_once(read, tmp_path):
    files = {"monday/a.jsonl": each(str, LINES[:2]), "tuesday/a.json": FORMS["OTLP with parsed bodies"]}
    printed, messages = read(files, tmp_path, tmp_path / "monday/a.jsonl")
    assert printed == FLOWS
    assert messages == [
        "node1 has lost 3 records",
        "monday/a.jsonl: it is read once, as monday/a.jsonl",
        "lines that repeat earlier ones, and count once: 2, in tuesday/a.json",
    ]


@pytest.mark.parametrize("field", ["verdict", "direction", "traffic", "handshake"])
def test_a_value_of_a_later_release_is_shown_and_allows_nothing_by_itself(read, field):
    later = json.loads(FLOWS[0]) | {field: "novel", "added": [1]}
    (printed,), messages = read({"a.jsonl": json.dumps(later).encode()})
    assert json.loads(printed)[field] == "novel"
    assert f"a later release: {field} novel." in messages[0]
    tally = Tally()
    tally.add(*Unwrapper().entries(printed.encode()))
    assert len(tally.passed()) == (field == "handshake")


@pytest.mark.parametrize(
    ("chunk", "words"), [(b"\n", "have no flow"), (b"a", "of one line"), (b"\0", "MiB of zeros")], ids=repr
)
def test_a_small_file_that_unpacks_without_end_is_left(read, chunk, words):
    endless = gzip.compress(chunk * (8 << 20)) * 1000
    printed, messages = read({"a.jsonl": PLAIN, "endless.gz": endless})
    assert printed == FLOWS
    assert messages[-1].startswith("endless.gz: its rest is not read")
    assert words in messages[-1]


def test_a_very_long_line_costs_only_itself(read):
    printed, messages = read({"a.gz": gzip.compress(b'{"a":"' + b"a" * (80 << 20) + b'"}\n' + PLAIN, 1)})
    assert printed == FLOWS
    assert messages[-1] == "skipped lines that are no flows: 1. The first is a.gz, line 1: it is longer than 2 MiB"


@pytest.mark.parametrize("days", [(0, 0), (2, 0), (2, 2)])
def test_flows_have_dates_unless_all_are_of_today(tmp_path, capsys, days):
    late = datetime.now(UTC).replace(hour=23, minute=59, second=58)
    times = [late - timedelta(days=ago, seconds=-number) for number, ago in enumerate(days)]
    (tmp_path / "a").write_bytes(b"\n".join(replace(flow(WEB, DB), time=time).to_json() for time in times))
    main(["flows", f"--flows={tmp_path}"])
    printed = [line.partition(" allowed")[0] for line in capsys.readouterr().out.splitlines()]
    dated = times[0].date() != datetime.now(UTC).date()
    assert printed == [time.strftime("%F %T" if dated else "%T") for time in times]


@pytest.mark.slow
@pytest.mark.parametrize(
    "directives",
    [
        "compress\ndelaycompress",
        "compress\ncopytruncate",
        "dateext\ndateformat -%Y%m%d-DAY\ncompress\ncompresscmd /usr/bin/xz",
        "compress\ncompresscmd /usr/bin/zstd\ncompressext .zst",
    ],
    ids=["delayed", "copytruncate", "dates and xz", "zstd"],
)
def test_the_files_of_logrotate(read, tmp_path, directives):
    """The writer keeps its file open without O_APPEND where logrotate truncates it, as a collector does."""
    (tmp_path / "flows").mkdir()
    current = tmp_path / "flows/node1.jsonl"
    lines = [flow(WEB, DB, second=day * 86400).to_json().decode() for day in range(4)]
    for day, line in enumerate(lines):
        if day:
            rules = f"{current} {{\nrotate 7\nsu root root\n{directives.replace('DAY', str(day))}\n}}\n"
            (tmp_path / "rules").write_text(rules)
            subprocess.run(["logrotate", "-f", "-s", tmp_path / "state", tmp_path / "rules"], check=True)
        with current.open("wb") as file:
            file.seek(day * (len(line) + 1) if "copytruncate" in directives else 0)
            file.write(f"{line}\n".encode())
    printed, messages = read({}, tmp_path / "flows")
    assert len(list(current.parent.iterdir())) == len(lines)
    assert (printed, len(messages)) == (lines, 1), "only the coverage lines are missing"

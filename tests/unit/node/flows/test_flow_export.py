"""The agent's export, from IPFIX datagrams to files and receivers. See docs/reference/flow-format.md."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import threading
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from ipfix_messages import tcp_record
from recording_node import ALLOWED, DROPPED, NODE_ADDRESS, PROBED, local_pod, recording

from ovnbridge.model.flows.flow import Endpoint, Policy
from ovnbridge.model.flows.naming import Frontends, Names, Question
from ovnbridge.model.resource import POD
from ovnbridge.node.flows.export import exporter, namer, sink
from ovnbridge.node.flows.export.exporter import Exporter
from ovnbridge.node.flows.export.files import RotatedFile
from ovnbridge.node.flows.export.namer import ControllerClient, Namer
from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Refused, Sink, Unavailable
from ovnbridge.node.flows.export.templates import JsonLines, LogRecords
from ovnbridge.roles.cni import role
from ovnbridge.settings import Unusable, parse
from tests.support.waiting import until

ROOT = Path(__file__).parents[4]
ODD_TEXT = '100% "port":0, %d\n'
"""It has everything that a format string or JSON gives a meaning."""


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("ovnbridge.node.flows.recorder._TICK", 0.005)
    monkeypatch.setattr(exporter, "_TICK", 0.005)
    monkeypatch.setattr(sink, "_FIRST_RETRY", 0.005)


class Controller:
    """Names every source `client`, while it is up."""

    def __init__(self):
        self.up = True
        self.questions = []

    async def names(self, questions):
        if not self.up:
            return None
        self.questions += questions
        return [self.answer(question) for question in questions]

    def answer(self, question):
        return Names(
            vpc="red",
            source=Endpoint(address=question.source, pod="client", labels={"port": ODD_TEXT}),
            destination=Endpoint(address=question.destination, pod=question.local.pod),
            frontends=Frontends(services={"tcp/80": ("shop/web",), "udp/81": ("shop/other",)}),
            policies=(Policy(kind="NetworkPolicy", namespace="shop", name="lock"),),
            explanation=ODD_TEXT,
        )


class Memory:
    def __init__(self):
        self.content = b""

    def write(self, batch):
        self.content += batch

    def lines(self, key="time"):
        return [line for line in map(json.loads, self.content.splitlines()) if key in line]


@asynccontextmanager
async def exporting(destination, form=None, *, all_traffic=False):
    """Provide a node whose `send` waits until the exporter has passed the records on."""
    controller, form, queue = Controller(), form or JsonLines(), Sink("test", destination)
    async with recording() as node:
        names = Namer("n1", node.recorder.holders, [form], controller.names, lambda _: "own")
        task = asyncio.create_task(Exporter(node.recorder, names, {queue: form}, all_traffic=all_traffic).run())

        async def send(*records):
            expected = queue.written + queue.lost + len(records)
            await node.record(*records)
            await until(lambda: queue.written + queue.lost == expected)

        try:
            yield SimpleNamespace(node=node, controller=controller, sink=queue, namer=names, send=send)
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def test_each_record_becomes_a_line_with_its_own_numbers_and_the_controllers_names():
    output = Memory()
    async with exporting(output) as export:
        await export.send(tcp_record(DROPPED, ports=(40000, 80), packets=3))
        await export.send(tcp_record(DROPPED, ports=(40001, 81)))
        times = [record.time for record in (await export.node.answer()).records]
    first, second = output.lines()
    unnamed = {"namespace": "", "workload_kind": "", "workload": "", "subnet": "", "eip": "", "vpn_peer": ""}
    assert first == {
        "time": first["time"],
        "node": "n1",
        "vpc": "red",
        "source": {"address": "10.0.0.1", "port": 40000, "pod": "client", "labels": {"port": ODD_TEXT}, "services": []}
        | unnamed,
        "destination": {"address": "10.0.0.2", "port": 80, "pod": "web", "labels": {}, "services": ["shop/web"]}
        | unnamed,
        "protocol": "tcp",
        "direction": "ingress",
        "verdict": "dropped",
        "packets": 3,
        "policies": [{"kind": "NetworkPolicy", "namespace": "shop", "name": "lock", "rule": ""}],
        "explanation": ODD_TEXT,
        "traffic": "application",
        "handshake": "new",
    }
    assert (second["source"]["port"], second["destination"]["port"], second["destination"]["services"]) == (
        40001,
        81,
        [],
    )
    written = [datetime.fromisoformat(line["time"]).timestamp() for line in (first, second)]
    assert written == pytest.approx(times, abs=0.002, rel=0)


@pytest.mark.parametrize(("all_traffic", "classes"), [(False, ["application"]), (True, ["probe", "application"])])
async def test_probes_are_exported_only_on_request(all_traffic, classes):
    output = Memory()
    async with exporting(output, all_traffic=all_traffic) as export:
        await export.node.record(tcp_record(ALLOWED, NODE_ADDRESS, ports=(40000, PROBED)), tcp_record(ALLOWED))
        await until(lambda: export.sink.written == len(classes))
    assert [line["traffic"] for line in output.lines()] == classes


async def test_without_the_controller_a_record_has_the_last_names_or_the_nodes_own(monkeypatch):
    monkeypatch.setattr(namer, "NAMES_SECONDS", 0)
    output = Memory()
    async with exporting(output) as export:
        await export.send(tcp_record(DROPPED))
        export.controller.up = False
        await export.send(tcp_record(DROPPED), tcp_record(DROPPED, "10.0.0.7"))
        export.controller.up = True
        await export.send(tcp_record(DROPPED, "10.0.0.7"))
    named = [(line["source"]["pod"], line["destination"]["pod"], line["vpc"]) for line in output.lines()]
    assert named == [("client", "web", "red"), ("client", "web", "red"), ("", "web", "own"), ("client", "web", "red")]
    assert export.namer.unnamed == 1


async def test_records_beyond_the_limit_of_requests_are_exported_without_names(monkeypatch):
    monkeypatch.setattr(namer, "MAX_REQUESTS", 1)
    monkeypatch.setattr(namer, "MAX_QUESTIONS", 1)
    output = Memory()
    async with exporting(output) as export:
        await export.send(tcp_record(DROPPED), tcp_record(DROPPED, "10.0.0.7"))
        await export.send(tcp_record(DROPPED, "10.0.0.7"))
    assert [line["source"]["pod"] for line in output.lines()] == ["client", "", "client"]


async def test_the_controller_is_asked_again_only_when_the_local_pod_changes(monkeypatch):
    monkeypatch.setattr(namer, "NAMES_SECONDS", 1e9)
    async with exporting(Memory()) as export:
        await export.send(tcp_record(DROPPED))
        await export.send(tcp_record(DROPPED, ports=(40001, 443)))
        export.node.cluster.apply(POD, "shop/web", local_pod("web", role="primary"))
        await export.send(tcp_record(DROPPED))
    assert [question.local.labels for question in export.controller.questions] == [{}, {"role": "primary"}]


async def test_coverage_lines_are_contiguous_and_count_what_the_destination_rejected():
    class Picky(Memory):
        def write(self, batch):
            if b"10.0.0.66" in batch:
                raise Refused("no")
            super().write(batch)

    output = Picky()
    async with exporting(output) as export:
        await export.send(tcp_record(DROPPED, "10.0.0.66"), tcp_record(DROPPED, "10.0.0.66"))
        started = export.node.recorder.started
    periods = [line["coverage"] for line in output.lines("coverage")]
    assert datetime.fromisoformat(periods[0]["since"]).timestamp() == pytest.approx(started, abs=0.002, rel=0)
    assert [period["since"] for period in periods[1:]] == [period["until"] for period in periods[:-1]]
    assert sum(period["lost"] for period in periods) == 2


def test_a_blocked_destination_loses_counted_records_and_blocks_no_caller(monkeypatch):
    monkeypatch.setattr(sink, "QUEUE_BYTES", 10)
    released, output = threading.Event(), Memory()
    queue = Sink("test", SimpleNamespace(write=lambda batch: released.wait() and output.write(batch)))
    for batch in (b"aaaaa", b"bbbbb", b"ccccc", b"ddddd"):
        queue.offer(batch, 5)
    assert (queue.written, queue.lost) == (0, 10)
    released.set()
    queue.close(60)
    assert (output.content, queue.written, queue.lost) == (b"aaaaabbbbb", 10, 10)


def test_files_are_rotated_between_lines_and_other_nodes_keep_theirs(tmp_path):
    (tmp_path / "n1.example.jsonl").write_text("another node's\n")
    (tmp_path / "n1.jsonl").write_text("cut")
    file = RotatedFile(tmp_path, "n1", size=10, files=3)
    file.write(b"0\n")
    assert (tmp_path / "n1.jsonl").read_text() == "cut\n0\n"
    for number in range(1, 5):
        file.write(b"%d\n" % number * 4)
    contents = [path.read_text() for path in sorted(tmp_path.iterdir())]
    assert contents == ["2\n" * 4, "3\n" * 4, "another node's\n", "4\n" * 4]


def test_a_directory_that_cannot_be_made_is_tried_again(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(Unavailable, match="Not a directory"):
        RotatedFile(tmp_path / "file/flows", "n1", size=10, files=2).write(b"a\n")


@pytest.mark.parametrize(
    ("replies", "written", "lost"),
    [
        ([(200, {})], 2, 0),
        ([(503, {}), (429, {}), (200, {})], 2, 0),
        ([(400, {})], 0, 2),
        ([(200, {"partialSuccess": {"rejectedLogRecords": "1"}})], 1, 1),
    ],
    ids=["taken", "retried", "refused", "partly rejected"],
)
async def test_a_receivers_reply_has_the_meaning_that_otlp_gives_it(replies, written, lost):
    requests = []

    async def receive(request):
        requests.append((request.headers["Authorization"], await request.json()))
        status, body = replies[len(requests) - 1]
        return web.json_response(body, status=status)

    application = web.Application()
    application.router.add_post("/otlp/v1/logs", receive)
    async with TestServer(application) as server:
        environment = {"OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Basic%20YQ=="}
        queue = Sink("otlp", Receiver(str(server.make_url("/otlp")), "n1", environment))
        queue.offer(b'{"severityNumber":9},{"severityNumber":13},', 2)
        await until(lambda: queue.written + queue.lost)
        await asyncio.to_thread(queue.close, 60)
    assert (queue.written, queue.lost, len(requests)) == (written, lost, len(replies))
    authorization, body = requests[-1]
    assert authorization == "Basic YQ=="
    assert body["resourceLogs"][0]["scopeLogs"][0]["logRecords"] == [{"severityNumber": 9}, {"severityNumber": 13}]


@pytest.mark.slow
async def test_a_real_collector_takes_the_records_that_waited_for_it(tmp_path):
    collector = subprocess.run([ROOT / "tools/otel-collector"], stdout=subprocess.PIPE, text=True, check=True).stdout
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    received = tmp_path / "received.json"
    configuration = {
        "receivers": {"otlp": {"protocols": {"http": {"endpoint": address}}}},
        "exporters": {"file": {"path": str(received)}},
        "service": {
            "telemetry": {"metrics": {"level": "none"}},
            "pipelines": {"logs": {"receivers": ["otlp"], "exporters": ["file"]}},
        },
    }
    (tmp_path / "collector.yaml").write_text(json.dumps(configuration))
    async with exporting(Receiver(f"http://{address}", "n1", {}), LogRecords()) as export:
        await export.node.record(tcp_record(DROPPED), tcp_record(ALLOWED))
        await until(lambda: export.sink._failing)
        process = await asyncio.create_subprocess_exec(collector.strip(), f"--config=file:{tmp_path}/collector.yaml")
        try:
            await until(lambda: export.sink.written == 2 and not export.sink._queued_bytes)
        finally:
            process.terminate()
            await process.wait()
    requests = [json.loads(line)["resourceLogs"][0] for line in received.read_text().splitlines()]
    assert {"key": "k8s.node.name", "value": {"stringValue": "n1"}} in requests[0]["resource"]["attributes"]
    every = [entry for request in requests for entry in request["scopeLogs"][0]["logRecords"]]
    entries = [entry for entry in every if "coverage" not in json.loads(entry["body"]["stringValue"])]
    assert len(entries) < len(every)
    flows = [json.loads(entry["body"]["stringValue"]) for entry in entries]
    assert [(flow["verdict"], flow["explanation"]) for flow in flows] == [("dropped", ODD_TEXT), ("allowed", ODD_TEXT)]
    assert [entry["severityNumber"] for entry in entries] == [13, 9]
    assert int(entries[0]["timeUnixNano"]) // 10**6 == round(
        datetime.fromisoformat(flows[0]["time"]).timestamp() * 1000
    )
    assert entries[0]["attributes"] == [{"key": "ovnbridge.verdict", "value": {"stringValue": "dropped"}}]


async def test_the_agent_finds_a_replica_of_the_controller_that_answers():
    question = Question(0, "net", DROPPED, "10.0.0.1", "10.0.0.2")
    names = Names(vpc="red", source=Endpoint(address="10.0.0.1"), destination=Endpoint(address="10.0.0.2"))
    tokens = []

    async def answer(request):
        tokens.append((await request.json())["token"])
        return web.Response(body=msgspec.json.encode([names]))

    async def request_token(method, path, *, body, timeout):
        assert path == "/api/v1/namespaces/ovn/serviceaccounts/kube-ovn-flow-export/token"
        return json.dumps({"status": {"token": json.loads(body)["spec"]["audiences"][0]}})

    def replica(server):
        container = {"readinessProbe": {"httpGet": {"port": server.port, "scheme": "HTTP"}}}
        return {"spec": {"containers": [container]}, "status": {"podIP": "127.0.0.1"}}

    application = web.Application()
    application.router.add_post("/flow-names", answer)
    async with TestServer(application) as ready, TestServer(web.Application()) as starting:

        async def list_pods(resource, namespace, *, params):
            return {"items": [replica(starting), replica(ready), {"spec": {"containers": [{}]}}]}

        client = ControllerClient(SimpleNamespace(request=request_token, list=list_pods), "ovn", "")
        assert await client.names([question]) == [names]
        await ready.close()
        assert await client.names([question]) is None
        await client.close()
    assert tokens == ["flow-names.ovnbridge.io"]


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("--flow-export-otlp=collector:4318", "must be a URL"),
        ("--flow-export-otlp=http://user:password@collector", "without a user"),
        ("--flow-export-otlp=http://collector:port", "must be a URL"),
        ("--flow-export-dir=/flows --flow-export-files=1", "at least 2"),
        ("--flow-export-stdout --flow-export-files=5", "needs --flow-export-dir"),
        ("--flow-export-traffic=all", "needs --flow-export-stdout"),
    ],
)
def test_an_invalid_or_idle_flag_is_rejected(flags, words):
    (problem,) = role.problems(parse(role.flags, flags.split(), prog="ovnbridge")[0])
    assert words in problem


@pytest.mark.parametrize(
    "environment",
    [
        {"OTEL_EXPORTER_OTLP_HEADERS": "Authorization: Basic"},
        {"OTEL_EXPORTER_OTLP_HEADERS": "a=b%0Ac"},
        {"OTEL_EXPORTER_OTLP_CERTIFICATE": "/absent"},
        {"OTEL_EXPORTER_OTLP_LOGS_CLIENT_CERTIFICATE": "/absent"},
        {"OTEL_EXPORTER_OTLP_CLIENT_KEY": "/without-a-certificate"},
        {"OTEL_EXPORTER_OTLP_COMPRESSION": "zstd"},
        {"OTEL_EXPORTER_OTLP_TIMEOUT": "10s"},
    ],
)
def test_an_invalid_variable_is_named(environment):
    with pytest.raises(Unusable, match=next(iter(environment))):
        Receiver("https://127.0.0.1", "n1", environment)

"""The export through Debian's nginx to a real collector, and back from that collector's files with `--flows`."""

from __future__ import annotations

import asyncio
import json
import shutil
import socket
import subprocess
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from ovnbridge.node.flows.export.otlp import Receiver
from ovnbridge.node.flows.export.sink import Refused, Sink
from ovnbridge.operations.flows.files import ExportedFiles
from tests.support import tls
from tests.support.scenarios.flows import flow, pod_end
from tests.support.waiting import until

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[4]
LABELS = {f"app.kubernetes.io/label-{number}": "a-value-of-a-helm-chart" for number in range(6)}
WEB, DB = pod_end("store/web", "10.0.0.1", **LABELS), pod_end("store/db", "10.0.0.2", 5432, **LABELS)
FLOWS = [flow(replace(WEB, port=30000 + number), DB, second=number) for number in range(2000)]
NGINX = """
daemon off; master_process off; pid {directory}/nginx.pid; error_log {directory}/error.log;
events {{}}
http {{
    access_log {directory}/access.log;
    client_body_temp_path {directory}/bodies;
    {zone}
    server {{
        listen 127.0.0.1:{port} {listen};
        {server}
        location / {{ proxy_pass http://127.0.0.1:{collector}; }}
    }}
}}
"""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return free.getsockname()[1]


def listens(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def running(*command):
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.terminate()


class Pipeline:
    """nginx has its default for each setting that a test does not give."""

    def __init__(self, directory, processes):
        self.directory = directory
        self._processes = processes

    async def start(self, *, server="", zone="", listen="", exporter=None):
        """Return nginx's port."""
        port, collector = free_port(), free_port()
        (self.directory / "flows").mkdir()
        configuration = {
            "receivers": {"otlp": {"protocols": {"http": {"endpoint": f"127.0.0.1:{collector}"}}}},
            "exporters": {"file": {"path": str(self.directory / "flows/logs.json"), **(exporter or {})}},
            "service": {
                "telemetry": {"metrics": {"level": "none"}, "logs": {"level": "warn"}},
                "pipelines": {"logs": {"receivers": ["otlp"], "exporters": ["file"]}},
            },
        }
        (self.directory / "collector.yaml").write_text(json.dumps(configuration))
        settings = {"port": port, "collector": collector, "server": server, "zone": zone, "listen": listen}
        (self.directory / "nginx.conf").write_text(NGINX.format(directory=self.directory, **settings))
        program = subprocess.check_output([ROOT / "tools/otel-collector"], text=True).strip()
        self._processes.enter_context(running(program, f"--config=file:{self.directory}/collector.yaml"))
        self._processes.enter_context(running("nginx", "-c", self.directory / "nginx.conf"))
        await until(lambda: listens(port) and listens(collector), timeout=120)
        return port

    def assert_all_came_back(self):
        self._processes.close()
        files = ExportedFiles([self.directory / "flows"])
        assert sorted(files.flows(), key=lambda entry: entry.time) == FLOWS
        assert [warning for warning in files.warnings() if "no coverage lines" not in warning] == []

    def statuses(self):
        return [int(line.split()[8]) for line in (self.directory / "access.log").read_text().splitlines()]


@pytest.fixture
def pipeline(tmp_path):
    with ExitStack() as processes:
        yield Pipeline(tmp_path, processes)


def batch(flows):
    records = ({"severityNumber": 9, "body": {"stringValue": entry.to_json().decode()}} for entry in flows)
    return b"".join(msgspec.json.encode(record) + b"," for record in records)


async def export(url, **variables):
    queue = Sink("otlp", Receiver(url, "n1", {f"OTEL_EXPORTER_OTLP_{name}": text for name, text in variables.items()}))
    for start in range(0, len(FLOWS), 1000):
        queue.offer(batch(FLOWS[start : start + 1000]), 1000)
    await until(lambda: queue.written + queue.lost == len(FLOWS), timeout=120)
    await asyncio.to_thread(queue.close, 60)
    assert queue.lost == 0


@pytest.mark.parametrize("compression", ["none", "gzip"])
async def test_full_batches_pass_the_defaults(pipeline, compression):
    assert len(batch(FLOWS[:1000])) > 1 << 20
    await export(f"http://127.0.0.1:{await pipeline.start()}", COMPRESSION=compression)
    pipeline.assert_all_came_back()
    assert set(pipeline.statuses()) == {200}


async def test_a_lower_limit_and_a_redirect(pipeline):
    port = await pipeline.start(server="client_max_body_size 64k; location /old/ { return 308 /v1/logs; }")
    await export(f"http://127.0.0.1:{port}/old")
    pipeline.assert_all_came_back()
    assert set(pipeline.statuses()) == {200, 308, 413}


async def test_each_429_gets_its_pause(pipeline):
    zone = "limit_req_zone $server_port zone=all:1m rate=30r/m;"
    throttle = "limit_req zone=all; limit_req_status 429; add_header Retry-After 3 always;"
    await export(f"http://127.0.0.1:{await pipeline.start(zone=zone, server=throttle)}")
    pipeline.assert_all_came_back()
    statuses = pipeline.statuses()
    assert 429 in statuses
    assert (429, 429) not in pairwise(statuses)


async def test_a_client_certificate_is_presented_and_renewed(pipeline, tmp_path):
    def issue(name):
        files = ("-keyout", tmp_path / f"{name}.key", "-out", tmp_path / f"{name}.crt")
        request = ("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/CN=a")
        subprocess.run(["openssl", *request, *files], check=True, capture_output=True)

    pair = tls.key_pair("localhost")
    (tmp_path / "server.crt").write_bytes(pair.certificate)
    (tmp_path / "server.key").write_bytes(pair.key)
    issue("trusted")
    issue("client")
    server = f"""ssl_certificate {tmp_path}/server.crt; ssl_certificate_key {tmp_path}/server.key;
        ssl_client_certificate {tmp_path}/trusted.crt; ssl_verify_client on;"""
    port = await pipeline.start(listen="ssl", server=server)
    files = {"CERTIFICATE": "server.crt", "CLIENT_CERTIFICATE": "client.crt", "CLIENT_KEY": "client.key"}
    variables = {f"OTEL_EXPORTER_OTLP_{name}": str(tmp_path / file) for name, file in files.items()}
    receiver = Receiver(f"https://localhost:{port}", "n1", variables)
    with pytest.raises(Refused, match="400"):
        await asyncio.to_thread(receiver.write, batch(FLOWS[:1]))
    for suffix in ("crt", "key"):
        shutil.copy(tmp_path / f"trusted.{suffix}", tmp_path / f"client.{suffix}")
    await asyncio.to_thread(receiver.write, batch(FLOWS))
    pipeline.assert_all_came_back()


@pytest.mark.parametrize(
    "exporter",
    [
        {"rotation": {"max_megabytes": 1}},
        {"format": "proto"},
        {"compression": "zstd"},
        {"format": "proto", "compression": "zstd"},
    ],
    ids=["rotated", "protobuf", "zstd", "protobuf and zstd"],
)
async def test_each_form_of_the_collectors_files(pipeline, exporter):
    await export(f"http://127.0.0.1:{await pipeline.start(exporter=exporter)}")
    pipeline.assert_all_came_back()
